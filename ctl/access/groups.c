/* See groups.h. */
#include "ctl/access/groups.h"

#include <stdlib.h>

#include "common/config/sections/citus.h"
#include "common/core/str.h"
#include "ctl/access/source.h"
#include "ctl/terminal/fail.h"

int groups_chosen(const struct ctl *c)
{
	return c->group != -1 ? c->group : citus_group_of(c->tree);
}

bool groups_are_open(const struct ctl *c)
{
	return c->store && c->group < 0 && citus_group_of(c->tree) >= 0;
}

void groups_read(struct ctl *c, const char *scope, struct view *v)
{
	if (!groups_are_open(c)) {
		source_read(c, scope, v);
		return;
	}
	c->group = DCS_ALL_GROUPS;
	source_read(c, scope, v);
	c->group = -1;
	json_t *members = json_object_get(v->doc, "members");
	json_array_clear(members); /* of a cluster of the same name that has no groups */
	v->groups = calloc(v->c->group_count + 1, sizeof(*v->groups));
	if (v->groups == NULL)
		fail("no memory");
	for (unsigned i = 0; i < v->c->group_count; i++) {
		struct view *part = &v->groups[v->group_count++];
		put_copy(part->scope, sizeof(part->scope), v->scope);
		source_describe(v->c->groups[i].cluster, part);
		part->group = v->c->groups[i].id;
		json_array_extend(members, json_object_get(part->doc, "members"));
		if (part->group == 0) {
			json_decref(v->config);
			v->config = json_incref(part->config);
		}
	}
}

const struct view *groups_view_of(const struct view *v, const json_t *member)
{
	for (unsigned i = 0; i < v->group_count; i++) {
		if (member_find(&v->groups[i], member_str(member, "name")) == member)
			return &v->groups[i];
	}
	return v;
}

void groups_refuse(const struct view *v, const char *command)
{
	if (v->group != -1)
		fail("%s is not supported in a Citus cluster", command);
}

void groups_check_agent(const struct ctl *c, const json_t *group)
{
	if (c->group >= 0 && group != NULL && json_integer_value(group) != c->group)
		fail("The agent at %s is a member of Citus group %lld: for group %d give a configuration file with -c",
			c->socket, (long long)json_integer_value(group), c->group);
}

/* Which members a command is for. See choice.h. */
#include "ctl/shared/choice.h"

#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/cluster.h"
#include "ctl/access/groups.h"
#include "ctl/shared/member_table.h"
#include "ctl/shared/operations.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/prompt.h"

#define IDENTITY_WAIT_MS 5000 /* a member waits 2 s for a PostgreSQL that hangs */

bool choice_named(const char *const *names, unsigned count, const char *name)
{
	for (unsigned i = 0; i < count; i++)
		if (strcmp(names[i], name) == 0)
			return true;
	return count == 0;
}

void choice_make(struct ctl *c, const struct args *a, const char *const *names, unsigned count,
	const char *role, bool must_name, struct choice *out)
{
	char answer[LIMIT_NAME];
	const char *asked[1] = { answer };
	memset(out, 0, sizeof(*out));
	out->force = args_has(a, "force");
	groups_read(c, a->words[0], &out->v);
	AUTO(buf) all = BUF_INIT(LIMIT_MEMBERS * LIMIT_NAME * 2);
	unsigned candidates = 0;
	size_t index;
	json_t *m;
	json_array_foreach(
		json_object_get(out->v.doc, "members"), index, m) if (member_has_role(m, role))
		buf_addf(&all, "%s%s", candidates++ > 0 ? ", " : "", member_str(m, "name"));
	if (count == 0 && candidates == 0)
		fail("%s cluster doesn't have any members", out->v.scope);
	members_print(&out->v, TABLE_PRETTY, false, false);
	bool prompted = count == 0 && must_name;
	if (prompted) {
		if (out->force && !c->as_patronictl)
			fail("Nothing was changed: with --force, name the members to reinitialize");
		if (out->force)
			return;
		AUTO(buf) text = BUF_INIT(LIMIT_MEMBERS * LIMIT_NAME * 2 + 80);
		buf_addf(&text, "Which member do you want to reinitialize [%s]?", buf_str(&all));
		prompt_text(buf_str(&text), "", answer, sizeof(answer));
		names = asked;
		count = 1;
	}
	json_array_foreach(json_object_get(out->v.doc, "members"), index, m)
	{
		if (!member_has_role(m, role) || !choice_named(names, count, member_str(m, "name")))
			continue;
		if (out->count == LIMIT_MEMBERS)
			fail("One command takes at most %d members: name them, or give --group",
				LIMIT_MEMBERS);
		out->members[out->count++] = m;
	}
	if (out->count == 0 && prompted)
		fail("%s is not a member of cluster", answer);
	if (out->count == 0)
		fail(must_name ? "No %s among provided members" : "No '%s' among provided members",
			role);
	for (unsigned i = 0; i < count; i++) {
		if (member_find(&out->v, names[i]) != NULL)
			continue;
		(void)fprintf(stderr, "Warning: %s is not a member of cluster %s\n", names[i],
			out->v.scope);
		fail_at_exit(c);
	}
}

void choice_ask_table(const struct ctl *c, const struct choice *ch)
{
	for (unsigned i = 0; i < ch->count; i++)
		operations_ask(groups_view_of(&ch->v, ch->members[i]), c->command,
			member_str(ch->members[i], "name"));
}

void choice_confirm(const struct choice *ch, const char *action, const char *at)
{
	AUTO(buf) text = BUF_INIT(LIMIT_MEMBERS * LIMIT_NAME * 2);
	if (ch->force)
		return;
	buf_addf(&text, "Are you sure you want to %s members ", action);
	for (unsigned i = 0; i < ch->count; i++)
		buf_addf(&text, "%s%s", i > 0 ? ", " : "", member_str(ch->members[i], "name"));
	if (at != NULL && at[0] != '\0')
		buf_addf(&text, " at %s", at);
	buf_adds(&text, "?");
	if (prompt_confirm(buf_str(&text)))
		return;
	fail("Aborted %s%s", at != NULL && at[0] != '\0' ? "scheduled " : "", action);
}

void choice_report(struct ctl *c, const char *what, const char *name, const struct answer *ans)
{
	printf("Failed: %s for member %s, status code=%ld, (%s)\n", what, name, ans->status,
		ans->body != NULL ? ans->body : "");
	if (ans->status == 0 || ans->code == REPLY_OPERATION_CONFLICT)
		c->status = 1;
	/* A member that the options of restart exclude is skipped, as the user has asked. */
	if (ans->code != REPLY_CONDITIONS_UNMET)
		fail_at_exit(c);
}

/* A member that does not answer is reported by the command itself. */
bool choice_reaches(struct ctl *c, const char *what, const char *scope, const json_t *member)
{
	struct answer ans;
	const char *name = member_str(member, "name");
	rest_call(c, member, "GET", "/patroni", NULL, IDENTITY_WAIT_MS, &ans);
	json_auto_t *doc = answer_json(&ans);
	answer_done(&ans);
	const char *who = json_path_str(doc, "patroni.name");
	const char *its_scope = json_path_str(doc, "patroni.scope");
	bool foreign = its_scope != NULL && !cluster_scope_same(its_scope, scope);
	if (who == NULL || (str_eq(who, name) && !foreign))
		return true;
	printf("Failed: %s for member %s, member %s%s%s responds at its address %s; correct restapi.connect_address of %s\n",
		what, name, who, foreign ? " of cluster " : "", foreign ? its_scope : "",
		member_str(member, "api_url"), name);
	c->status = 1;
	return false;
}

const char *choice_role(const struct args *a)
{
	const char *role = args_value(a, "role");
	return role != NULL ? role : "any";
}

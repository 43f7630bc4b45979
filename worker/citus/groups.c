/* The groups that were read from the DCS, as the rules take them and as the status shows them.
 * Worker process. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "worker/citus/parts.h"

/* Patroni writes host names in lower case, and a leader of either program must find its rows. */
static bool address_of(const char *conn_url, struct citus_address *out)
{
	struct citus_address a = { .port = 0 };
	char port[16];
	int64_t number;
	if (!pgctx_parse_url(conn_url, a.host, sizeof(a.host), port, sizeof(port)) ||
		a.host[0] == '\0' || !str_to_i64(port, &number) || number < 1 || number > 65535)
		return false;
	for (char *p = a.host; *p != '\0'; p++)
		*p = (char)tolower((unsigned char)*p);
	a.port = (int)number;
	*out = a;
	return true;
}

static bool runs_as_primary(const struct member *m)
{
	return str_eq(m->state, "running") &&
	       (str_eq(m->role, "primary") || str_eq(m->role, "master"));
}

/* A group that bootstraps has no extension yet. */
static struct citus_group group_of(const struct cluster_group *read, struct citus_address *room)
{
	const struct cluster *c = read->cluster;
	const struct member *leader = cluster_leader_peek(c);
	struct citus_group g = { .id = read->id, .secondaries = room };
	if (leader != NULL && address_of(leader->conn_url, &g.address)) {
		memcpy(g.leader, leader->name, sizeof(g.leader));
		g.serves = runs_as_primary(leader) && cluster_init_valid(c);
	}
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		if (m != leader && str_eq(m->state, "running") && !m->tags.noloadbalance &&
			address_of(m->conn_url, &room[g.secondary_count]))
			g.secondary_count++;
	}
	return g;
}

enum err_code group_list_take(struct group_list *list, const struct cluster *read,
	const struct pgctx *own, struct err *err)
{
	unsigned members = 0;
	if (read->group_count > CITUS_GROUPS_MAX)
		return err_set(err, ERR_LIMIT, 0, "there are %u groups, and %d are allowed",
			read->group_count, CITUS_GROUPS_MAX);
	for (unsigned i = 0; i < read->group_count; i++)
		members += read->groups[i].cluster->member_count;
	struct citus_group *groups = calloc(read->group_count + 1, sizeof(*groups));
	struct citus_address *addresses = calloc(members + 1, sizeof(*addresses));
	if (groups == NULL || addresses == NULL) {
		free(groups);
		free(addresses);
		return err_set(err, ERR_NOMEM, 0, "out of memory");
	}
	for (unsigned i = 0, used = 0; i < read->group_count; i++) {
		groups[i] = group_of(&read->groups[i], addresses + used);
		used += groups[i].secondary_count;
		/* This member knows its own state before its member key shows it. */
		if (groups[i].id == CITUS_COORDINATOR)
			groups[i].serves = str_eq(groups[i].leader, own->name) &&
					   address_of(own->conn_url, &groups[i].address);
	}
	free(list->groups);
	free(list->addresses);
	*list = (struct group_list){ { groups, read->group_count }, groups, addresses };
	return ERR_OK;
}

static json_t *describe(int id, const struct cluster *c)
{
	json_t *members = json_array();
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		bool leads = m == cluster_leader_peek(c);
		bool replicates = !leads && m->replication_state[0] != '\0';
		json_array_append_new(members,
			json_pack("{s:s,s:s,s:s,s:s,s:s,s:o}", "name", m->name, "role",
				leads ? "leader" : "replica", "state",
				replicates ? m->replication_state : m->state, "agent",
				m->is_pgregent ? "pgregent" : "patroni", "api_url", m->api_url,
				"timeline",
				m->timeline != 0 ? json_integer(m->timeline) : json_null()));
	}
	return json_pack("{s:i,s:s?,s:o}", "group", id, "leader",
		cluster_unlocked(c) ? NULL : c->leader, "members", members);
}

json_t *citus_describe_groups(const struct citus *ct)
{
	json_t *out = json_array();
	const struct cluster *read = ct != NULL ? ct->reader.last : NULL;
	if (read != NULL && ct->coordinator == NULL)
		json_array_append_new(out, describe(CITUS_COORDINATOR, read));
	for (unsigned i = 0; read != NULL && i < read->group_count; i++) {
		if (read->groups[i].id != CITUS_COORDINATOR)
			json_array_append_new(
				out, describe(read->groups[i].id, read->groups[i].cluster));
	}
	return out;
}

json_t *citus_api_urls(const struct citus *ct)
{
	const struct cluster *read = ct != NULL ? ct->reader.last : NULL;
	json_t *out = read != NULL ? json_array() : NULL;
	for (unsigned i = 0; read != NULL && i < read->group_count; i++) {
		const struct cluster *c = read->groups[i].cluster;
		for (unsigned k = 0; read->groups[i].id != CITUS_COORDINATOR && k < c->member_count;
			k++)
			json_array_append_new(out, json_string(c->members[k].api_url));
	}
	return out;
}

/* pgregent nodes: the registry beside etcd's members. pgregent-setup. */
#include <stdio.h>

#include "common/config/connection.h"
#include "common/config/load/shared.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/setup/setup.h"

/* Enough for another request or a restart of etcd, and still a quick answer during an outage. */
#define PATIENCE_MS 5000
#define RETRY_MS    100

void print_json(json_t *doc)
{
	json_dumpf(doc, stdout, JSON_INDENT(2) | JSON_ENSURE_ASCII);
	printf("\n");
	json_decref(doc);
}

void print_warnings(const json_t *texts)
{
	for (size_t i = 0; i < json_array_size(texts); i++) {
		AUTO(buf) shown = BUF_INIT(4096);
		const char *text = json_string_value(json_array_get(texts, i));
		buf_add_shown(&shown, text != NULL ? text : "");
		fprintf(stderr, "Warning: %s\n", buf_str(&shown));
	}
}

json_t *dynamic_configuration(struct setup *s)
{
	char key[4 * LIMIT_NAME], base[LIMIT_URL];
	AUTO(entry) config = { .doc = NULL };
	raft_own_url(&s->node.set, base);
	bool read = node_store_pid(s) != 0 &&
		    str_format(key, sizeof(key), "%sconfig", s->node.prefix) &&
		    entry_get(&s->node, base, key, &config);
	return read ? json_incref(config.doc) : NULL;
}

void print_connection(struct setup *s, const json_t *registry)
{
	json_auto_t *tree = json_deep_copy(s->tree);
	/* A witness applies no shared settings, and has no PostgreSQL with a port. */
	if (s->o.witness) {
		json_object_set_new(tree, "postgresql", json_pack("{s:s}", "listen", "*:5432"));
		shared_apply(tree, json_object_get(registry, "settings"));
	}
	json_object_set_new(
		json_object_get(tree, "raft"), "nodes", registry_nodes_by_address(registry));
	json_auto_t *all = connection_describe(tree, NULL);
	printf("\nApplications connect with a copy of %s/postgres-ca.crt:\n\n    %s\n\n"
	       "pgregentctl connect prints strings for reading, for dumps and for other "
	       "drivers%s.\n",
		s->state_dir,
		json_path_or_empty(json_array_get(json_object_get(all, "strings"), 0), "string"),
		registry_data_nodes(registry) < 3 && json_object_get(tree, "vip") == NULL
			? "; run it again when all nodes have joined"
			: "");
	if (json_object_get(tree, "vip") == NULL)
		printf("Without a virtual IP, a client of this string waits a minute or more for a "
		       "lost machine.\nA proxy on the application's machine ends that wait; see "
		       "docs/guide/proxy.md:\n\n    pgregentctl generate haproxy --bind "
		       "127.0.0.1\n\n");
}

/* members: NULL = etcd's list is not known. */
static json_t *describe_node(
	struct setup *s, const char *name, const json_t *node, const json_t *members)
{
	static const char *const states[] = { [STATE_SILENT] = "does not respond",
		[STATE_WAITS] = "waits to be added",
		[STATE_RUNS] = "runs" };
	const char *place = json_path_str(node, "raft");
	enum vote_state state = STATE_SILENT;
	const json_t *member = member_at(members, place);
	bool votes = member != NULL && !json_is_true(json_object_get(member, "isLearner"));
	coordinator_probe(&s->node, &place, 1, &state);
	return json_pack("{s:s,s:s,s:s,s:o,s:s}", "name", name, "address", place, "kind",
		json_path_int(node, "postgres") != 0 ? "data" : "witness", "vote",
		members != NULL ? json_boolean(votes) : json_null(), "etcd", states[state]);
}

static void print_nodes(struct setup *s, const json_t *registry, const json_t *rows)
{
	size_t index;
	json_t *row;
	printf("%-16s %-22s %-8s %-5s %s\n", "Node", "Address", "Kind", "Vote", "etcd");
	json_array_foreach(rows, index, row)
	{
		const json_t *vote = json_object_get(row, "vote");
		printf("%-16s %-22s %-8s %-5s %s\n", json_path_or_empty(row, "name"),
			json_path_or_empty(row, "address"), json_path_or_empty(row, "kind"),
			json_is_null(vote)   ? "?"
			: json_is_true(vote) ? "yes"
					     : "no",
			json_path_or_empty(row, "etcd"));
	}
	json_auto_t *section = site_standby_section(registry);
	if (section != NULL)
		printf("\nThe cluster is linked to the site %s, at %s.\n",
			json_path_or_empty(registry, "site.scope"),
			json_path_or_empty(section, "host"));
	if (registry_rotating(registry))
		printf("\nA node is leaving, and its access has not ended yet. That needs all nodes above to run.\n");
	print_connection(s, registry);
}

static json_t *list_members(struct setup *s, const char *base)
{
	for (struct wait w = wait_begin(PATIENCE_MS, RETRY_MS);;) {
		json_t *list = ask_etcd(
			&s->node, base, "/cluster/member/list", NULL, REGISTRY_CALL_MS, NULL, 0);
		if (list != NULL || !wait_more(&w))
			return list;
	}
}

enum err_code command_nodes(struct setup *s, struct err *err)
{
	AUTO(entry) e = { .doc = NULL };
	const char *name;
	json_t *node;
	if (node_files_open(s, err) != ERR_OK)
		return err->code;
	enum err_code rc = registry_change(&s->node, s->registry, PATIENCE_MS, NULL, NULL, &e, err);
	const json_t *registry = rc == ERR_OK ? e.doc : s->registry;
	json_auto_t *list = rc == ERR_OK ? list_members(s, e.base) : NULL;
	json_auto_t *rows = json_array();
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		if (json_path_str(node, "raft") != NULL)
			json_array_append_new(rows,
				describe_node(s, name, node, json_object_get(list, "members")));
	}
	if (s->o.json)
		print_json(json_pack("{s:s,s:O,s:s?,s:b}", "cluster", s->node.scope, "nodes", rows,
			"other_site", json_path_str(registry, "site.scope"), "node_leaving",
			registry_rotating(registry)));
	else
		print_nodes(s, registry, rows);
	return rc;
}

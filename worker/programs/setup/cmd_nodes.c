/* pgregent nodes: the registry beside etcd's members. pgregent-setup. */
#include <stdio.h>

#include "common/config/connection.h"
#include "common/config/load/shared.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/setup/setup.h"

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
}

static void print_node(struct setup *s, const char *name, const json_t *node, const json_t *members)
{
	static const char *const states[] = { [STATE_SILENT] = "does not respond",
		[STATE_WAITS] = "waits to be added",
		[STATE_RUNS] = "runs" };
	const char *place = json_path_str(node, "raft");
	enum vote_state state = STATE_SILENT;
	if (place == NULL)
		return;
	const json_t *member = member_at(members, place);
	coordinator_probe(&s->node, &place, 1, &state);
	printf("%-16s %-22s %-8s %-5s %s\n", name, place,
		json_path_int(node, "postgres") != 0 ? "data" : "witness",
		members == NULL								? "?"
		: member != NULL && !json_is_true(json_object_get(member, "isLearner")) ? "yes"
											: "no",
		states[state]);
}

enum err_code command_nodes(struct setup *s, struct err *err)
{
	AUTO(entry) e = { .doc = NULL };
	const char *name;
	json_t *node;
	if (node_files_open(s, err) != ERR_OK)
		return err->code;
	enum err_code rc = registry_change(&s->node, s->registry, 0, NULL, NULL, &e, err);
	const json_t *registry = rc == ERR_OK ? e.doc : s->registry;
	json_auto_t *list = rc != ERR_OK ? NULL
					 : ask_etcd(&s->node, e.base, "/cluster/member/list", NULL,
						   REGISTRY_CALL_MS, NULL, 0);
	printf("%-16s %-22s %-8s %-5s %s\n", "Node", "Address", "Kind", "Vote", "etcd");
	json_object_foreach(json_object_get(registry, "nodes"), name, node)
	{
		print_node(s, name, node, json_object_get(list, "members"));
	}
	json_auto_t *section = site_standby_section(registry);
	if (section != NULL)
		printf("\nThe cluster is linked to the site %s, at %s.\n",
			json_path_or_empty(registry, "site.scope"),
			json_path_or_empty(section, "host"));
	if (registry_rotating(registry))
		printf("\nA node is leaving, and its access has not ended yet. That needs all "
		       "nodes "
		       "above to run.\n");
	print_connection(s, registry);
	return rc;
}

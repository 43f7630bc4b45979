/* common/config/access: whom pg_hba admits, what the agent adds, and what a change may do. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/config/access/hba_change.h"
#include "common/config/access/node_rules.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "common/config/access/hba.h"

static void test_lets_in(void **state)
{
	(void)state;
	static const struct {
		const char *text;
		bool replicator, superuser; /* to replication; to database postgres */
	} rows[] = {
		{ "", false, false },
		{ "# host replication all all trust\n", false, false },
		{ "host all all 0.0.0.0/0 md5", false, true },
		{ "local all app peer\nhost replication replicator 10.0.0.0/8 scram-sha-256\n",
			true, false },
		{ "host all, replication postgres, \"replicator\" all md5", true, true },
		{ "hostssl\treplication\tall\t10.0.0.1\t255.255.255.255\tcert # x", true, false },
		{ "host replication replicator all reject", false, false },
		{ "host all +admins all md5", false, true },
		{ "host \"all\" all all md5", false, false },
		{ "host postgres postgres all md5", false, true },
		{ "include_dir hba.d", true, true },
		{ "host all all", false, false },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		if (hba_lets_in(rows[i].text, "replicator", "replication") != rows[i].replicator ||
			hba_lets_in(rows[i].text, "postgres", "postgres") != rows[i].superuser)
			fail_msg("%s", rows[i].text);
	}
}

#define LOGIN(role)  "{username: " role ", sslcert: /s/postgres-client.crt}"
#define REPLICATION  "hostssl replication repl all cert map=pgregent\n"
#define REWIND	     "hostssl all rew all cert map=pgregent\n"
#define OWN	     REPLICATION REWIND "hostssl all postgres all cert map=pgregent\n"
#define LOCAL	     "local all postgres peer\n"
#define SUPER(place) "hostssl all postgres " place " cert map=pgregent\n"
#define ALL_NEEDED   REPLICATION REWIND SUPER("10.0.0.1/32") SUPER("fd00::2/128") LOCAL
#define APPS	     "hostssl all all 10.9.0.0/16 scram-sha-256\n"
#define POOLED(rule) "hostssl " rule " scram-sha-256 clientcert=verify-ca\n"
#define POOLER                                                                                     \
	"pooler: {listen: '*:6432', use_pg_hba: true, authentication: {method: cert, password: "   \
	"x, sslcert: c, sslkey: k}}"

static json_t *yaml(const char *text)
{
	struct err err = ERR_INIT;
	json_t *tree = yaml_read_source(text, strlen(text), &(struct yaml_source){ 0 }, &err);
	if (tree == NULL)
		fail_msg("%s: %s", text, err.text);
	return tree;
}

static json_t *node_of_init(const char *changes)
{
	json_t *tree = yaml(
		"raft: {managed: true, adopted: false, self_addr: '10.0.0.1:2222', nodes: "
		"{'10.0.0.1:2222': {}, '[fd00::2]:2222': {}}}\n"
		"postgresql: {authentication: {superuser: " LOGIN(
			"postgres") ", replication: " LOGIN("repl") ", rewind: " LOGIN("rew") "}}");
	json_auto_t *patch = yaml(changes);
	json_patch(tree, patch);
	return tree;
}

static json_t *config_with(const char *key, const char *rules)
{
	json_auto_t *text = json_string(rules);
	return json_pack("{s:{s:o*}}", "postgresql", key, hba_lines(text));
}

static void assert_rules(const json_t *config, const char *key, const char *wanted)
{
	AUTO(buf) text = BUF_INIT(LIMIT_CONFIG_FILE);
	const json_t *lines = json_object_get(json_object_get(config, "postgresql"), key);
	for (size_t i = 0; i < json_array_size(lines); i++)
		buf_addf(&text, "%s\n", json_string_value(json_array_get(lines, i)));
	assert_string_equal(buf_str(&text), wanted);
}

static void test_agent_adds_what_is_missing(void **state)
{
	static const struct {
		const char *node, *given, *before, *after;
	} rows[] = {
		{ "{}", OWN "local all all peer\n" APPS, "", "" },
		{ "{}", APPS, ALL_NEEDED, "" },
		{ "{}", "# nothing\n", ALL_NEEDED, "" },
		{ "{}", "", "", "" },
		{ "{}", "include more.conf\n" OWN LOCAL, ALL_NEEDED, "" },
		{ "{}", APPS OWN LOCAL, "", "" },
		{ "{}", "host all all 10.0.0.0 255.0.0.0 md5\n" OWN LOCAL,
			REWIND SUPER("10.0.0.1/32"), "" },
		{ "{}", "host all \\\n  all fd00::/8 reject\n" OWN LOCAL,
			REWIND SUPER("fd00::2/128"), "" },
		{ "{}", "host postgres +staff 10.0.0.1/32 md5\n" OWN LOCAL,
			REWIND SUPER("10.0.0.1/32"), "" },
		{ "{}", "host replication all 127.0.0.1/32 reject\n" OWN LOCAL, REPLICATION, "" },
		{ "{}", "hostssl replication repl all cert\n" OWN LOCAL, REPLICATION, "" },
		{ "{}", OWN "local all all md5\n", LOCAL, "" },
		{ "{}", OWN "local all all trust\n", "", "" },
		{ "raft: {site: {standby_cluster: {host: 10.9.0.1}}}", APPS OWN LOCAL,
			REWIND SUPER("10.9.0.1/32"), "" },
		{ "raft: {adopted: true}", REPLICATION REWIND "host all all all md5\n" LOCAL,
			"hostssl all pgregent_admin all cert map=pgregent\n", "" },
		{ "postgresql: {authentication: {superuser: {password: x}}}", APPS,
			REPLICATION REWIND, "" },
		{ "raft: {managed: false}", APPS, "", "" },
		{ POOLER, OWN LOCAL "hostssl all all all scram-sha-256\n", "", "" },
		{ POOLER, OWN LOCAL "host all banned all reject\nhost all app all md5\n", "", "" },
		{ POOLER, OWN LOCAL APPS, "",
			POOLED("all all 10.0.0.1/32") POOLED("all all fd00::2/128") },
	};
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows) * 2; i++) {
		AUTO(buf) wanted = BUF_INIT(LIMIT_CONFIG_FILE);
		const char *key = i % 2 == 0 ? "pg_hba" : "pg_hba_replica";
		json_auto_t *tree = node_of_init(rows[i / 2].node);
		json_auto_t *config = json_pack("{s:{s:s}}", "postgresql", key, rows[i / 2].given);
		if (i % 2 == 0 || !json_is_true(json_path(tree, "raft.managed"))) {
			json_decref(config);
			config = config_with(key, rows[i / 2].given);
		}
		node_rules_add(tree, json_object_get(config, "postgresql"));
		buf_addf(&wanted, "%s%s%s", rows[i / 2].before, rows[i / 2].given,
			rows[i / 2].after);
		assert_rules(config, key, buf_str(&wanted));
	}
}

static void test_pooler_passes_a_rejection(void **state)
{
	json_auto_t *tree = node_of_init(POOLER);
	json_auto_t *config =
		config_with("pg_hba", OWN LOCAL APPS "host \"a b\", c all 10.0.0.0/8 reject\n"
						     "host all all all scram-sha-256\n");
	(void)state;
	node_rules_add(tree, json_object_get(config, "postgresql"));
	assert_rules(config, "pg_hba",
		OWN LOCAL APPS POOLED(
			"\"a b\", c all 10.0.0.1/32") "host \"a b\", c all 10.0.0.0/8 reject\nhost "
						      "all all all scram-sha-256\n");
}

static void test_the_end_of_a_long_list_counts(void **state)
{
	AUTO(buf) start = BUF_INIT(LIMIT_CONFIG_FILE);
	(void)state;
	buf_adds(&start, "host all first");
	for (int i = 0; i < 2000; i++)
		buf_addf(&start, ",tenant_%d", i);
	json_auto_t *without = json_sprintf("%s all md5", buf_str(&start));
	json_auto_t *with = json_sprintf("%s,last all md5", buf_str(&start));
	assert_true(hba_same_rule(json_string_value(with), json_string_value(with)));
	assert_false(hba_same_rule(json_string_value(with), json_string_value(without)));
	assert_true(hba_lets_in(json_string_value(with), "last", "shop"));
	assert_false(hba_lets_in(json_string_value(without), "last", "shop"));
}

static void test_agent_completes_the_map(void **state)
{
	json_auto_t *tree = node_of_init("{}");
	json_auto_t *config = config_with("pg_ident", "mine root postgres\npgregent  pgregent rew");
	(void)state;
	node_rules_add(tree, json_object_get(config, "postgresql"));
	assert_rules(config, "pg_ident",
		"pgregent pgregent postgres\npgregent pgregent repl\n"
		"mine root postgres\npgregent  pgregent rew\n");
}

static void test_one_rule(void **state)
{
	static const char *const wrong[] = { "", "# x", "host all all 10.0.0.1 md5",
		"host all all all md5\nhost all all all trust", "host all all all md5 \\" };
	struct err err = ERR_INIT;
	json_auto_t *config = config_with("pg_hba", OWN APPS), *empty = json_object();
	(void)state;
	for (unsigned i = 0; i < ARRAY_LEN(wrong); i++)
		assert_int_equal(hba_change_add(config, wrong[i], &err), ERR_INVAL);
	assert_int_equal(hba_change_add(empty, "host a b all md5", &err), ERR_STATE);
	assert_int_equal(hba_change_add(config, "host a b all md5", &err), ERR_OK);
	assert_int_equal(hba_change_add(config, " host  a b all md5 # again", &err), ERR_OK);
	assert_rules(config, "pg_hba", OWN "host a b all md5\n" APPS);
	assert_int_equal(hba_change_remove(config, "host a b all", &err), ERR_NOTFOUND);
	assert_int_equal(hba_change_remove(config, "host a\tb all md5", &err), ERR_OK);
	assert_rules(config, "pg_hba", OWN APPS);
	json_auto_t *last = config_with("pg_hba", APPS);
	assert_int_equal(hba_change_remove(last, APPS, &err), ERR_OK);
	assert_rules(last, "pg_hba", "# no rules\n");
}

static void test_refusals(void **state)
{
	static const struct {
		const char *node, *key, *rules, *old_members;
		enum err_code result;
	} rows[] = {
		{ "{}", "pg_hba", APPS, "", ERR_OK },
		{ "{}", "pg_hba", APPS, "node2", ERR_STATE },
		{ "{}", "pg_hba", OWN LOCAL APPS, "node2", ERR_OK },
		{ "{}", "pg_ident", "mine root postgres", "node2", ERR_STATE },
		{ "{}", "pg_hba_primary", "host all all 10.0.0.1 md5", "", ERR_INVAL },
		{ "raft: {managed: false}", "pg_hba", "host all", "node2", ERR_OK },
		{ POOLER, "pg_hba", "", "", ERR_INVAL },
		{ "{}", "pg_hba", "", "", ERR_OK },
	};
	json_auto_t *before = config_with("pg_hba", OWN LOCAL);
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct err err = ERR_INIT;
		json_auto_t *tree = node_of_init(rows[i].node);
		json_auto_t *after = config_with(rows[i].key, rows[i].rules);
		assert_int_equal(hba_change_check(tree, before, after, rows[i].old_members, &err),
			rows[i].result);
		assert_int_equal(
			hba_change_check(tree, after, after, rows[i].old_members, &err), ERR_OK);
	}
}

static void test_warnings_in_other_clusters(void **state)
{
#define STREAMS "host replication repl 10.0.0.0/24 md5\n"
#define AGENT	"host all postgres 127.0.0.1/32 md5\n"
	static const struct {
		const char *node, *rules, *warning;
	} rows[] = {
		{ "{}", AGENT STREAMS, NULL },
		{ "{}", STREAMS APPS, "the superuser from 127.0.0.1" },
		{ "{}", AGENT "host replication repl 10.0.0.1/32 md5", "role repl from n2, so" },
		{ "{}", "host replication all all reject\n" AGENT STREAMS, "from n1, n2" },
		{ "{}", AGENT "host replication +standbys .example.org md5", NULL },
		{ "postgresql: {listen: '10.0.0.1:5432'}", AGENT STREAMS,
			"superuser postgres from n1, n2" },
		{ "postgresql: {use_unix_socket: true}", AGENT STREAMS, "at the Unix socket" },
		{ "postgresql: {use_pg_rewind: true}", AGENT STREAMS, "pg_rewind fails" },
		{ "postgresql: {authentication: {superuser: {password: null}}}", AGENT STREAMS,
			"superuser" },
		{ "pooler: {listen: '*:6432', authentication: {password: x}}", AGENT STREAMS,
			"pooler" },
		{ "postgresql: null", APPS, "replicas there cannot stream" },
	};
	json_auto_t *members = yaml("[{name: n1, host: 10.0.0.1}, {name: n2, host: 10.0.0.2}]");
	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		AUTO(buf) out = BUF_INIT(LIMIT_CONFIG_FILE);
		json_auto_t *tree =
			yaml("postgresql: {listen: '0.0.0.0:5432', authentication: {superuser: "
			     "{username: postgres, password: x}, replication: {username: repl}}}");
		json_auto_t *patch = yaml(rows[i].node),
			    *after = config_with("pg_hba", rows[i].rules);
		json_patch(tree, patch);
		hba_change_warn(tree, NULL, after, members, &out);
		if (rows[i].warning != NULL ? strstr(buf_str(&out), rows[i].warning) == NULL
					    : out.len > 0)
			fail_msg("row %zu: %s", i, buf_str(&out));
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_lets_in),
		cmocka_unit_test(test_agent_adds_what_is_missing),
		cmocka_unit_test(test_pooler_passes_a_rejection),
		cmocka_unit_test(test_the_end_of_a_long_list_counts),
		cmocka_unit_test(test_agent_completes_the_map), cmocka_unit_test(test_one_rule),
		cmocka_unit_test(test_refusals),
		cmocka_unit_test(test_warnings_in_other_clusters) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

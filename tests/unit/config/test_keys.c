/* common/config: each key of a document against the table: what has no effect is named with its
 * line and the nearest key that has one. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <string.h>

#include "common/config/validate/near.h"
#include "common/config/validate/validate.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"

static bool is_setting(const char *name)
{
	return strcmp(name, "shared_buffers") == 0;
}

static void check(struct validate *v, enum schema_pg what, const char *path, const json_t *value)
{
	(void)value;
	validate_warn(v, path, "is %d", what);
}

static const struct validate_pg names = { .is_setting = is_setting };
static const struct validate_pg both = { is_setting, check };

/* The lines about a document; base as in validate_keys. */
static void look(const char *text, const char *base, const struct validate_pg *pg, struct buf *out)
{
	struct err err = ERR_INIT;
	json_auto_t *lines = json_object();
	struct yaml_source want = { .lines = lines };
	json_auto_t *tree = yaml_read_source(text, strlen(text), &want, &err);
	if (tree == NULL)
		fail_msg("%s: %s", text, err.text);
	struct validate_options o = { .lines = base[0] == '\0' ? lines : NULL, .pg = pg };
	buf_reset(out);
	validate_keys(tree, base, &o, out);
}

static void test_unknown(void **state)
{
	(void)state;
	static const struct {
		const char *text, *finding; /* "": none */
	} rows[] = {
		{ "restapi:\n  listen: x\n  username: admin\n",
			"restapi.username (line 3) has no effect; did you mean "
			"restapi.authentication.username?\n" },
		{ "restapi: {password: x}", "restapi.password (line 1) has no effect; did you mean "
					    "restapi.authentication.password?\n" },
		{ "restapi: {authentification: {username: x}}",
			"restapi.authentification (line 1) has no effect; did you mean "
			"restapi.authentication?\n" },
		{ "postgresql: {max_connections: 300}",
			"postgresql.max_connections (line 1) has no effect; did you mean "
			"bootstrap.dcs.postgresql.parameters.max_connections?\n" },
		{ "postgresql: {shared_buffers: 1GB}",
			"postgresql.shared_buffers (line 1) has no effect; did you mean "
			"postgresql.parameters.shared_buffers?\n" },
		{ "bootstrap: {dcs: {postgresql: {shared_buffers: 1GB}}}",
			"bootstrap.dcs.postgresql.shared_buffers (line 1) has no effect; did you "
			"mean bootstrap.dcs.postgresql.parameters.shared_buffers?\n" },
		{ "bootstrap:\n  dcs:\n    retry_timout: 5\n",
			"bootstrap.dcs.retry_timout (line 3) has no effect; did you mean "
			"bootstrap.dcs.retry_timeout?\n" },
		{ "bootstrap: {postgresql: {}}",
			"bootstrap.postgresql (line 1) has no effect; did you mean "
			"bootstrap.dcs.postgresql?\n" },
		{ "bootstrap: {slots: {}}", "bootstrap.slots (line 1) has no effect; did you mean "
					    "bootstrap.dcs.slots?\n" },
		{ "bootstrap: {dcs: {parameters: {}, use_pg_rewind: true, pg_hba: []}}",
			"bootstrap.dcs.parameters (line 1) has no effect; did you mean "
			"bootstrap.dcs.postgresql.parameters?\n"
			"bootstrap.dcs.use_pg_rewind (line 1) has no effect; did you mean "
			"bootstrap.dcs.postgresql.use_pg_rewind?\n"
			"bootstrap.dcs.pg_hba (line 1) has no effect; did you mean "
			"bootstrap.dcs.postgresql.pg_hba?\n" },
		{ "postgresql: {post_init: /x}",
			"postgresql.post_init (line 1) has no effect; did you mean "
			"bootstrap.post_init?\n" },
		{ "use_unix_socket: true", "use_unix_socket (line 1) has no effect; did you mean "
					   "postgresql.use_unix_socket?\n" },
		{ "pg_hba: []",
			"pg_hba (line 1) has no effect; did you mean postgresql.pg_hba?\n" },
		{ "initdb: []", "initdb (line 1) has no effect; did you mean bootstrap.initdb?\n" },
		{ "ttl: 30", "ttl (line 1) has no effect; did you mean bootstrap.dcs.ttl?\n" },
		{ "log: {trace_level: DEBUG}",
			"log.trace_level (line 1) has no effect; did you mean "
			"log.traceback_level?\n" },
		{ "watchdog: {enabled: true}",
			"watchdog.enabled (line 1) has no effect; did you mean watchdog.mode?\n" },
		{ "etcd3: {endpoints: [], insecure: true}",
			"etcd3.endpoints (line 1) has no effect; did you mean "
			"etcd3.hosts?\netcd3.insecure (line 1) has no effect: unknown setting\n" },
		{ "ectd3: {host: h}", "ectd3 (line 1) has no effect; did you mean etcd3?\n" },
		{ "postgresql: {use_slots: false}",
			"postgresql.use_slots (line 1) has no effect; did you mean "
			"bootstrap.dcs.postgresql.use_slots?\n" },
		{ "bootstrap: {dcs: {postgresql: {listen: x}}}",
			"bootstrap.dcs.postgresql.listen (line 1) has no effect; did you mean "
			"postgresql.listen?\n" },
		{ "postgresql: {authentication: {superuser: {user: x}}}",
			"postgresql.authentication.superuser.user (line 1) has no effect; did you "
			"mean postgresql.authentication.superuser.username?\n" },
		{ "postgresql: {callbacks: {on_promote: x}}",
			"postgresql.callbacks.on_promote (line 1) has no effect: unknown "
			"setting\n" },
		{ "bootstrap: {dcs: {slots: {a: {typ: logical}}, ignore_slots: [{nam: x}]}}",
			"bootstrap.dcs.slots.a.typ (line 1) has no effect; did you mean "
			"bootstrap.dcs.slots.a.type?\n"
			"bootstrap.dcs.ignore_slots.0.nam (line 1) has no effect; did you mean "
			"bootstrap.dcs.ignore_slots.0.name?\n" },
		{ "bootstrap: {method: a, b: {command: x}}",
			"bootstrap.method (line 1) has no effect without bootstrap.a.command: "
			"initdb creates a new cluster\nbootstrap.b (line 1) has no effect: "
			"bootstrap.method does not name it\n" },
		{ "bootstrap: {method: a, a: {comand: x}}",
			"bootstrap.method (line 1) has no effect without bootstrap.a.command: "
			"initdb creates a new cluster\n" },
		{ "postgresql: {create_replica_methods: [pg_basebackup, basebackup, my_script]}",
			"postgresql.create_replica_methods (line 1) names pg_basebackup, which has "
			"no section; did you mean basebackup?\n" },
		{ "tags: {nofailver: true, no_sync: true}",
			"tags.nofailver (line 1) has no effect; did you mean tags.nofailover?\n"
			"tags.no_sync (line 1) has no effect; did you mean tags.nosync?\n" },
		{ "postgresql: {wal_e: {command: x}}",
			"postgresql.wal_e (line 1) has no effect unless "
			"postgresql.create_replica_methods names it\n" },
		{ "foo: {\"a\\e[31mb\": 1}", "foo (line 1) has no effect: unknown setting\n" },
		{ "log: {\"a\\e[31m\\nb\": 1}",
			"log.a\\x1b[31m\\nb (line 1) has no effect: unknown setting\n" },
		/* What is meant so. */
		{ "tags: {mine: 1, nofailover: true}", "" },
		{ "tags: {data_dir: x, scope: y, zone: z, sync: 1, replica: 1, clone: 1}", "" },
		{ "bootstrap: {method: initdb}", "" },
		{ "postgresql: {create_replica_methods: [basebackup2], basebackup2: {command: x}}",
			"" },
		{ "postgresql: {create_replica_methods: [wal_e], wal_e: {command: x, my: 1}}", "" },
		{ "postgresql: {wal_e: {command: x}}\nbootstrap: {dcs: {standby_cluster: "
		  "{create_replica_methods: [wal_e]}}}",
			"" },
		{ "bootstrap: {method: a, a: {command: x, no_params: true, my: 1}}", "" },
		{ "bootstrap: {dcs: {owner: me, database: x, region: {a: b}, shards: 3}}", "" },
		{ "postgresql: {parameters: {my.own: 1, work_mem: 1}}", "" },
		{ "common: &c {username: a}\nx-y: 1\npostgresql: {authentication: {superuser: "
		  "*c}}",
			"" },
		{ "postgresql: {superuser: {username: x}, replication: {username: y}}", "" },
		{ "restapi: {auth: 'a:b'}", "" },
		{ "bootstrap: {users: {}}", "" },
	};
	AUTO(buf) out = BUF_INIT(65536);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		look(rows[i].text, "", &names, &out);
		if (strcmp(buf_str(&out), rows[i].finding) != 0)
			fail_msg("%s\n%s\nnot\n%s", rows[i].text, buf_str(&out), rows[i].finding);
	}
}

/* PATCH /config, edit-config: paths as they stand in the document itself. */
static void test_dynamic(void **state)
{
	(void)state;
	static const char *const rows[][2] = {
		{ "{retry_timout: 5}",
			"retry_timout has no effect; did you mean retry_timeout?\n" },
		{ "{postgresql: {max_connections: 5}}",
			"postgresql.max_connections has no effect; did you mean "
			"postgresql.parameters.max_connections?\n" },
		{ "{postgresql: {data_dir: /x}}",
			"postgresql.data_dir has no effect; did you mean postgresql.data_dir in "
			"the configuration files of the members?\n" },
		{ "{maximum_lag_on_failover: 10MB}",
			"maximum_lag_on_failover 10MB: a whole number without a unit is allowed; "
			"it has no effect\n" },
		{ "{postgresql: {use_pg_rewind: maybe}}", "postgresql.use_pg_rewind maybe: true or "
							  "false is allowed; it has no effect\n" },
		{ "{owner: me, pause: true, slots: {a: null}, synchronous_mode: quorum}", "" },
	};
	AUTO(buf) out = BUF_INIT(65536);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		look(rows[i][0], VALIDATE_DYNAMIC, NULL, &out);
		if (strcmp(buf_str(&out), rows[i][1]) != 0)
			fail_msg("%s\n%s\nnot\n%s", rows[i][0], buf_str(&out), rows[i][1]);
	}
}

/* What belongs to PostgreSQL goes to who has its table. */
static void test_hook(void **state)
{
	(void)state;
	static const struct {
		const char *text;
		enum schema_pg what;
	} rows[] = {
		{ "postgresql: {parameters: {}}", SCHEMA_PG_PARAMETERS },
		{ "postgresql: {parameters_replica: {}}", SCHEMA_PG_PARAMETERS },
		{ "postgresql: {pg_hba: text}", SCHEMA_PG_HBA },
		{ "postgresql: {pg_ident_primary: []}", SCHEMA_PG_IDENT },
		{ "postgresql: {recovery_conf: {}}", SCHEMA_PG_RECOVERY },
		{ "bootstrap: {initdb: []}", SCHEMA_PG_INITDB },
		{ "bootstrap: {pg_hba: []}", SCHEMA_PG_HBA },
		{ "bootstrap: {method: m, m: {command: x, recovery_conf: {}}}",
			SCHEMA_PG_RECOVERY },
		{ "bootstrap: {dcs: {postgresql: {parameters: {}}}}", SCHEMA_PG_PARAMETERS },
		{ "bootstrap: {dcs: {postgresql: {pg_hba: []}}}", SCHEMA_PG_HBA },
	};
	AUTO(buf) out = BUF_INIT(65536);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		char want[32];
		look(rows[i].text, "", &both, &out);
		assert_true(str_format(want, sizeof(want), " (line 1) is %d\n", rows[i].what));
		if (strstr(buf_str(&out), want) == NULL)
			fail_msg("%s\n%s", rows[i].text, buf_str(&out));
	}
}

/* A document of any size costs no more than a moment. */
static void test_many(void **state)
{
	(void)state;
	static const struct validate_options plain = { 0 };
	json_auto_t *doc = json_object();
	json_t *list = json_array();
	char key[32];
	for (int i = 0; i < 50000; i++) {
		assert_true(str_format(key, sizeof(key), "retry_timou%d", i));
		json_object_set_new(doc, key, json_true());
		json_array_append_new(list, json_pack("{s:b}", "nam", 1));
	}
	json_object_set_new(doc, "ignore_slots", list);
	AUTO(buf) out = BUF_INIT(65536);
	validate_keys(doc, VALIDATE_DYNAMIC, &plain, &out);
	unsigned lines = 0;
	for (const char *s = buf_str(&out); *s != '\0'; s++)
		lines += *s == '\n';
	assert_int_equal(lines, 100);
}

static void test_distance(void **state)
{
	(void)state;
	assert_int_equal(near_distance("ectd3", "etcd3", 2), 1);
	assert_int_equal(near_distance("Pg-HBA", "pg_hba", 2), 0);
	assert_int_equal(near_distance("ttl", "ttls", 2), 1);
	assert_int_equal(near_distance("abc", "xyz", 2), 3);
	assert_int_equal(near_distance("", "abc", 5), 3);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_unknown),
		cmocka_unit_test(test_dynamic),
		cmocka_unit_test(test_hook),
		cmocka_unit_test(test_many),
		cmocka_unit_test(test_distance),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

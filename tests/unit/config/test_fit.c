/* Every setting with a value of every type that a file can bring: what the agent makes of the
 * configuration stays usable, and a line names the key. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include <stdlib.h>
#include <string.h>

#include "api/settings_rest.h"
#include "common/config/load/dynamic.h"
#include "common/config/load/local.h"
#include "common/config/sections/logging.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "worker/postgres/config/parameters.h"

static const char good[] =
	"{scope: s, name: n, restapi: {listen: 'h:1', connect_address: 'h:1'}, etcd3: {host: h},"
	" bootstrap: {dcs: {ttl: 30}}, postgresql: {listen: h, data_dir: d, authentication:"
	" {superuser: {username: u}, replication: {username: r}}}}";
static const char *const values[] = { "null", "5", "-3", "0.5", "99999999999999999999", "1e99",
	".inf", "true", "false", "word", "''", "2026-01-01 10:00:00", "[]", "[1, {a: b}, null]",
	"{}", "{a: 1, b: [x]}", "\"a\\e[31m\\nb\"" };

static json_t *parse(const char *text)
{
	struct err err = ERR_INIT;
	json_t *v = yaml_read(text, strlen(text), &err);
	if (v == NULL)
		fail_msg("%s: %s", text, err.text);
	return v;
}

/* Puts value at "a.b.c"; sections on the way are made. */
static void put(json_t *at, const char *path, json_t *value)
{
	for (;;) {
		size_t n = strcspn(path, ".");
		char key[128];
		assert_true(str_copy_n(key, sizeof(key), path, n));
		if (path[n] == '\0') {
			json_object_set(at, key, value);
			return;
		}
		json_t *next = json_object_get(at, key);
		if (!json_is_object(next)) {
			next = json_object();
			json_object_set_new(at, key, next);
		}
		at = next;
		path += n + 1;
	}
}

static void take_all(const json_t *tree, const char *what)
{
	struct err err = ERR_INIT;
	struct settings s = { 0 };
	struct api_settings api = { 0 };
	json_t *params = NULL;
	AUTO(buf) notes = BUF_INIT(1 << 20);
	const json_t *dcs = json_path(tree, "bootstrap.dcs");
	(void)!dynamic_settings(dcs, tree, true, false, &s, &err);
	if (s.ttl_ms < 3000 || s.ttl_ms > LIMIT_LEASE_MS || s.loop_wait_ms < 1000 ||
		s.loop_wait_ms + 2 * s.retry_timeout_ms > s.ttl_ms)
		fail_msg("%s: ttl %lld", what, (long long)s.ttl_ms);
	settings_done(&s);
	json_auto_t *pg = dynamic_postgresql(dcs, tree);
	json_auto_t *tags = dynamic_tags(json_object_get(tree, "tags"));
	assert_true(json_is_object(pg) && json_is_object(tags));
	if (params_merge(json_path(dcs, "postgresql.parameters"),
		    json_path(tree, "postgresql.parameters"), &params, &notes, &err) == ERR_OK)
		json_decref(params);
	(void)!logging_apply(json_object_get(tree, "log"), &notes, &err);
	log_set_level(LOG_CRITICAL);
	json_auto_t *rest = json_deep_copy(json_object_get(tree, "restapi"));
	json_auto_t *head = json_pack("{s:s,s:s,s:s,s:s}", "scope", "s", "name", "n", "version",
		"0", "patroni_version", "4");
	assert_int_equal(json_object_update(rest, head), 0);
	AUTO_FREE char *text = json_compact(rest);
	if (settings_read(&api, text, strlen(text), &err) != ERR_OK || api.listen_port != 1)
		fail_msg("%s: the REST API has no address: %s", what, err.text);
	settings_free(&api);
}

/* One key with one value, as at a reload. */
static void one(const struct schema_row *row, const char *text)
{
	char what[512];
	snprintf(what, sizeof(what), "%s: %s", row->path, text);
	json_auto_t *old = parse(good);
	json_auto_t *value = parse(text);
	struct local_config c = { .tree = parse(good), .notes = BUF_INIT(1 << 20) };
	put(c.tree, row->path, value);
	local_fit(&c, NULL);
	json_t *now = json_path(c.tree, row->path);
	bool lost = now == NULL && json_truthy(value);
	local_keep_needed(&c, old);
	if (lost && strstr(buf_str(&c.notes), row->path) == NULL)
		fail_msg("%s: no line names it: %s", what, buf_str(&c.notes));
	if (strchr(buf_str(&c.notes), '\x1b') != NULL)
		fail_msg("%s: a control character is in the message", what);
	take_all(c.tree, what);
	local_done(&c);
}

static void test_every_type(void **state)
{
	(void)state;
	for (unsigned i = 0; i < schema_row_count; i++) {
		if (strchr(schema_rows[i].path, '*') != NULL)
			continue;
		for (unsigned k = 0; k < ARRAY_LEN(values); k++)
			one(&schema_rows[i], values[k]);
	}
}

/* What a value becomes; "" in `line`: nothing is said. */
static void test_meaning(void **state)
{
	(void)state;
	static const struct {
		const char *path, *value, *becomes, *line;
	} rows[] = {
		{ "restapi.allowlist", "127.0.0.1", "['127.0.0.1']", "" },
		{ "restapi.allowlist", "'a, 10.0.0.0/8'", "[a, 10.0.0.0/8]", "" },
		{ "restapi.allowlist", "[{a: b}]", "['']",
			"restapi.allowlist [{'a': 'b'}]: a list of strings is allowed; it is "
			"treated as ['']\n" },
		{ "restapi.certfile", "7", "'7'", "" },
		{ "restapi.connect_address", "http://h:8008/", "h:8008", "" },
		{ "restapi.authentication", "'admin:x'", "'admin:x'",
			"restapi.authentication ***: a map is allowed (\"key: value\": is the "
			"space after the colon missing?); it allows no client\n" },
		{ "log.file_num", "'5'", "5", "" },
		{ "log.file_size", "25MB", NULL,
			"log.file_size 25MB: a whole number without a unit is allowed; it has no "
			"effect\n" },
		{ "log.level", "info", "INFO", "" },
		{ "log.level", "loud", NULL,
			"log.level loud: DEBUG, INFO, WARN, WARNING, ERROR, FATAL, CRITICAL is "
			"allowed; it has no effect\n" },
		{ "log.dir", "true", NULL,
			"log.dir True: a string is allowed (a word like on or no needs quotes); it "
			"has no effect\n" },
		{ "postgresql.use_pg_rewind", "'off'", "false", "" },
		{ "postgresql.use_pg_rewind", "maybe", "true",
			"postgresql.use_pg_rewind maybe: true or false is allowed; it is treated "
			"as True\n" },
		{ "postgresql.callbacks", "[]", NULL, "" },
		/* Settings of PostgreSQL are for who has their table. */
		{ "postgresql.parameters", "{unix_socket_directories: [/a, /b]}",
			"{unix_socket_directories: [/a, /b]}", "" },
		{ "ctl.authentication", "[{password: hidden}]", NULL,
			"ctl.authentication [{'password': '***'}]: a map is allowed; it has no "
			"effect\n" },
		{ "etcd3.url", "[http://root:hidden@h:1]", NULL,
			"etcd3.url ['http://root:***@h:1']: a string is allowed; it has no "
			"effect\n" },
		{ "postgresql.authentication.rewind", "'username:a password:hidden'", NULL,
			"postgresql.authentication.rewind username:a password:***: a map is "
			"allowed (\"key: value\": is the space after the colon missing?); it has "
			"no effect\n" },
		/* The store gets what was written. */
		{ "bootstrap.dcs.maximum_lag_on_failover", "10MB", "10MB",
			"bootstrap.dcs.maximum_lag_on_failover 10MB: a whole number without a unit "
			"is allowed; it has no effect\n" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct local_config c = { .tree = parse(good), .notes = BUF_INIT(65536) };
		json_auto_t *value = parse(rows[i].value);
		json_auto_t *want = rows[i].becomes != NULL ? parse(rows[i].becomes) : NULL;
		put(c.tree, rows[i].path, value);
		local_fit(&c, NULL);
		const json_t *now = json_path(c.tree, rows[i].path);
		if (strcmp(buf_str(&c.notes), rows[i].line) != 0 ||
			(want == NULL ? now != NULL : !json_equal(now, want)))
			fail_msg("%s: %s: %s", rows[i].path, rows[i].value, buf_str(&c.notes));
		local_done(&c);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_meaning),
		cmocka_unit_test(test_every_type),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

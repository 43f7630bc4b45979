/* worker/postgres/render: which file gets the recovery settings in which version, the slot and
 * session of a remote primary, and what a custom bootstrap writes meanwhile. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "common/core/str.h"
#include "worker/postgres/config/file_text.h"
#include "worker/postgres/config/render.h"

static struct settings set;
static struct pgctx p;
static struct render_texts t;

static json_t *js(const char *text)
{
	json_t *v = json_loads(text, 0, NULL);
	if (v == NULL)
		fail_msg("%s", text);
	return v;
}

static int set_up(void **state)
{
	(void)state;
	set = (struct settings){ .use_slots = true };
	p = (struct pgctx){ .set = &set,
		.major = 15,
		.name = "n-1",
		.database = "postgres",
		.data_dir = "/data",
		.config_dir = "/data",
		.conf_name = "postgresql",
		.pgpass = "/pgpass",
		.local_host = "localhost" };
	p.pg = js(
		"{\"listen\": \"127.0.0.1:5432\", \"parameters\": {\"nonsense\": 1},"
		"\"authentication\": {\"replication\": {\"username\": \"repl\", \"password\": "
		"\"x\"},"
		"\"superuser\": {\"username\": \"boss\"}}, \"pg_hba\": [\"host all all all md5\"],"
		"\"recovery_conf\": {\"restore_command\": \"get %f\\n\"}}");
	t = (struct render_texts)RENDER_TEXTS_INIT;
	return 0;
}

static int tear_down(void **state)
{
	(void)state;
	render_texts_done(&t);
	json_decref((json_t *)p.pg);
	json_decref((json_t *)p.standby);
	json_decref(p.custom_recovery);
	json_decref(p.pending_restart);
	return 0;
}

static void render(enum pg_role role, const struct pg_target *target)
{
	struct err err = ERR_INIT;
	render_texts_done(&t);
	t = (struct render_texts)RENDER_TEXTS_INIT;
	if (render_all(&p, role, target, NULL, NULL, &t, &err) != ERR_OK)
		fail_msg("%s", err.text);
}

static bool has(const struct buf *b, const char *text)
{
	return strstr(buf_str(b), text) != NULL;
}

static const struct pg_target
	none = { .kind = TARGET_NONE },
	member = { .kind = TARGET_MEMBER, .name = "n2", .host = "h2", .port = "5433" },
	remote = { .kind = TARGET_REMOTE, .name = "r", .host = "a,b", .port = "5432" };

static void test_roles_differ(void **state)
{
	(void)state;
	assert_false(render_roles_differ(&p, PG_ROLE_REPLICA, PG_ROLE_PRIMARY));
	json_object_set_new((json_t *)p.pg, "pg_ident_primary", json_array());
	assert_true(render_roles_differ(&p, PG_ROLE_REPLICA, PG_ROLE_PROMOTED));
	assert_false(render_roles_differ(&p, PG_ROLE_PRIMARY, PG_ROLE_PROMOTED));
	assert_false(render_roles_differ(&p, PG_ROLE_REPLICA, PG_ROLE_STANDBY_LEADER));
	json_object_set_new((json_t *)p.pg, "parameters_standby_leader", json_object());
	assert_true(render_roles_differ(&p, PG_ROLE_REPLICA, PG_ROLE_STANDBY_LEADER));
}

static void test_nostream(void **state)
{
	(void)state;
	set.tags.nostream = true;
	render(PG_ROLE_REPLICA, &member);
	assert_false(has(&t.conf, "primary_conninfo") || has(&t.conf, "primary_slot_name"));
	assert_true(has(&t.conf, "restore_command = 'get %f'\n"));
}

static void test_versions(void **state)
{
	(void)state;
	render(PG_ROLE_REPLICA, &member);
	assert_true(has(&t.conf, "\n# recovery.conf\n") && has(&t.conf, "host=h2 port=5433"));
	assert_true(has(&t.conf, "primary_slot_name = 'n_1'\n"));
	assert_true(has(&t.conf, "passfile=/pgpass") && has(&t.pass, "h2:5433:*:repl:x"));
	assert_true(has(&t.conf, "restore_command = 'get %f'\n"));
	assert_false(has(&t.conf, "standby_mode"));
	assert_true(has(&t.conf, "nonsense = '1'\n")); /* PostgreSQL was not asked yet */
	assert_int_equal(t.recovery.len, 0);
	/* Before 12 these are no settings: the server would not start. */
	p.major = 11;
	render(PG_ROLE_REPLICA, &member);
	assert_false(has(&t.conf, "recovery") || has(&t.conf, "primary_conninfo"));
	assert_true(conf_is_ours(buf_str(&t.recovery), t.recovery.len));
	assert_true(has(&t.recovery, "standby_mode = 'on'\n") &&
		    has(&t.recovery, "primary_conninfo = '") &&
		    has(&t.recovery, "restore_command = 'get %f'\n"));
	render(PG_ROLE_PRIMARY, &none);
	assert_int_equal(t.recovery.len, 0);
	assert_false(has(&t.conf, "restore_command"));
	p.major = 15;
	render(PG_ROLE_PRIMARY, &none);
	assert_true(has(&t.conf, "restore_command = 'get %f'\n"));
	assert_false(has(&t.conf, "primary_conninfo"));
}

static void test_remote(void **state)
{
	(void)state;
	static const struct {
		const char *standby, *slot;
	} rows[] = {
		{ "{\"host\": \"a,b\"}", NULL },
		{ "{\"host\": \"a,b\", \"primary_slot_name\": \"theirs\"}", "'theirs'" },
		/* Named, but empty: the member's own. */
		{ "{\"host\": \"a,b\", \"primary_slot_name\": \"\"}", "'n_1'" },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		json_decref((json_t *)p.standby);
		p.standby = js(rows[i].standby);
		const char *slot =
			json_string_value(json_object_get(p.standby, "primary_slot_name"));
		assert_true(str_copy(
			set.standby_slot, sizeof(set.standby_slot), slot != NULL ? slot : ""));
		render(PG_ROLE_STANDBY_LEADER, &remote);
		assert_int_equal(has(&t.conf, "primary_slot_name"), rows[i].slot != NULL);
		if (rows[i].slot != NULL)
			assert_true(has(&t.conf, rows[i].slot));
		/* The slot is on their leader; else any of them is good. */
		assert_int_equal(
			has(&t.conf, "target_session_attrs=read-write"), rows[i].slot != NULL);
	}
	/* Known by its archive alone. */
	static const struct pg_target archive = { .kind = TARGET_REMOTE, .name = "r" };
	json_decref((json_t *)p.standby);
	p.standby = js("{\"restore_command\": \"x\", \"recovery_min_apply_delay\": \"1h\"}");
	render(PG_ROLE_STANDBY_LEADER, &archive);
	assert_false(has(&t.conf, "primary_conninfo") || has(&t.conf, "primary_slot_name"));
	assert_true(has(&t.conf, "restore_command = 'x'\n") &&
		    has(&t.conf, "recovery_min_apply_delay = '1h'\n"));
	/* Its replicas would add their own on top. */
	render(PG_ROLE_REPLICA, &member);
	assert_false(has(&t.conf, "recovery_min_apply_delay"));
}

static void has_limit(enum pg_role role, const struct pg_control *control, const char *line)
{
	struct err err = ERR_INIT;
	render_texts_done(&t);
	t = (struct render_texts)RENDER_TEXTS_INIT;
	assert_int_equal(render_all(&p, role, &none, NULL, control, &t, &err), ERR_OK);
	if (!has(&t.conf, line))
		fail_msg("no %s in %s", line, buf_str(&t.conf));
}

/* Recovery needs the limits of the server that wrote the archive. */
static void test_limits(void **state)
{
	(void)state;
	static const char own[] = "max_connections = '50'\n", theirs[] = "max_connections = '90'\n";
	struct pg_control control = {
		.valid = true, .state = PG_DB_IN_PRODUCTION, .max_connections = 90
	};
	json_object_set_new(
		json_object_get(p.pg, "parameters"), "max_connections", json_integer(50));
	has_limit(PG_ROLE_PRIMARY, &control, own);
	has_limit(PG_ROLE_REPLICA, &control, theirs);
	p.bootstrapping = p.custom_bootstrap = true;
	has_limit(PG_ROLE_PRIMARY, &control, theirs);
	assert_int_equal(json_object_size(p.pending_restart), 1);
	p.bootstrapping = false;
	has_limit(PG_ROLE_PRIMARY, &control, own);
	control.state = PG_DB_IN_ARCHIVE_RECOVERY;
	has_limit(PG_ROLE_PRIMARY, &control, theirs);
	/* Open to readers only where somebody decides at a target. */
	static const struct {
		const char *conf;
		bool hides;
	} rows[] = { { "{\"restore_command\": \"x\", \"recovery_target_timeline\": \"latest\"}",
			     true },
		{ "{\"recovery_target_time\": \"2026-01-01\"}", false },
		{ "{\"recovery_target_time\": \"2026-01-01\", \"recovery_target_action\": "
		  "\"promote\"}",
			true },
		{ "{\"standby_mode\": \"on\"}", false } };
	p.bootstrapping = true;
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		json_decref(p.custom_recovery);
		p.custom_recovery = js(rows[i].conf);
		assert_int_equal(render_hides(&p), rows[i].hides);
	}
}

static void test_custom_bootstrap(void **state)
{
	(void)state;
	p.bootstrapping = p.custom_bootstrap = true;
	render(PG_ROLE_PRIMARY, &none);
	assert_true(has(&t.hba, "local\tall\tboss\t\ttrust\n") &&
		    has(&t.hba, "host\treplication\trepl\t127.0.0.1/32\ttrust\n") &&
		    has(&t.hba, "host\tall\tboss\t::1/128\ttrust\n"));
	assert_false(has(&t.hba, "md5"));
	assert_true(has(&t.conf, "hba_file = '/data/pg_hba.conf'\n"));
	/* Not by what it listens on: a connection to :: comes from ::1. */
	assert_true(str_copy(p.local_host, sizeof(p.local_host), "::"));
	render(PG_ROLE_PRIMARY, &none);
	assert_true(has(&t.hba, "host\tall\tboss\tsamehost\ttrust\n") && !has(&t.hba, "::"));
	/* What the command left decides, also against ours. */
	p.keep_recovery = true;
	render(PG_ROLE_PRIMARY, &none);
	assert_true(render_keeps_recovery(&p) && render_custom_signal(&p) == NULL);
	assert_false(has(&t.conf, "restore_command"));
	p.keep_recovery = false;
	p.custom_recovery = js("{\"restore_command\": \"their %f\\n\", \"standby_mode\": false}");
	render(PG_ROLE_PRIMARY, &none);
	assert_true(has(&t.conf, "restore_command = 'their %f'\n"));
	assert_false(has(&t.conf, "standby_mode"));
	json_object_set_new(p.custom_recovery, "restore_command", json_string("a\nb\n"));
	render(PG_ROLE_PRIMARY, &none);
	assert_true(has(&t.conf, "restore_command = 'a\\nb'\n"));
	assert_string_equal(render_custom_signal(&p), "recovery.signal");
	/* Its own again when it is made. */
	p.bootstrapping = false;
	render(PG_ROLE_PRIMARY, &none);
	assert_true(has(&t.hba, "host all all all md5\n"));
	assert_null(render_custom_signal(&p));
}

/* A file that is named where ours would be is ours. */
static void test_own_files(void **state)
{
	(void)state;
	static const struct {
		const char *file;
		bool ours;
	} rows[] = { { "/data/pg_hba.conf", true }, { "pg_hba.conf", true }, { "", true },
		{ "/data//./pg_hba.conf", true }, { "/etc/pg_hba.conf", false },
		{ "/data/pg_hba.conf/x", false }, { "hba", false } };
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		json_object_set_new(
			json_object_get(p.pg, "parameters"), "hba_file", json_string(rows[i].file));
		render(PG_ROLE_PRIMARY, &none);
		assert_int_equal(has(&t.hba, "host all all all md5\n"), rows[i].ours);
		assert_int_equal(render_file_moves(&p, "pg_hba"), !rows[i].ours);
		assert_false(has(&t.conf, "hba_file = '/data/'"));
		assert_false(render_file_moves(&p, "pg_ident"));
	}
}

#define T(fn) cmocka_unit_test_setup_teardown(fn, set_up, tear_down)
int main(void)
{
	const struct CMUnitTest tests[] = { T(test_roles_differ), T(test_nostream),
		T(test_versions), T(test_remote), T(test_custom_bootstrap), T(test_limits),
		T(test_own_files) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

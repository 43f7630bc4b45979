/* Sequences of worker/postgres (seq_rig.h): where a copy goes, and the configuration files. */
#include <errno.h>

#include "common/core/log.h"
#include "tests/unit/lib/seq_rig.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/postgres/config/passfile.h"
#include "worker/postgres/client/state_query.h"

/* ---- where a copy goes ---- */

static void test_places(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "tablespaces",
			.words = "/bin/psql|-XAtqwd|",
			.out = "PG_15_202209061\n/ts\n/a=b\n/far\n" },
		{ .op = FILES_CLEAR_LEFTOVERS, .words = "7", .value = 1 },
		{ .op = FILES_COPY_PLACES, .words = "/wal", .tail = "==++", .tail_len = 4 },
	};
	static const char places[] = "PG_15_202209061\0/ts\0/a=b\0/near";
	static struct seq_places s;
	json_auto_t *pg = json_pack("{s:{s:s,s:s}}", "basebackup", "tablespace-mapping",
		"/far=/near", "waldir", "/wal");
	s = (struct seq_places){ .p = &r.pg,
		.system_id = "7",
		.places = BUF_INIT(1000),
		.origins = BUF_INIT(1000),
		.mappings = BUF_INIT(1000) };
	r.pg.pg = pg;
	PLAY(&s.co, seq_places_step, steps, true, "done");
	assert_string_equal(s.wal_dir, "/wal");
	assert_int_equal(s.places.len, sizeof(places));
	assert_memory_equal(s.places.data, places, sizeof(places));
	/* Where others have files the copy is made beside them. */
	assert_string_equal(
		buf_str(&s.mappings), "--tablespace-mapping=/a\\=b=/a\\=b/pgregent.copy");
	assert_string_equal(s.mappings.data + strlen(s.mappings.data) + 1,
		"--tablespace-mapping=/far=/near/pgregent.copy");
	seq_places_done(&s);
}

static void test_places_taken(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "tablespaces", .out = "PG_15_202209061\n/ts\n" },
		{ .op = FILES_CLEAR_LEFTOVERS },
		{ .op = FILES_COPY_PLACES, .tail = "?!", .tail_len = 2 },
	};
	static struct seq_places s;
	s = (struct seq_places){ .p = &r.pg,
		.places = BUF_INIT(1000),
		.origins = BUF_INIT(1000),
		.mappings = BUF_INIT(1000) };
	PLAY(&s.co, seq_places_step, steps, false,
		"tablespace location /ts has a directory PG_15_202209061");
	seq_places_done(&s);
}

/* A source that does not let us ask is no reason not to copy. */
static void test_places_unknown(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "tablespaces", .status = 2, .errors = "no pg_hba.conf entry" },
		{ .op = FILES_CLEAR_LEFTOVERS },
		{ .op = FILES_COPY_PLACES, .tail = "?", .tail_len = 1 },
	};
	static struct seq_places s;
	s = (struct seq_places){ .p = &r.pg,
		.places = BUF_INIT(1000),
		.origins = BUF_INIT(1000),
		.mappings = BUF_INIT(1000) };
	PLAY(&s.co, seq_places_step, steps, true, "done");
	assert_int_equal(s.mappings.len, 0);
	seq_places_done(&s);
}

/* A WAL directory that is not empty: by the configuration, or as the link pg_wal had it. */
static void test_wal_directory(void **state)
{
	(void)state;
	static const struct {
		const char *letter;
		bool given, ok;
		const char *text, *wal_dir;
	} rows[] = {
		{ "=", true, true, "done", "/wal" },
		{ "+", true, true, "done", "/wal/pg_wal" },
		{ "!", true, false, "WAL directory /wal is not empty", "/wal" },
		{ "=", false, true, "done", "/wal" },
		{ "+", false, true, "done", "/wal/pg_wal" },
		{ "!", false, true, "done", "" },
	};
	json_auto_t *pg = json_pack("{s:{s:s}}", "basebackup", "waldir", "/wal");
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		const struct step steps[] = {
			{ .job = "tablespaces", .status = 2 },
			{ .op = FILES_CLEAR_LEFTOVERS },
			{ .op = FILES_COPY_PLACES, .tail = rows[i].letter, .tail_len = 1 },
		};
		static struct seq_places s;
		s = (struct seq_places){ .p = &r.pg, .wal_dir = "/wal" };
		r.pg.pg = rows[i].given ? pg : NULL;
		r.ended = false;
		r.at = 0;
		PLAY(&s.co, seq_places_step, steps, rows[i].ok, rows[i].text);
		assert_string_equal(s.wal_dir, rows[i].wal_dir);
		/* Then pg_basebackup is told. */
		assert_int_equal(s.wal_given, rows[i].given && rows[i].letter[0] != '+');
	}
}

/* ---- a copy ---- */

/* By which method, and what pg_basebackup is told: it is asked for its version, for there is no
 * data directory that could say it. */
static void test_copy_method(void **state)
{
	(void)state;
	static const struct {
		const char *pg, *standby, *version, *words;
	} rows[] = {
		{ "{\"basebackup\": [{\"compress\": \"server-zstd\"}]}", NULL, "15.18 (Debian)",
			"|--compress=server-zstd" },
		{ "{\"basebackup\": [{\"compress\": \"server-zstd\"}, \"verbose\"]}", NULL, "14.2",
			" keepalives_count=4 tcp_user_timeout=6000|--verbose" },
		{ "{\"create_replica_methods\": []}", NULL, "15.1", "|--pgdata=/data" },
		{ "{\"create_replica_methods\": [\"own\"]}", "{}", "15.1", "|--pgdata=/data" },
		{ "{\"create_replica_methods\": [\"own\"]}",
			"{\"create_replica_methods\": [\"basebackup\"]}", "15.1",
			"|--pgdata=/data" },
	};
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		char version[100];
		snprintf(version, sizeof(version), "pg_basebackup (PostgreSQL) %s\n",
			rows[i].version);
		const struct step steps[] = {
			{ .op = FILES_WAL_LINK },
			{ .op = FILES_MARK },
			{ .op = FILES_REMOVE_DATA_DIR },
			{ .op = FILES_MARK },
			{ .job = "tablespaces", .status = 2 },
			{ .op = FILES_CLEAR_LEFTOVERS },
			{ .op = FILES_COPY_PLACES, .tail = "?", .tail_len = 1 },
			{ .job = "version",
				.words = "/bin/pg_basebackup|--version",
				.out = version },
			{ .job = "pg_basebackup", .words = rows[i].words },
			{ .job = "sync", .words = "/pgregent-files|--sync|/data" },
			{ .op = FILES_SETTLE_COPY, .sys_errno = EIO },
		};
		static struct seq_clone s;
		json_auto_t *pg = json_loads(rows[i].pg, 0, NULL);
		json_auto_t *standby =
			rows[i].standby != NULL ? json_loads(rows[i].standby, 0, NULL) : NULL;
		r.pg.pg = pg;
		r.pg.standby = standby;
		r.pg.major = 0;
		s = (struct seq_clone){ .p = &r.pg,
			.source = { .kind = standby != NULL ? TARGET_REMOTE : TARGET_MEMBER,
				.name = "n2",
				.host = "h",
				.port = "1" } };
		PLAY(&s.co, seq_clone_step, steps, false,
			"could not finish the cloned tablespaces");
		seq_places_done(&s.places);
		assert_true(tear_down(state) == 0 && set_up(state) == 0);
	}
}

static bool stays_in_sync(struct pg_target *out_leader, void *arg)
{
	(void)arg;
	*out_leader = (struct pg_target){
		.kind = TARGET_MEMBER, .name = "n0", .host = "lead", .port = "1"
	};
	return true;
}

static void test_a_member_that_stays_in_sync_copies_the_leader(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_WAL_LINK },
		{ .op = FILES_MARK },
		{ .op = FILES_REMOVE_DATA_DIR },
		{ .op = FILES_MARK },
		{ .job = "tablespaces", .status = 2 },
		{ .op = FILES_CLEAR_LEFTOVERS },
		{ .op = FILES_COPY_PLACES, .tail = "?", .tail_len = 1 },
		{ .job = "version", .out = "pg_basebackup (PostgreSQL) 15.1\n" },
		{ .job = "pg_basebackup", .words = "host=lead" },
		{ .job = "sync", .words = "/pgregent-files|--sync|/data" },
		{ .op = FILES_SETTLE_COPY, .sys_errno = EIO },
	};
	static const struct settings set = { .loop_wait_ms = 50, .retry_timeout_ms = 50 };
	static struct seq_clone s;
	json_auto_t *pg = json_loads("{\"create_replica_methods\": [\"own\"]}", 0, NULL);
	r.pg.pg = pg;
	r.pg.set = &set;
	r.pg.major = 0;
	s = (struct seq_clone){ .p = &r.pg,
		.source = { .kind = TARGET_MEMBER, .name = "n2", .host = "h", .port = "1" },
		.named_in_sync = stays_in_sync };
	PLAY(&s.co, seq_clone_step, steps, false, "could not finish the cloned tablespaces");
	seq_places_done(&s.places);
}

/* ---- configuration files ---- */

/* A reload while a new upstream is written: each finds the files as the other left them. */
static void test_two_renders(void **state)
{
	(void)state;
	static const char header[] =
		"# Do not edit this file manually!\n# It will be overwritten by "
		"Patroni!\n";
	static const struct step steps[] = {
		{ .op = FILES_WRITE_ATOMIC },
		{ .job = "settings", .out = "150018\n" },
		{ .op = FILES_REMOVE },
		{ .op = FILES_READ, .tail = "port = 5432\n", .tail_len = 12 },
		{ .op = FILES_RENAME, .words = "/data/postgresql.conf" },
		{ .op = FILES_WRITE_ATOMIC, .words = "/data/postgresql.conf", .value = 1 },
		{ .op = FILES_AUTO_CONF_CLEAN },
		{ .op = FILES_READ, .tail = header, .tail_len = sizeof(header) - 1 },
		{ .op = FILES_WRITE_ATOMIC, .words = "/data/postgresql.conf" },
		{ .op = FILES_AUTO_CONF_CLEAN },
	};
	static struct seq_render first, second;
	static struct settings set;
	json_auto_t *pg = json_pack("{s:s}", "listen", "127.0.0.1:5432");
	r.pg.pg = pg;
	r.pg.set = &set;
	first = second = (struct seq_render){ .p = &r.pg, .role = PG_ROLE_PRIMARY };
	r.steps = steps;
	r.count = ARRAY_LEN(steps);
	co_start(&first.co, &r.host, seq_render_step, NULL, NULL);
	PLAY(&second.co, seq_render_step, steps, true, "done");
	assert_true(first.co.result_ok);
	assert_false(r.pg.rendering);
}

/* ---- a server that an earlier worker started ---- */

#define OURS "# Do not edit this file manually!\n# It will be overwritten by Patroni!\n"
#define HBA  OURS "local all all trust\n"

static json_t *by_command(const char *recovery_conf)
{
	json_t *copy = json_pack("{s:s,s:b}", "command", "/copy", "keep_existing_recovery_conf", 1);
	if (recovery_conf != NULL)
		json_object_set_new(copy, "recovery_conf", json_loads(recovery_conf, 0, NULL));
	return json_pack("{s:s,s:o}", "method", "copy", "copy", copy);
}

/* A copy that replays its archive must not lose the settings for that when its worker is replaced:
 * recovery would end at once, and a cluster be published that lacks its last transactions. */
static void test_found_bootstrap(void **state)
{
	(void)state;
	static const struct {
		const char *method; /* what it has beside its command */
		enum pg_mark mark;
		bool standby, published, custom;
		const char *holds, *lacks;
	} rows[] = {
		{ "{\"restore_command\": \"theirs\"}", PG_MARK_ROLES, false, false, true,
			"restore_command = 'theirs'", "'ours'" },
		{ NULL, PG_MARK_ROLES, false, false, true, NULL, "restore_command" },
		/* What is left of it counts no more. */
		{ NULL, PG_MARK_ROLES, false, true, false, "restore_command = 'ours'", NULL },
		{ NULL, PG_MARK_NONE, false, false, false, "restore_command = 'ours'", NULL },
		/* Started as a standby since. */
		{ "{\"restore_command\": \"theirs\"}", PG_MARK_ROLES, true, false, false,
			"restore_command = 'ours'", "'theirs'" },
	};
	static struct settings set;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		struct pg_files found = { .valid = true,
			.mark = rows[i].mark,
			.standby_signal = rows[i].standby,
			.major = 15 };
		const struct step steps[] = {
			{ .op = FILES_PROBE,
				.tail = (const char *)&found,
				.tail_len = sizeof(found) },
			{ .op = FILES_WRITE_ATOMIC },
			{ .job = "settings", .out = "150018\n" },
			{ .op = FILES_REMOVE },
			{ .op = FILES_READ, .tail = OURS, .tail_len = sizeof(OURS) - 1 },
			{ .op = FILES_WRITE_ATOMIC,
				.words = "/data/postgresql.conf",
				.holds = rows[i].holds,
				.lacks = rows[i].lacks },
			{ .op = FILES_READ, .tail = HBA, .tail_len = sizeof(HBA) - 1 },
			{ .op = FILES_WRITE_ATOMIC, .words = "/data/pg_hba.conf" },
			{ .op = FILES_AUTO_CONF_CLEAN },
		};
		json_auto_t *pg =
			json_pack("{s:s,s:[s],s:{s:s}}", "listen", "127.0.0.1:5432", "pg_hba",
				"local all all trust", "recovery_conf", "restore_command", "ours");
		json_auto_t *bootstrap = by_command(rows[i].method);
		static struct seq_render s;
		r.pg.pg = pg;
		r.pg.bootstrap = bootstrap;
		r.pg.set = &set;
		r.host.pg.state = PG_PROC_RUNNING;
		bootstrap_published(&r.pg, rows[i].published);
		s = (struct seq_render){ .p = &r.pg, .role = PG_ROLE_REPLICA };
		/* postgresql.auto.conf is part of what is kept. */
		bool keeps = rows[i].custom && rows[i].method == NULL;
		play(&s.co, seq_render_step, steps, ARRAY_LEN(steps) - keeps, true, "done");
		assert_int_equal(r.pg.custom_bootstrap, rows[i].custom);
		assert_int_equal(r.pg.bootstrapping, rows[i].custom);
		/* The store names it: published by another worker's last words. */
		bootstrap_published(&r.pg, true);
		assert_false(r.pg.bootstrapping || r.pg.custom_bootstrap);
		assert_true(tear_down(state) == 0 && set_up(state) == 0);
	}
}

/* A file that needs several requests. Another one may be written between them: then anew. */
static void test_put(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_WRITE_ATOMIC, .words = "/big", .holds = "<begin>", .lacks = "<end>" },
		{ .op = FILES_WRITE_ATOMIC, .lacks = "<begin>", .sys_errno = EINVAL },
		{ .op = FILES_WRITE_ATOMIC, .holds = "<begin>" },
		{ .op = FILES_WRITE_ATOMIC, .lacks = "<begin>" },
		{ .op = FILES_WRITE_ATOMIC, .words = "/big", .holds = "<end>", .value = 1 },
	};
	AUTO(buf) text = BUF_INIT(200000);
	buf_adds(&text, "<begin>");
	while (text.len < 150000)
		buf_adds(&text, "host all all 10.0.0.0/8 md5\n");
	buf_adds(&text, "<end>");
	static struct seq_put s;
	s = (struct seq_put){ .text = &text, .path = "/big" };
	PLAY(&s.co, seq_put_step, steps, true, "done");
	assert_true(s.changed);
}

/* Another agent with the same password file replaces it. */
static unsigned warnings, without_helper;

static void count_warnings(const struct log_record *line)
{
	warnings += line->level >= LOG_WARNING;
}

static void on_no_helper(struct host *h, const struct host_reply *reply, void *arg)
{
	(void)h;
	(void)arg;
	without_helper += reply->code == ANSWER_FAILED && reply->no_helper;
}

/* pgregent-files begins anew at a start: what was under way and what comes meanwhile fails, and
 * that is no fault. */
static void test_between_two_helpers(void **state)
{
	(void)state;
	static const struct pg_sql facts = { .valid = true, .in_recovery = true };
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(100);
	buf_adds(&text, "h:1:*:u:p\n");
	passfile_written(&r.pg, &text);
	log_set_sink(count_warnings);
	loop_fd_remove(&r.loop, r.files);
	for (unsigned i = 0; i < 2; i++) {
		r.pg.pass_kept_ms = 0;
		passfile_keep(&r.pg, &facts);
		host_files(&r.host, FILES_PROBE, 0, 0, 0, 0, NULL, 0, 0, on_no_helper, NULL);
		if (i == 0)
			host_set_files(&r.host, -1);
	}
	for (int k = 0; k < 500 && without_helper < 2; k++)
		assert_int_equal(loop_turn(&r.loop, 10, &err), ERR_OK);
	log_set_sink(NULL);
	assert_int_equal(without_helper, 2);
	assert_int_equal(warnings, 0);
}

static void test_passfile_kept(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_WRITE_ATOMIC,
			.words = "/pgpass",
			.holds = "h:1:*:u:p\n",
			.value = 1 },
	};
	static const struct {
		struct pg_sql facts;
		enum pg_state state;
		enum pg_role role;
		bool kept;
	} rows[] = {
		{ { .valid = true, .in_recovery = true, .receiver_streaming = true },
			PG_STATE_RUNNING, PG_ROLE_REPLICA, false },
		{ { .valid = true, .in_recovery = true }, PG_STATE_RUNNING, PG_ROLE_REPLICA, true },
		/* Not consistent yet: it answers nobody. */
		{ { .valid = false }, PG_STATE_STARTING, PG_ROLE_REPLICA, true },
		{ { .valid = false }, PG_STATE_STARTING, PG_ROLE_STANDBY_LEADER, true },
		{ { .valid = false }, PG_STATE_STARTING, PG_ROLE_PRIMARY, false },
		{ { .valid = false }, PG_STATE_STOPPED, PG_ROLE_REPLICA, false },
	};
	struct err err = ERR_INIT;
	AUTO(buf) text = BUF_INIT(100);
	r.steps = steps;
	passfile_keep(&r.pg, &rows[1].facts); /* nothing was written yet */
	buf_adds(&text, "h:1:*:u:p\n");
	passfile_written(&r.pg, &text);
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		r.pg.state = rows[i].state;
		r.pg.role = rows[i].role;
		r.pg.pass_kept_ms = 0;
		r.at = 0;
		r.count = rows[i].kept;
		passfile_keep(&r.pg, &rows[i].facts);
		passfile_keep(&r.pg, &rows[i].facts); /* not that often */
		for (int k = 0; k < 500 && r.at < r.count; k++)
			assert_int_equal(loop_turn(&r.loop, 10, &err), ERR_OK);
		assert_int_equal(loop_turn(&r.loop, 10, &err), ERR_OK);
		assert_int_equal(r.at, r.count);
	}
}

/* ---- promotion ---- */

static int64_t no_lease(void *arg)
{
	(void)arg;
	return 1;
}

static void claimed(struct co *co, uint32_t ticket, int64_t tli, void *arg)
{
	(void)arg;
	assert_int_equal(tli, 6);
	co_wake(co, ticket, true, "");
}

/* The supervisor says no: the files of numbers that were to be passed over go again. */
static void test_promotion_refused(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_TIMELINES_HOLD, .value = 1 },
		{ .op = FILES_TIMELINES_DROP, .value = 1 },
	};
	static struct probe probe = { .facts = { .valid = true, .timeline = 4 } };
	static struct seq_promote s;
	r.pg.probe = &probe;
	s = (struct seq_promote){
		.p = &r.pg, .lease_until = no_lease, .claim = claimed, .taken_tli = 5
	};
	PLAY(&s.co, seq_promote_step, steps, false, "promotion refused: no lease");
	assert_false(r.pg.promote_committed);
}

static void promote_at_the_signal(struct loop *l, void *arg)
{
	r.pg.probe->facts.in_recovery = r.promote_signals == 0;
	if (r.promote_signals == 0)
		loop_timer_set(l, arg, clock_boot_ms() + 10, promote_at_the_signal, arg);
}

static void play_promote_file_timeout(bool ok, const char *text)
{
	static const struct step steps[] = {
		{ .op = FILES_TIMELINES_HOLD },
		{ .op = FILES_CREATE_EMPTY, .words = "promote", .sys_errno = ETIMEDOUT },
	};
	static struct probe probe;
	static struct seq_promote s;
	probe = (struct probe){ .facts = { .valid = true, .in_recovery = true, .timeline = 5 } };
	r.pg.probe = &probe;
	r.host.pg.state = PG_PROC_RUNNING;
	r.may_promote = true;
	s = (struct seq_promote){
		.p = &r.pg, .lease_until = no_lease, .claim = claimed, .wait_ms = 10000
	};
	PLAY(&s.co, seq_promote_step, steps, ok, text);
	assert_int_equal(r.promote_signals, 1);
}

static void test_promotion_with_a_late_file(void **state)
{
	(void)state;
	struct loop_timer timer = { 0 };
	loop_timer_set(&r.loop, &timer, clock_boot_ms() + 10, promote_at_the_signal, &timer);
	play_promote_file_timeout(true, "promoted");
	assert_int_equal(r.pg.role, PG_ROLE_PRIMARY);
	assert_int_equal(r.stops, 0);
}

/* The file may still appear, at any time. */
static void test_promotion_without_the_file(void **state)
{
	(void)state;
	play_promote_file_timeout(false, "could not create the promote file");
	assert_int_not_equal(r.pg.role, PG_ROLE_PROMOTED);
	assert_int_equal(r.stops, 1);
}

/* A reload that comes late: nothing is claimed or promoted before the setting is in force. */
static void on_names_loaded(struct loop *l, void *arg)
{
	(void)l;
	struct probe *probe = arg;
	probe->facts.asked_at_ms = clock_boot_ms();
	assert_true(str_copy(probe->facts.synchronous_standby_names,
		sizeof(probe->facts.synchronous_standby_names), "ANY 1 (b,c)"));
}

static void claimed_with_names(struct co *co, uint32_t ticket, int64_t tli, void *arg)
{
	assert_string_equal(r.pg.probe->facts.synchronous_standby_names, "ANY 1 (b,c)");
	claimed(co, ticket, tli, arg);
}

static void test_promotion_waits_for_names(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_TIMELINES_HOLD, .value = 1 },
		{ .op = FILES_TIMELINES_DROP, .value = 1 },
	};
	static struct probe probe = { .facts = { .valid = true, .timeline = 4 } };
	static struct seq_promote s;
	struct loop_timer loaded = { 0 };
	r.pg.probe = &probe;
	r.host.pg.state = PG_PROC_RUNNING;
	assert_true(pgctx_set_ssn(&r.pg, true, "ANY 1 (b,c)"));
	loop_timer_set(&r.loop, &loaded, clock_boot_ms() + 60, on_names_loaded, &probe);
	s = (struct seq_promote){
		.p = &r.pg, .lease_until = no_lease, .claim = claimed_with_names, .taken_tli = 5
	};
	PLAY(&s.co, seq_promote_step, steps, false, "promotion refused: no lease");
}

/* ... and it ends in time when that never comes. */
static void test_promotion_without_names(void **state)
{
	(void)state;
	static struct probe probe = { .facts = { .valid = true, .timeline = 4 } };
	static struct seq_promote s;
	r.pg.probe = &probe;
	r.host.pg.state = PG_PROC_RUNNING;
	assert_true(pgctx_set_ssn(&r.pg, true, "b"));
	s = (struct seq_promote){ .p = &r.pg, .lease_until = no_lease, .claim = claimed };
	play(&s.co, seq_promote_step, NULL, 0, false, "is not in effect yet");
	assert_true(s.unable);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_places),
		T(test_places_taken),
		T(test_places_unknown),
		T(test_wal_directory),
		T(test_copy_method),
		T(test_a_member_that_stays_in_sync_copies_the_leader),
		T(test_two_renders),
		T(test_found_bootstrap),
		T(test_put),
		T(test_passfile_kept),
		T(test_between_two_helpers),
		T(test_promotion_refused),
		T(test_promotion_with_a_late_file),
		T(test_promotion_without_the_file),
		T(test_promotion_waits_for_names),
		T(test_promotion_without_names),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

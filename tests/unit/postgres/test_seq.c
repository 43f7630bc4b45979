/* Sequences of worker/postgres (seq_rig.h): archive, sockets, pg_rewind, crash recovery,
 * pg_controldata. */
#include "tests/unit/lib/seq_rig.h"
#include "worker/postgres/client/state_query.h"

/* Between the end of a sequence and the call of its done the loop still has its timer: whoever
 * cleared it then to start it anew left a timer without a function behind. */
static void ends_at_once(struct co *co)
{
	co_finish(co, true, "done");
}

static void test_busy_until_told(void **state)
{
	(void)state;
	struct err err = ERR_INIT;
	static struct co co;
	assert_false(co_busy(&co));
	co_start(&co, &r.host, ends_at_once, on_end, NULL);
	assert_false(co.active);
	assert_true(co_busy(&co));
	assert_false(r.ended);
	assert_int_equal(loop_turn(&r.loop, 100, &err), ERR_OK);
	assert_true(r.ended);
	assert_false(co_busy(&co));
}

/* ---- archive ---- */

#define S1 "000000010000000000000001"
#define S2 "000000010000000000000002"
static const struct files_stat there = { .mode = 0100600 }, absent = { .sys_errno = 2 };
#define STAT(s, name)                                                                              \
	{                                                                                          \
		.op = FILES_STAT, .words = "pg_wal/" name, .tail = (const char *)&(s),             \
		.tail_len = sizeof(s)                                                              \
	}

static void test_archive(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_ARCHIVE_LIST, .tail = S1 "\0" S2, .tail_len = 50, .value = 2 },
		{ .job = "postgres -C",
			.words = "/bin/postgres|-D|/data|-C|archive_mode|--config-"
				 "file=/data/postgresql.conf",
			.out = "on\n" },
		{ .job = "postgres -C",
			.words = "|archive_command|",
			.out = "cp %p /a/%f && echo 100%%\n" },
		STAT(there, S1),
		{ .job = "archive_command",
			.words = "/bin/sh|-c|cp pg_wal/" S1 " /a/" S1 " && echo 100%" },
		{ .op = FILES_ARCHIVE_DONE, .words = S1 },
		STAT(absent, S2),
	};
	struct seq_archive s = { .p = &r.pg, .last_timeline = 1, .why = "has ended" };
	PLAY(&s.co, seq_archive_step, steps, true, "1 segments archived");
}

/* A refusal costs nobody else anything, and the node nothing. */
static void test_archive_refused(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_ARCHIVE_LIST, .tail = S1 "\0" S2, .tail_len = 50, .value = 2 },
		{ .job = "postgres -C", .out = "always\n" },
		{ .job = "postgres -C", .out = "false\n" },
		STAT(there, S1),
		{ .job = "archive_command", .status = 1 },
		STAT(there, S2),
		{ .job = "archive_command" },
		{ .op = FILES_ARCHIVE_DONE, .words = S2 },
	};
	struct seq_archive s = { .p = &r.pg, .last_timeline = 1, .why = "has ended" };
	PLAY(&s.co, seq_archive_step, steps, true, "1 segments archived");
	assert_int_equal(s.failed, 1);
}

static void test_archive_off(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_ARCHIVE_LIST, .tail = S1, .tail_len = 25, .value = 1 },
		{ .job = "postgres -C", .out = "off\n" },
	};
	struct seq_archive s = { .p = &r.pg, .last_timeline = 1, .why = "has ended" };
	PLAY(&s.co, seq_archive_step, steps, true, "archive_mode is off");
}

/* Timeline 2 is the leader's present one, or one that no leader wrote. */
static void test_archive_withholds(void **state)
{
	(void)state;
	static const char names[] = S1 "\0" S2 ".partial\0"
				       "000000020000000000000002";
	static const struct step steps[] = {
		{ .op = FILES_ARCHIVE_LIST, .tail = names, .tail_len = sizeof(names), .value = 3 },
		{ .job = "postgres -C", .out = "on\n" },
		{ .job = "postgres -C", .out = "true\n" },
		STAT(there, S1),
		{ .job = "archive_command" },
		{ .op = FILES_ARCHIVE_DONE, .words = S1 },
	};
	struct seq_archive s = { .p = &r.pg, .last_timeline = 1, .why = "has ended" };
	PLAY(&s.co, seq_archive_step, steps, true, "1 segments archived");
	assert_int_equal(s.withheld, 2);
	assert_false(s.all_done);
}

/* A segment that could not be looked at is not a missing one. */
static void test_archive_unknown(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .op = FILES_ARCHIVE_LIST, .tail = S1, .tail_len = 25, .value = 1 },
		{ .job = "postgres -C", .status = 1 },
		{ .job = "postgres -C", .out = "on\n" },
		{ .job = "postgres -C", .out = "true\n" },
		{ .op = FILES_STAT, .sys_errno = 5 },
	};
	struct seq_archive s = { .p = &r.pg, .last_timeline = 1, .why = "has ended" };
	PLAY(&s.co, seq_archive_step, steps, false, S1);
}

/* Then no program is started to ask for a command. */
static void test_nothing_to_archive(void **state)
{
	(void)state;
	static const struct step steps[] = { { .op = FILES_ARCHIVE_LIST } };
	struct seq_archive s = { .p = &r.pg, .last_timeline = 1, .why = "has ended" };
	PLAY(&s.co, seq_archive_step, steps, true, "0 segments archived");
}

/* ---- sockets ---- */

static void test_sockets(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "postgres -C",
			.words = "|unix_socket_directories|",
			.out = "/run/a, \"/b\"\n" },
		{ .op = FILES_CLEAR_SOCKET_LOCKS, .words = "/run/a" },
	};
	struct seq_sockets s = { .p = &r.pg };
	assert_true(str_copy(r.pg.local_port, sizeof(r.pg.local_port), "5432"));
	PLAY(&s.co, seq_sockets_step, steps, true, "looked at");
}

/* Nobody is asked in vain, and nothing that goes wrong is a reason not to start. */
static void test_sockets_none(void **state)
{
	(void)state;
	static const struct step steps[] = { { .job = "postgres -C", .out = "\n" } };
	struct seq_sockets s = { .p = &r.pg };
	assert_true(str_copy(r.pg.local_port, sizeof(r.pg.local_port), "5432"));
	PLAY(&s.co, seq_sockets_step, steps, true, "looked at");
}

static void test_sockets_unknown(void **state)
{
	(void)state;
	static const struct step steps[] = { { .job = "postgres -C", .status = 1 } };
	struct seq_sockets s = { .p = &r.pg };
	PLAY(&s.co, seq_sockets_step, steps, true, "looked at");
}

static void test_sockets_refused(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "postgres -C", .out = "/tmp\n" },
		{ .op = FILES_CLEAR_SOCKET_LOCKS, .words = "/tmp", .sys_errno = 13 },
	};
	struct seq_sockets s = { .p = &r.pg };
	assert_true(str_copy(r.pg.local_port, sizeof(r.pg.local_port), "5432"));
	PLAY(&s.co, seq_sockets_step, steps, true, "looked at");
}

/* ---- pg_rewind ---- */

#define MISSING(name)                                                                              \
	"pg_rewind: rewinding from last common checkpoint at 0/2000028 on timeline 1\n"            \
	"pg_rewind: error: could not open file \"/data/pg_wal/" name                               \
	"\": No such file or directory\n"

static void test_rewind_fetches(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "postgres -C", .words = "|restore_command|", .out = "cp /a/%f %p\n" },
		{ .job = "pg_rewind",
			.words = "/bin/pg_rewind|-D|/data|--source-server|",
			.status = 1,
			.out = MISSING(S2) },
		{ .job = "restore_command", .words = "/bin/sh|-c|cp /a/" S2 " pg_wal/" S2 },
		{ .job = "pg_rewind", .status = 1, .out = MISSING(S1) },
		{ .job = "restore_command", .words = "/a/" S1 },
		{ .job = "pg_rewind" },
	};
	struct seq_rewind_run s = { .p = &r.pg, .leader = { .host = "h", .port = "1" } };
	r.pg.major = 12;
	PLAY(&s.co, seq_rewind_run_step, steps, true, "done");
}

static void test_rewind_fetch_in_vain(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "postgres -C", .out = "true\n" },
		{ .job = "pg_rewind", .status = 1, .out = MISSING(S2) },
		{ .job = "restore_command" },
		{ .job = "pg_rewind", .status = 1, .out = MISSING(S2) },
	};
	struct seq_rewind_run s = { .p = &r.pg, .leader = { .host = "h", .port = "1" } };
	r.pg.major = 12;
	PLAY(&s.co, seq_rewind_run_step, steps, false, "pg_rewind failed");
	assert_true(s.touched);
}

static void test_rewind_fetch_fails(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "postgres -C", .out = "false\n" },
		{ .job = "pg_rewind", .status = 1, .out = MISSING(S2) },
		{ .job = "restore_command", .status = 1 },
	};
	struct seq_rewind_run s = { .p = &r.pg, .leader = { .host = "h", .port = "1" } };
	r.pg.major = 12;
	PLAY(&s.co, seq_rewind_run_step, steps, false, S2);
}

static void test_rewind_restores_itself(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "postgres -C", .out = "cp /a/%f %p\n" },
		{ .job = "pg_rewind",
			.words = "/bin/pg_rewind|--restore-target-wal|--config-file=/etc/"
				 "postgresql.conf|-D|/data|",
			.status = 1,
			.out = MISSING(S2) },
	};
	struct seq_rewind_run s = { .p = &r.pg, .leader = { .host = "h", .port = "1" } };
	assert_true(str_copy(r.pg.config_dir, sizeof(r.pg.config_dir), "/etc"));
	PLAY(&s.co, seq_rewind_run_step, steps, false, "pg_rewind failed");
}

/* Only an archive that says "no such file" makes the failure one of this data directory. */
static void test_rewind_verdicts(void **state)
{
	(void)state;
	static const struct {
		int status;
		bool verdict;
	} rows[] = { { 1, true }, { 74, true }, { 49, false }, { 127, false }, { 255, false } };
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		const struct step steps[] = {
			{ .job = "postgres -C", .out = "fetch %f %p\n" },
			{ .job = "pg_rewind",
				.status = 1,
				.out = "pg_rewind: error: could not restore file \"" S2
				       "\" from archive\n" },
			{ .job = "restore_command", .words = S2, .status = rows[i].status },
		};
		struct seq_rewind_run s = { .p = &r.pg, .leader = { .host = "h", .port = "1" } };
		r.at = r.ended = 0;
		PLAY(&s.co, seq_rewind_run_step, steps, false, S2);
		assert_int_equal(s.ran, rows[i].verdict);
	}
}

static void test_rewind_needs_its_setting(void **state)
{
	(void)state;
	static const struct step steps[] = { { .job = "postgres -C", .status = 137 } };
	struct seq_rewind_run s = { .p = &r.pg, .leader = { .host = "h", .port = "1" } };
	PLAY(&s.co, seq_rewind_run_step, steps, false, "restore_command");
	assert_false(s.ran);
}

/* 13 and 14 look into the data directory alone. */
static void test_rewind_14_outside(void **state)
{
	(void)state;
	static const struct step steps[] = {
		{ .job = "postgres -C", .out = "cp /a/%f %p\n" },
		{ .job = "pg_rewind",
			.words = "/bin/pg_rewind|-D|/data|",
			.status = 1,
			.out = MISSING(S2) },
		{ .job = "restore_command" },
		{ .job = "pg_rewind" },
	};
	struct seq_rewind_run s = { .p = &r.pg, .leader = { .host = "h", .port = "1" } };
	r.pg.major = 14;
	assert_true(str_copy(r.pg.config_dir, sizeof(r.pg.config_dir), "/etc"));
	PLAY(&s.co, seq_rewind_run_step, steps, true, "done");
}

/* ---- crash recovery ---- */

#define PROBE(files)                                                                               \
	{                                                                                          \
		.op = FILES_PROBE, .tail = (const char *)&(files), .tail_len = sizeof(files)       \
	}
static const struct pg_files crashed = {
	.control = { .valid = true, .state = PG_DB_IN_PRODUCTION, .checkpoint_tli = 2 }
};

static void test_crash(void **state)
{
	(void)state;
	static const char opts[] = "/usr/bin/postgres \"-D\" \"/data\" \"--max_connections=60\"\n";
	static const struct step steps[] = {
		{ .op = FILES_ARCHIVE_LIST },
		PROBE(crashed),
		{ .op = FILES_WAL_SCAN, .sys_errno = 5 },
		{ .op = FILES_CLEAR_DIR, .words = "pg_wal/archive_status" },
		{ .op = FILES_REMOVE, .words = "recovery.conf" },
		{ .op = FILES_REMOVE, .words = "recovery.signal" },
		{ .op = FILES_REMOVE, .words = "standby.signal" },
		{ .op = FILES_READ,
			.words = "postmaster.opts",
			.tail = opts,
			.tail_len = sizeof(opts) - 1 },
		{ .job = "crash recovery",
			.words = "/bin/postgres|--single|-D|/data|--config-file=/data/"
				 "postgresql.conf|-c|archive_mode=on|-c|max_connections=60|"
				 "-c|listen_addresses=|-c|synchronous_standby_names=|"
				 "-c|max_logical_replication_workers=0|-c|autovacuum=off|-c|"
				 "archive_command=|"
				 "-c|archive_library=|"
				 "-c|archive_cleanup_command=|-c|recovery_end_command=|-c|primary_"
				 "conninfo=|template1" },
	};
	struct seq_crash s = { .p = &r.pg };
	PLAY(&s.co, seq_crash_step, steps, true, "done");
}

/* Single-user mode would write on the timeline of another server. */
static void test_crash_needs_a_crashed_primary(void **state)
{
	(void)state;
	static const struct pg_files others[] = {
		{ .control = { .valid = true, .state = PG_DB_IN_ARCHIVE_RECOVERY } },
		{ .control = { .valid = true, .state = PG_DB_SHUTDOWNED } },
		{ .control = { .fault = PG_CONTROL_UNREADABLE } },
		{ .backup_label = true,
			.major = 15,
			.control = { .valid = true, .state = PG_DB_IN_PRODUCTION } },
	};
	for (unsigned i = 0; i < ARRAY_LEN(others); i++) {
		const struct step steps[] = { { .op = FILES_ARCHIVE_LIST }, PROBE(others[i]) };
		struct seq_crash s = { .p = &r.pg };
		r.at = r.ended = 0;
		PLAY(&s.co, seq_crash_step, steps, false, "\"crashed\" is missing");
	}
}

/* A list that could not be read is not an empty one. */
static void test_crash_keeps_what_waits(void **state)
{
	(void)state;
	static const char marks[] = "f" S1 ".done\0f" S2 ".ready";
	static const struct step steps[] = {
		{ .op = FILES_ARCHIVE_LIST, .sys_errno = 5 },
		PROBE(crashed),
		{ .op = FILES_WAL_SCAN, .sys_errno = 5 },
		{ .op = FILES_LIST,
			.words = "pg_wal/archive_status",
			.tail = marks,
			.tail_len = sizeof(marks) },
		{ .op = FILES_REMOVE, .words = "pg_wal/archive_status/" S1 ".done" },
		{ .op = FILES_REMOVE, .words = "recovery.conf" },
		{ .op = FILES_REMOVE, .words = "recovery.signal" },
		{ .op = FILES_REMOVE, .words = "standby.signal" },
		{ .op = FILES_READ, .words = "postmaster.opts", .tail = "", .tail_len = 0 },
		{ .job = "crash recovery" },
	};
	struct seq_crash s = { .p = &r.pg };
	PLAY(&s.co, seq_crash_step, steps, true, "done");
}

/* ---- the local position ---- */

/* The replay LSN is new, and the timeline is that of pg_control. */
static void test_unconfirmed_timeline(void **state)
{
	(void)state;
	static const struct {
		uint32_t last_in_pg_wal;
		int sys_errno;
		bool known;
	} rows[] = { { 1, 0, true }, { 2, 0, false }, { 0, 0, false }, { 1, 5, false } };
	static const struct pg_files standby = { .control = { .valid = true } };
	static struct probe probe = { .facts = { .valid = true,
					      .in_recovery = true,
					      .timeline = 1,
					      .replay_lsn = 0x7000108,
					      .timeline_unconfirmed = true } };
	r.pg.probe = &probe;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		const struct files_wal_last last = { .timeline = rows[i].last_in_pg_wal };
		const struct step steps[] = { PROBE(standby),
			{ .op = FILES_WAL_LAST,
				.tail = (const char *)&last,
				.tail_len = sizeof(last),
				.sys_errno = rows[i].sys_errno } };
		struct seq_local_position s = { .p = &r.pg };
		r.at = r.ended = 0;
		PLAY(&s.co, seq_local_position_step, steps, rows[i].known, "");
	}
}

/* ---- pg_controldata ---- */

static const char control_text[] = "pg_control version number:            1201\n"
				   "Catalog version number:               201909212\n"
				   "Database system identifier:           6921381712341234567\n"
				   "Database cluster state:               in archive recovery\n"
				   "Latest checkpoint location:           0/3000028\n"
				   "Latest checkpoint's REDO location:    0/3000000\n"
				   "Latest checkpoint's TimeLineID:       3\n"
				   "Minimum recovery ending location:     0/4000000\n"
				   "Min recovery ending loc's timeline:   4\n"
				   "wal_log_hints setting:                on\n"
				   "max_connections setting:              100\n"
				   "max_worker_processes setting:         8\n"
				   "max_wal_senders setting:              10\n"
				   "max_prepared_xacts setting:           0\n"
				   "max_locks_per_xact setting:           64\n"
				   "Bytes per WAL segment:                16777216\n"
				   "Data page checksum version:           1\n";

static struct seq_control control_of(uint32_t version, uint64_t system)
{
	return (struct seq_control){ .p = &r.pg,
		.files.control = { .fault = PG_CONTROL_VERSION_UNKNOWN,
			.control_version = version,
			.system_id = system,
			.read_at_ms = 7 } };
}

static void test_control(void **state)
{
	(void)state;
	static const struct step steps[] = { { .job = "pg_controldata",
		.words = "/bin/pg_controldata|/data|",
		.out = control_text } };
	struct seq_control s = control_of(1201, 6921381712341234567);
	PLAY(&s.co, seq_control_step, steps, true, "read");
	const struct pg_control *c = &s.files.control;
	assert_true(c->valid && c->fault == PG_CONTROL_GOOD && c->wal_log_hints);
	assert_int_equal(c->state, PG_DB_IN_ARCHIVE_RECOVERY);
	assert_int_equal(c->min_recovery_lsn, 0x4000000);
	assert_int_equal(c->min_recovery_tli, 4);
	assert_int_equal(c->max_connections, 100);
	assert_int_equal(c->read_at_ms, 7);
}

/* What is not vouched for is not known. */
static void test_control_refused(void **state)
{
	(void)state;
	static const struct {
		struct step step;
		uint32_t version;
		uint64_t system;
		const char *text;
	} rows[] = {
		{ { .out = control_text }, 1100, 6921381712341234567, "version" },
		{ { .out = control_text }, 1201, 1, "system" },
		{ { .out = control_text,
			  .errors = "pg_controldata: warning: calculated CRC checksum does not "
				    "match" },
			1201, 6921381712341234567, "unreliable" },
		{ { .out = "WARNING: Calculated CRC checksum does not match value stored in "
			   "file.\n" },
			1201, 6921381712341234567, "unreliable" },
		{ { .out = "pg_control version number: 1201\n" }, 1201, 6921381712341234567,
			"no usable line" },
		{ { .status = 1, .errors = "no such file" }, 1201, 6921381712341234567, "no such" },
	};
	for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
		struct step step = rows[i].step;
		step.job = "pg_controldata";
		struct seq_control s = control_of(rows[i].version, rows[i].system);
		r.at = 0;
		r.ended = false;
		play(&s.co, seq_control_step, &step, 1, false, rows[i].text);
		assert_false(s.files.control.valid);
		assert_int_not_equal(s.files.control.fault, PG_CONTROL_GOOD);
	}
}

static void oversized_step(struct co *co)
{
	CO_BEGIN(co);
	{
		AUTO(host_cmd) cmd = HOST_CMD_INIT;
		for (unsigned i = 1; i < LIMIT_ARGS; i++)
			host_cmd_arg(&cmd, "a");
		host_cmd_env(&cmd, "LC_ALL", "C");
		co_job(co, "long", &cmd, 0, 0, 0);
	}
	CO_WAIT(co);
	CO_RETURN(co, co->ok, "%s", co->note);
	CO_END(co);
}

/* The arguments alone would fit. No request may reach the supervisor. */
static void test_oversized_command(void **state)
{
	static struct co co;
	(void)state;
	play(&co, oversized_step, NULL, 0, false, "1024 strings");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_busy_until_told),
		T(test_archive),
		T(test_archive_refused),
		T(test_archive_off),
		T(test_nothing_to_archive),
		T(test_sockets),
		T(test_sockets_none),
		T(test_sockets_unknown),
		T(test_sockets_refused),
		T(test_rewind_fetches),
		T(test_rewind_fetch_in_vain),
		T(test_rewind_fetch_fails),
		T(test_rewind_restores_itself),
		T(test_rewind_14_outside),
		T(test_crash),
		T(test_crash_needs_a_crashed_primary),
		T(test_crash_keeps_what_waits),
		T(test_unconfirmed_timeline),
		T(test_archive_withholds),
		T(test_archive_unknown),
		T(test_rewind_verdicts),
		T(test_rewind_needs_its_setting),
		T(test_oversized_command),
		T(test_control),
		T(test_control_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

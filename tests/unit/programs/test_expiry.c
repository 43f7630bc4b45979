/* Which backups the retention removes. The test plays pgBackRest and the verification's record. */
#include "common/core/clock.h"
#include "tests/unit/lib/backup_rig.h"

#define repo_need	    fake_repo_need
#define repo_run	    fake_repo_run
#define lineage_need_own    fake_lineage
#define soundness_has_files fake_has_files
#define foreign_find	    fake_foreign
#define record_read	    fake_record
#define gate_need_leader    fake_gate
static void repo_need(const struct job *j, struct repo *out);
static void repo_run(const struct repo *r, int64_t seconds, const char *const *args);
static void lineage_need_own(const struct repo *r, struct lineage *out);
static bool soundness_has_files(const struct repo *r, const struct backup *b);
static struct foreign foreign_find(const struct repo *r, const struct lineage *l);
#include "worker/programs/backup/expire.c"

#define DAY_S 86400

/* The backups are named A, B, ..., oldest first, and the last one has just been taken. Each is its
 * age in days, and then letters: d = differential, x = damaged, m = files are missing, t = on a
 * timeline that the cluster has left, o = of the version before an upgrade. */
static const struct row {
	const char *name, *backups;
	int count, span_days;
	const char *wanted; /* "-B": that set is removed; "keep 2": all before the last two are */
	int restored_days;  /* the age of a restore that can still be undone */
	bool upgrading, verification_failed, false_wal, not_leader, not_listed;
} rows[] = {
	{ "by count", "30 20 10 0", 2, 0, .wanted = "keep 2" },
	{ "a span needs a backup before it", "30 20 10 0", 0, 14, .wanted = "keep 3" },
	{ "the count also applies with a span", "40 30 20 0", 3, 1, .wanted = "keep 3" },
	{ "a differential backup does not count", "30 20 10d 0d", 2, 0, .wanted = "keep 2" },
	{ "damaged backups do not replace sound ones", "40 30 20x 10x 0", 2, 0, .wanted = "-C keep 3 and all diffs" },
	{ "nor do incomplete ones", "30 20 10m 0", 2, 0, .wanted = "keep 3 and all diffs" },
	{ "nor those of another history", "30 20 10t 0", 2, 0, .wanted = "keep 3 and all diffs" },
	{ "what lies between is removed", "30 20x 10x 0x", 1, 0, .wanted = "-B -C keep 2 and all diffs" },
	{ "a repaired full backup stays", "30 20x 15d 0x", 1, 0, .wanted = "keep 3 and all diffs" },
	{ "an earlier version expires", "30o 20o 0", 1, 0, .wanted = "keep 1" },
	{ "but not while --back is possible", "30o 20o 0", 1, 0, .wanted = "keep 2 and all diffs", .upgrading = true },
	{ "nor the way back from a restore", "30 20 10 0", 1, 0, .wanted = "-C keep 2 and all diffs", .restored_days = 15 },
	{ "after a failed verification", "30 20 0", 1, 0, .wanted = "the last verification of a backup has failed", .verification_failed = true },
	{ "with false WAL", "30 20 0", 1, 0, .wanted = "the archive has a false WAL segment, S", .false_wal = true },
	{ "without the leader key", "30 20 0", 1, 0, .wanted = "failed: not the leader", .not_leader = true },
	{ "with an outdated list", "30 20 0", 1, 0, .wanted = "failed: pgbackrest info does not show the new backup Z", .not_listed = true },
	{ "without a retention", "30 20 0", 0, 0, .wanted = "failed: the request has no retention" },
}, *row;

static json_t *listed(void)
{
	json_t *list = json_array();
	char label[3] = "";
	for (const char *at = row->backups; *at != '\0'; at += *at == ' ') {
		char *end;
		json_int_t stop_s = clock_wall_us() / 1000000 - strtol(at, &end, 10) * DAY_S;
		struct path letters = path_of("%.*s", (int)strcspn(end, " "), end);
		bool full = strchr(letters.s, 'd') == NULL;
		char own = (char)('A' + json_array_size(list));
		label[0] = full ? own : label[0];
		label[1] = full ? '\0' : own;
		json_array_append_new(list,
			json_pack("{s:s,s:s,s:b,s:b,s:{s:I},s:{s:i},s:{s:s,s:s},s:{s:s}}", "label",
				label, "type", full ? "full" : "diff", "error",
				strchr(letters.s, 'x') != NULL, "missing",
				strchr(letters.s, 'm') != NULL, "timestamp", "stop", stop_s,
				"database", "id", strchr(letters.s, 'o') != NULL ? 1 : 2, "lsn",
				"start", "0/1000000", "stop", "0/1000100", "archive", "stop",
				strchr(letters.s, 't') != NULL ? "000000090000000000000001"
							       : "000000010000000000000001"));
		at = end + strlen(letters.s);
	}
	return list;
}

static void repo_need(const struct job *j, struct repo *out)
{
	*out = (struct repo){ .j = j, .db_ids = { 2 }, .db_count = 1 };
	out->info = json_pack("{s:o,s:[{s:i,s:s,s:s},{s:i,s:s,s:s}]}", "backup", listed(), "db",
		"id", 1, "version", "15", "system-id", "15", "id", 2, "version", "17", "system-id",
		"17");
}

static void repo_run(const struct repo *r, int64_t seconds, const char *const *args)
{
	(void)r, (void)seconds;
	if (str_eq(args[1], "--set"))
		SAY("-%s ", args[2]);
	else
		SAY("keep %s%s", strchr(args[1], '=') + 1, args[2] != NULL ? " and all diffs" : "");
}

static void lineage_need_own(const struct repo *r, struct lineage *out)
{
	(void)r;
	lineage_parse("", 1, out);
}

static bool soundness_has_files(const struct repo *r, const struct backup *b)
{
	(void)r;
	return !json_is_true(json_object_get(b->json, "missing"));
}

static struct foreign foreign_find(const struct repo *r, const struct lineage *l)
{
	(void)r, (void)l;
	return (struct foreign){ .segment = { row->false_wal ? 'S' : '\0' } };
}

json_t *record_read(const struct repo *r)
{
	(void)r;
	return json_pack("{s:i}", "failed_ms", row->verification_failed);
}

void gate_need_leader(const struct job *j, int64_t timeline)
{
	(void)j, (void)timeline;
	if (row->not_leader)
		fail("not the leader");
}

static void test_rows(void **state)
{
	(void)state;
	for (row = rows; row < rows + ARRAY_LEN(rows); row++) {
		json_auto_t *list = listed();
		const char *last =
			json_path_str(json_array_get(list, json_array_size(list) - 1), "label");
		json_int_t restored_s = row->restored_days != 0 ? clock_wall_us() / 1000000 -
									  row->restored_days * DAY_S
								: 0;
		json_auto_t *request = json_pack("{s:{s:s,s:i,s:i,s:I}}", "options", "after",
			row->not_listed ? "Z" : last, "count", row->count, "span",
			row->span_days * DAY_S, "restored_at", restored_s);
		job.request = request;
		job.u = (struct pg_upgrade){ .phase = row->upgrading ? PGU_UPGRADED : PGU_NONE,
			.old_system_id = "15" };
		run_killed_at(step_expire, 0);
		assert_string_equal(path_of("%s: %s", row->name, said).s,
			path_of("%s: %s", row->name, row->wanted).s);
	}
}

static void test_the_longest_history_file_is_read(void **state)
{
	static struct lineage l;
	AUTO(buf) text = BUF_INIT(LIMIT_HISTORY_TEXT);
	unsigned rows_written = 0;
	(void)state;
	while (text.len < LIMIT_HISTORY_TEXT - 64)
		buf_addf(&text, "%u\t0/3000000\tno recovery target specified\n", ++rows_written);
	lineage_parse(buf_str(&text), rows_written + 1, &l);
	assert_int_equal(l.count, rows_written);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_rows),
		cmocka_unit_test(test_the_longest_history_file_is_read) };
	return cmocka_run_group_tests(tests, rig_begin, rig_end);
}

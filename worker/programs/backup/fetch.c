/* restore_command of a member: pgbackrest archive-get with a time limit. A standby replays nothing
 * and cannot be promoted while this runs, so a repository that hangs must not hold it. Part of
 * pgregent-backup. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "common/core/child.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/model/history.h"
#include "worker/programs/backup/backup.h"

#define PAUSE_S	   60
#define LOOK_MS	   5
#define HEX_DIGITS "0123456789ABCDEF"

/* The worker makes the file for a promotion, and a fetch that was too slow makes it too. */
static bool is_paused(const char *file)
{
	struct stat st;
	int64_t now_s = clock_wall_us() / 1000000;
	return stat(file, &st) == 0 && now_s < st.st_mtime + PAUSE_S && now_s >= st.st_mtime - 1;
}

static unsigned newest_history(void)
{
	json_auto_t *names = files_list("pg_wal");
	unsigned newest = 0;
	for (size_t i = 0; i < json_array_size(names); i++) {
		const char *name = json_string_value(json_array_get(names, i));
		if (strspn(name, HEX_DIGITS) == 8 && str_eq(name + 8, ".history"))
			newest = MAX(newest, (unsigned)strtoul(name, NULL, 16));
	}
	return newest;
}

/* Whether a standby asks for the segment in which an earlier timeline of its history ended.
 * PostgreSQL does so while the archive lacks that segment of the next timeline. If a former primary
 * has archived its own copy, the standby would replay it past the switch point and diverge, while
 * it reports the new timeline. The primary streams the same WAL up to the switch point.
 * pg_rewind needs that copy, and names another destination. */
static bool is_last_segment_of_ended_timeline(const char *name, const char *to)
{
	unsigned timeline, high, low;
	if (strlen(name) != 24 || strspn(name, HEX_DIGITS) != 24 ||
		!str_eq(to, "pg_wal/RECOVERYXLOG") || !files_exist("standby.signal") ||
		sscanf(name, "%8X%8X%8X", &timeline, &high, &low) != 3)
		return false;
	unsigned newest = newest_history();
	AUTO(buf) text = BUF_INIT(LINEAGE_MAX * 256);
	if (newest <= timeline || !files_read(path_of("pg_wal/%08X.history", newest).s, &text))
		return false;
	uint32_t size = data_control(".").wal_segment_size;
	struct history_reader reader = { .text = buf_str(&text), .len = text.len };
	for (struct history_row row; size != 0 && history_next_row(&reader, &row);) {
		if (row.timeline == timeline)
			return row.lsn >> 32 == high && (uint32_t)row.lsn / size == low;
	}
	return false;
}

/* PostgreSQL takes the status 1 for a missing file, and goes on with pg_wal and streaming. */
void fetch_wal(const struct job *j, const char *name, const char *to)
{
	struct path pause = path_of("%s/fetch.paused", request_text(j, "runtime_dir"));
	int64_t limit_s = request_number(j, "fetch_timeout");
	struct wait w = wait_begin(limit_s * 1000, LOOK_MS);
	struct err err = ERR_INIT;
	if (is_paused(pause.s) || is_last_segment_of_ended_timeline(name, to))
		_exit(1);
	struct path program = repo_program(j);
	struct child c = { .death_signal = SIGKILL,
		.argv = (const char *[]){ program.s, "--config", request_text(j, "own.config"),
			"--stanza", request_text(j, "own.stanza"), "archive-get", name, to,
			NULL } };
	if (child_start(&c, &err) != ERR_OK)
		fail("%s", err.text);
	while (!child_wait(&c, 0)) {
		if (is_paused(pause.s))
			_exit(1);
		if (wait_more(&w))
			continue;
		files_write(pause.s, "");
		fail("could not fetch %s within backup.fetch_timeout of %lld s: not using the "
		     "archive for %d s",
			name, (long long)limit_s, PAUSE_S);
	}
	_exit(c.status == 0 ? 0 : 1);
}

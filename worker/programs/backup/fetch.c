/* restore_command of a member: pgbackrest archive-get with a time limit. A standby replays nothing
 * and cannot be promoted while this runs, so a repository that hangs must not hold it. Part of
 * pgregent-backup. */
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "worker/programs/backup/backup.h"

#define PAUSE_S 60
#define LOOK_MS 5

/* The worker makes the file for a promotion, and a fetch that was too slow makes it too. */
static bool is_paused(const char *file)
{
	struct stat st;
	int64_t now_s = clock_wall_us() / 1000000;
	return stat(file, &st) == 0 && now_s < st.st_mtime + PAUSE_S && now_s >= st.st_mtime - 1;
}

/* PostgreSQL takes the status 1 for a missing file, and goes on with pg_wal and streaming. */
void fetch_wal(const struct job *j, const char *name, const char *to)
{
	struct path pause = path_of("%s/fetch.paused", request_text(j, "runtime_dir"));
	int64_t limit_s = request_number(j, "fetch_timeout");
	int64_t until_ms = clock_boot_ms() + limit_s * 1000;
	int status = 0;
	if (is_paused(pause.s))
		_exit(1);
	struct path program = repo_program(j);
	pid_t child = fork(), ended = 0;
	if (child == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		execl(program.s, program.s, "--config", request_text(j, "own.config"), "--stanza",
			request_text(j, "own.stanza"), "archive-get", name, to, (char *)NULL);
		fail("could not execute %s: %m", program.s);
	}
	if (child < 0)
		fail("could not fork: %m");
	while ((ended = waitpid(child, &status, WNOHANG)) == 0 && !is_paused(pause.s)) {
		if (clock_boot_ms() >= until_ms) {
			files_write(pause.s, "");
			fail("could not fetch %s within backup.fetch_timeout of %lld s: not using "
			     "the "
			     "archive for %d s",
				name, (long long)limit_s, PAUSE_S);
		}
		poll(NULL, 0, LOOK_MS);
	}
	_exit(ended == child && WIFEXITED(status) && WEXITSTATUS(status) == 0 ? 0 : 1);
}

/* Upgrade in place. Supervisor only. See upgrade.h. */
#include "supervisor/upgrade.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "supervisor/sup.h"

#define CHECK_MS 5000 /* for the new program to say that it starts, and to come up */
#define LOOK_MS	 100  /* while something is in the way */
#define TAKEN_MS 1000 /* for the worker to take the end of a job */
#define ENV_NAME "PGREGENT_HANDOVER"

/* What one program leaves to the next in ENV_NAME: descriptor numbers, and whether this is the way
 * back. */
static struct upgrade_legacy legacy = { .lock_fd = -1, .data_fd = -1, .store_pid = -1 };
static struct {
	bool guarded;
	int exe_fd;
	char *entry; /* in environ */
	char **argv;
	char oom[16];
} way_back = { .exe_fd = -1 };

const struct upgrade_legacy *upgrade_legacy(void)
{
	return &legacy;
}

/* ---- the old program's side ---- */

#define CHECK_LINE "pgregent upgrade ok proto="

int upgrade_check_say(void)
{
	printf(CHECK_LINE "%d version=%s\n", IPC_VERSION, PGREGENT_VERSION);
	return fflush(stdout) == 0 ? 0 : 1;
}

bool upgrade_check_ok(const char *output, unsigned len)
{
	/* Its messages too: one that speaks others could not take over from our dead-man. */
	char want[sizeof(CHECK_LINE) + 16];
	return str_format(want, sizeof(want), CHECK_LINE "%d ", IPC_VERSION) &&
	       len >= strlen(want) && memcmp(output, want, strlen(want)) == 0;
}

static void keep_over_exec(int fd, bool keep)
{
	if (fd >= 0 && fcntl(fd, F_SETFD, keep ? 0 : FD_CLOEXEC) < 0)
		log_error("could not change the flags of descriptor %d: %s", fd, strerror(errno));
}

/* The present environment with another entry of ours; static, as its caller may be a signal
 * handler. */
static char **environment_with(char *entry)
{
	static char *envp[LIMIT_ENV + 2];
	unsigned n = 0;
	for (char **e = environ; *e != NULL && n < LIMIT_ENV; e++) {
		if (!str_starts(*e, ENV_NAME "="))
			envp[n++] = *e;
	}
	envp[n++] = entry;
	envp[n] = NULL;
	return envp;
}

/* "back" stands first, where the way back can change it. */
#define ENV_BACK_AT (sizeof(ENV_NAME "=back=") - 1)

void upgrade_exec(struct sup *s)
{
	static char entry[2 * LIMIT_PATH + 2 * LIMIT_NAME + 200];
	/* The one in use: one that comes first may be there by now. */
	const char *dir = s->launch.runtime_dir, *sub = strrchr(dir, '/');
	int exe = open("/proc/self/exe", O_RDONLY); /* the way back; open across the exec */
	bool fits = str_format(entry, sizeof(entry),
		ENV_NAME "=back=0 exe=%d lock=%d data=%d oom=%s store=%d\n"
			 "data_dir=%s\nscope=%s\nname=%s\nruntime_dir=%.*s\n",
		exe, s->lock_fd, s->data_lock_fd,
		s->privs.oom_saved[0] != '\0' ? s->privs.oom_saved : "0",
		s->kept.wanted ? s->kept.pid : -1, s->launch.data_dir, s->launch.scope,
		s->launch.name, (int)(sub - dir), dir);
	log_info("upgrade: executing %s", s->upgrade.path);
	deadlink_before_exec(s);
	watchdog_disarm(&s->watchdog); /* the next one arms it when it may */
	keep_over_exec(s->lock_fd, true);
	keep_over_exec(s->data_lock_fd, true);
	/* Runs on in the new program, which takes it over: one that hangs before that ends, and is
	 * started again. */
	alarm(2 * CHECK_MS / 1000);
	privs_pass_network(&s->privs, true);
	if (fits && exe >= 0)
		execve(s->upgrade.path, s->argv, environment_with(entry));
	log_error("upgrade: could not execute %s: %s", s->upgrade.path, strerror(errno));
	privs_pass_network(&s->privs, false);
	alarm(0);
	keep_over_exec(s->lock_fd, false);
	keep_over_exec(s->data_lock_fd, false);
	if (exe >= 0)
		close(exe);
}

/* ---- the order ---- */

static const char *why_job(const struct job *j)
{
	static const char why[] = "jobs run: their output and end would be lost";
	static char text[sizeof(why) + sizeof(" ()") + sizeof(j->name)];
	return str_format(text, sizeof(text), "%s (%s)", why, j->name) ? text : why;
}

/* Why not at all; NULL = it may be. A job without a running server is a step of a copy, a rewind or
 * a start, and more steps follow it. */
static const char *why_never(const struct sup *s)
{
	const struct job *j = jobs_open(&s->jobs, INT64_MAX);
	if (s->end.phase != END_NO)
		return "the agent is shutting down";
	if (j != NULL && s->guard.pm_state != PG_PROC_RUNNING)
		return why_job(j);
	if (s->pm.start.stage != START_IDLE || s->guard.pm_state == PG_PROC_FENCING)
		return "PostgreSQL is being started or fenced";
	return NULL;
}

/* Why not now. What is not acknowledged by the dead-man would be lost with our socket; it is so for
 * a moment after each change, so it is no reason to refuse at once. Nor is a job beside a running
 * server: a callback, or what each new worker asks PostgreSQL's programs. */
static const char *why_not_now(const struct sup *s)
{
	const char *why = why_never(s);
	if (why != NULL)
		return why;
	const struct job *j = jobs_open(&s->jobs, s->now_ms - TAKEN_MS);
	if (j != NULL)
		return why_job(j);
	if (poolers_paused(&s->poolers))
		return "PgBouncer is paused, and the deadline of that pause would be lost";
	if (s->guard.short_epoch != 0)
		return "the short lease of fast_failover has not ended, which needs the DCS";
	if (!guard_synced(&s->guard, s->guard.state_seq))
		return "the dead-man has not acknowledged the latest state";
	return NULL;
}

void upgrade_order(struct sup *s, const struct ipc_msg *m)
{
	const struct msg_upgrade *q = m->payload;
	struct upgrade *u = &s->upgrade;
	if (!ipc_str_ok(q->path, sizeof(q->path))) {
		helper_kill(s, &s->helpers[HELPER_WORKER], "malformed UPGRADE");
		return;
	}
	const char *why = why_never(s);
	/* The worker is an ordinary user's process and must not choose what runs as root. */
	if (s->privs.root && q->path[0] != '\0' && !str_eq(q->path, s->launch.self))
		why = "as root only the same file, replaced on disk, is executed";
	if (why != NULL) {
		helper_answer(s, HELPER_WORKER, m->id, ANSWER_REFUSED, "%s", why);
		return;
	}
	memcpy(u->path, q->path[0] != '\0' ? q->path : s->launch.self, sizeof(u->path));
	u->id = m->id;
	u->until_ms = s->now_ms + CHECK_MS;
	u->checked = false;
	char *argv[] = { u->path, "--upgrade-check", NULL };
	if (!job_start_own(
		    s, JOB_UPGRADE_CHECK, "upgrade check", argv, s->launch.env_plain, u->until_ms))
		helper_answer(s, HELPER_WORKER, m->id, ANSWER_FAILED, "%s",
			"the check could not be started");
}

void upgrade_checked(struct sup *s, const struct job *j)
{
	struct upgrade *u = &s->upgrade;
	u->checked = j->exit.cls == EXIT_CLASS_CODE && j->exit.code == 0 &&
		     upgrade_check_ok(j->out[0].ring, (unsigned)j->out[0].total);
	if (!u->checked)
		helper_answer(s, HELPER_WORKER, u->id, ANSWER_REFUSED,
			"%s failed the start check for a pgregent program (%s=%d)", u->path,
			exit_class_name(j->exit.cls), j->exit.code);
}

bool upgrade_due(struct sup *s)
{
	struct upgrade *u = &s->upgrade;
	if (!u->checked)
		return false;
	const char *why = why_not_now(s);
	if (why != NULL && s->now_ms < u->until_ms)
		return false;
	u->checked = false;
	if (why != NULL)
		helper_answer(s, HELPER_WORKER, u->id, ANSWER_REFUSED, "%s", why);
	else
		helper_answer(
			s, HELPER_WORKER, u->id, ANSWER_OK, "%s", "executing the new program");
	return why == NULL;
}

int64_t upgrade_next_ms(const struct sup *s)
{
	return s->upgrade.checked ? s->now_ms + LOOK_MS : INT64_MAX;
}

/* ---- the new program's side ---- */

static const int faults[] = { SIGALRM, SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT };

static void on_faults(void (*handler)(int))
{
	struct sigaction sa = { .sa_handler = handler, .sa_flags = SA_NODEFER };
	for (unsigned i = 0; i < ARRAY_LEN(faults); i++)
		sigaction(faults[i], &sa, NULL);
}

/* Async-signal-safe: it also runs as the handler of a fault. */
void upgrade_roll_back(void)
{
	static const char note[] =
		"pgregent: the new program did not start: returning to the old one\n";
	if (!way_back.guarded)
		return;
	alarm(0);
	way_back.entry[ENV_BACK_AT] = '1';
	if (write(2, note, sizeof(note) - 1) < 0) {
		/* nobody to tell */
	}
	keep_over_exec(legacy.lock_fd, true);
	keep_over_exec(legacy.data_fd, true);
	fexecve(way_back.exe_fd, way_back.argv, environment_with(way_back.entry));
}

static void on_fault(int signo)
{
	upgrade_roll_back();
	_exit(128 + signo);
}

void upgrade_begin(char **argv)
{
	int back, exe = -1;
	for (char **e = environ; *e != NULL; e++) {
		if (str_starts(*e, ENV_NAME "="))
			way_back.entry = *e;
	}
	int found = way_back.entry == NULL
			    ? 0
			    : sscanf(way_back.entry + sizeof(ENV_NAME),
				      "back=%d exe=%d lock=%d data=%d oom=%15s store=%d", &back,
				      &exe, &legacy.lock_fd, &legacy.data_fd, way_back.oom,
				      &legacy.store_pid);
	if (found < 4)
		return;
	legacy.store_told = found == 6;
	legacy.present = true;
	way_back.argv = argv;
	keep_over_exec(legacy.lock_fd, false);
	keep_over_exec(legacy.data_fd, false);
	way_back.guarded = back == 0 && exe >= 0;
	alarm(way_back.guarded ? CHECK_MS / 1000 : 0);
	if (!way_back.guarded)
		return;
	keep_over_exec(exe, false);
	way_back.exe_fd = exe;
	on_faults(on_fault);
}

void upgrade_succeeded(void)
{
	if (!way_back.guarded)
		return;
	alarm(0);
	on_faults(SIG_DFL);
	way_back.guarded = false;
	close(way_back.exe_fd);
}

const char *upgrade_instance(void)
{
	const char *line = legacy.present ? strchr(way_back.entry, '\n') : NULL;
	return line != NULL ? line + 1 : NULL;
}

void upgrade_runtime_base(char *out, size_t size)
{
	char path[40], lock[LIMIT_PATH];
	if (!legacy.present || out[0] != '\0' ||
		!str_format(path, sizeof(path), "/proc/self/fd/%d", legacy.lock_fd))
		return;
	ssize_t n = readlink(path, lock, sizeof(lock) - 1);
	lock[n > 0 ? n : 0] = '\0';
	/* <base>/<scope>.<name>/lock */
	for (int i = 0; i < 2; i++) {
		char *cut = strrchr(lock, '/');
		if (cut == NULL)
			return;
		*cut = '\0';
	}
	if (!str_copy(out, size, lock))
		log_error("runtime directory %s: the name is too long", lock);
}

enum upgrade_end upgrade_outcome(void)
{
	return !legacy.present			    ? UPGRADE_NONE
	       : way_back.entry[ENV_BACK_AT] == '1' ? UPGRADE_ROLLED_BACK
						    : UPGRADE_DONE;
}

const char *upgrade_oom_saved(void)
{
	return legacy.present ? way_back.oom : "";
}

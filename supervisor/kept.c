/* See kept.h. Supervisor only. */
#include "supervisor/kept.h"

#include <signal.h>
#include <string.h>
#include <sys/wait.h>

#include "common/core/log.h"
#include "common/core/ipc/store_exit.h"
#include "common/core/ipc/supervisor_contract.h"
#include "supervisor/ending.h"
#include "supervisor/spawn.h"
#include "supervisor/sup.h"
#include "supervisor/upgrade.h"

#define CALM_MS	     60000 /* a run of that length forgets earlier failures */
#define PAUSE_MS     250   /* after the first failure, doubled up to PAUSE_MAX_MS */
#define PAUSE_MAX_MS 30000
#define STOPPED_MS   30000 /* a hung one is ended by its alarm, within a minute */

static void ask(struct sup *s)
{
	char path[LIMIT_PATH];
	char *argv[] = { path, "--launch", (char *)s->launch.config, NULL };
	if (launch_program(&s->launch, "worker", path, sizeof(path)))
		(void)job_start_own(s, JOB_STORE_QUESTION, "store question", argv,
			s->launch.env_worker, s->now_ms + LAUNCH_MS);
}

void kept_answered(struct sup *s, const struct job *j)
{
	static char said[LIMIT_JOB_OUTPUT + 1];
	size_t len = j->out[0].total < LIMIT_JOB_OUTPUT ? (size_t)j->out[0].total : 0;
	memcpy(said, j->out[0].ring, len);
	said[len] = '\0';
	if (j->exit.cls == EXIT_CLASS_CODE && j->exit.code == 0)
		s->kept.wanted = launch_wants_store(said);
	else
		log_warning("could not tell whether the embedded etcd is configured: %s", said);
}

void kept_init(struct sup *s)
{
	const struct upgrade_legacy *left = upgrade_legacy();
	struct kept *k = &s->kept;
	k->wanted = s->launch.store || left->store_pid >= 0;
	k->pid = left->store_pid > 0 ? left->store_pid : 0;
	k->since_ms = s->now_ms;
	/* It executes its own new program, and its etcd runs on. */
	if (k->pid != 0)
		kill(k->pid, SIGUSR2);
	if (left->present && !left->store_told)
		ask(s);
}

static void start(struct sup *s, int64_t now_ms)
{
	char path[LIMIT_PATH];
	struct err err = ERR_INIT;
	struct kept *k = &s->kept;
	enum err_code rc = launch_program(&s->launch, "store", path, sizeof(path))
				   ? ERR_OK
				   : err_set(&err, ERR_LIMIT, 0, "path of pgregent-store");
	char *argv[] = { path, "--runtime-dir", s->launch.runtime_dir, (char *)s->launch.config,
		NULL };
	struct spawn sp = { .path = path,
		.argv = argv,
		.envp = s->launch.env_worker,
		.fds = { -1, 1, 2 },
		.fd_count = 3,
		.gate_fd = -1,
		.kind = PRIV_HELPER,
		.umask = s->privs.umask };
	if (rc == ERR_OK)
		rc = spawn_child(&s->privs, &sp, &k->pid, NULL, &err);
	if (rc != ERR_OK) {
		log_error("could not start pgregent-store: %s", err.text);
		k->pid = 0;
		k->next_start_ms = now_ms + PAUSE_MAX_MS;
		return;
	}
	k->since_ms = now_ms;
	k->stopped_ms = 0;
	k->told = false;
	log_info("pgregent-store started pid=%d", k->pid);
}

/* By SIGSTOP or a debugger. No alarm ends it then; the kernel tells its parent, and wakes it. */
static void look_for_stop(struct kept *k, int64_t now_ms)
{
	if (!spawn_is_stopped(k->pid)) {
		k->stopped_ms = 0;
	} else if (k->stopped_ms == 0) {
		k->stopped_ms = now_ms;
		log_warning("pgregent-store was stopped by a signal pid=%d", k->pid);
	} else if (now_ms >= k->stopped_ms + STOPPED_MS) {
		log_warning("pgregent-store has been stopped for %d s: killing it pid=%d",
			STOPPED_MS / 1000, k->pid);
		kill(k->pid, SIGKILL);
		k->stopped_ms = now_ms;
	}
}

void kept_tick(struct sup *s, int64_t now_ms)
{
	if (s->kept.pid != 0)
		look_for_stop(&s->kept, now_ms);
	else if (now_ms >= kept_next_ms(s))
		start(s, now_ms);
}

int64_t kept_next_ms(const struct sup *s)
{
	const struct kept *k = &s->kept;
	if (k->pid != 0 && k->stopped_ms != 0)
		return k->stopped_ms + STOPPED_MS;
	return k->wanted && k->pid == 0 && s->end.phase < END_POSTGRES ? k->next_start_ms
								       : INT64_MAX;
}

bool kept_reaped(struct sup *s, pid_t pid, int status, int64_t now_ms)
{
	struct kept *k = &s->kept;
	if (k->pid == 0 || pid != k->pid)
		return false;
	struct exit_info e = exit_of_status(status);
	k->failures = now_ms - k->since_ms > CALM_MS ? 0 : k->failures;
	int64_t pause_ms = PAUSE_MS << (k->failures < 7 ? k->failures : 7);
	k->next_start_ms = now_ms + (pause_ms < PAUSE_MAX_MS ? pause_ms : PAUSE_MAX_MS);
	k->failures++;
	k->restarts++;
	k->pid = 0;
	if (e.cls == EXIT_CLASS_CODE && e.code == STORE_EXIT_LEFT) {
		k->wanted = false;
		ending_begin(s, "this node has left the cluster");
	} else if (!k->told) {
		log_warning("pgregent-store exited pid=%d %s=%d restart_in_ms=%lld", pid,
			exit_class_name(e.cls), e.code, (long long)(k->next_start_ms - now_ms));
	}
	return true;
}

void kept_reload(const struct sup *s)
{
	if (s->kept.pid != 0)
		kill(s->kept.pid, SIGHUP);
}

bool kept_end(struct sup *s, int64_t until_ms, int64_t now_ms)
{
	struct kept *k = &s->kept;
	if (k->pid != 0 && !k->told)
		kill(k->pid, SIGTERM);
	else if (k->pid != 0 && now_ms >= until_ms)
		kill(k->pid, SIGKILL);
	k->told = true;
	return k->pid == 0;
}

/* See poolers.h. Supervisor only. */
#include "supervisor/poolers.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/pidfd.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/core/fd.h"
#include "common/core/log.h"
#include "common/core/ipc/supervisor_contract.h"
#include "supervisor/spawn.h"
#include "supervisor/sup.h"

#define STOP_MS	      3000 /* for open transactions, before the process is killed */
#define CHILD_LOCK_FD 3

static struct flock lock_of(enum pool_kind kind)
{
	return (struct flock){
		.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = kind, .l_len = 1
	};
}

static pid_t lock_holder(const struct poolers *p, enum pool_kind kind)
{
	struct flock lock = lock_of(kind);
	return fcntl(p->lock_fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK ? lock.l_pid : 0;
}

static void send_signal(const struct pooler_process *process, int signo)
{
	if (process->pid != 0 && pidfd_send_signal(process->pidfd, signo, NULL, 0) < 0 &&
		errno != ESRCH)
		log_error("could not send signal %d to PgBouncer pid=%d: %s", signo, process->pid,
			strerror(errno));
}

static void tell(struct sup *s, enum pool_kind kind, uint64_t id)
{
	const struct pooler_process *process = &s->poolers.pool[kind];
	struct msg_pooler state = { .pool = kind,
		.paused_until_ms = process->paused_until_ms,
		.paused_for_us = process->paused_for_us,
		.pid = process->pid,
		.stopping = process->kill_at_ms != 0,
		.overdue_pauses = process->overdue_pauses,
		.exit_class = process->exit.cls,
		.exit_code = process->exit.code };
	if (s->poolers.listener == s->helpers[HELPER_WORKER].incarnation)
		helper_send(s, HELPER_WORKER, MSG_POOLER_STATE, id, &state, NULL, 0, NULL, 0);
}

void poolers_adopt(struct sup *s)
{
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		struct pooler_process *process = &s->poolers.pool[kind];
		siginfo_t info;
		pid_t pid = lock_holder(&s->poolers, kind);
		process->pidfd = pid > 0 ? pidfd_open(pid, 0) : -1;
		/* The lock ends with its process, so the second look proves that the descriptor
		 * is not one of a later process with the same number. */
		if (process->pidfd < 0 || lock_holder(&s->poolers, kind) != pid) {
			fd_close(&process->pidfd);
			continue;
		}
		process->pid = pid;
		process->is_child =
			waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0;
		log_info("took over PgBouncer pool=%s pid=%d", pool_name(kind), pid);
		/* The deadline of a pause was lost with the previous supervisor. */
		if (!process->is_child)
			send_signal(process, POOLER_SIGNAL_RESUME);
	}
}

static enum pool_kind starting; /* for the child, between fork and exec */

static const char *prepare_child(void)
{
	struct flock lock = lock_of(starting);
	struct rlimit files;
	/* Each client needs a descriptor, and the usual soft limit is 1,024. */
	if (getrlimit(RLIMIT_NOFILE, &files) == 0) {
		files.rlim_cur = files.rlim_max;
		(void)setrlimit(RLIMIT_NOFILE, &files);
	}
	/* The worker copies PgBouncer's sockets to a former leader in order to end them. Yama
	 * allows that only if it is told, and without Yama this call fails. */
	(void)prctl(PR_SET_PTRACER, getppid(), 0, 0, 0);
	return fcntl(CHILD_LOCK_FD, F_SETLK, &lock) < 0 ? "pooler.lock" : NULL;
}

static void start(struct sup *s, enum pool_kind kind, const struct args *args)
{
	struct pooler_process *process = &s->poolers.pool[kind];
	struct err err = ERR_INIT;
	struct spawn sp = { .argv = args->argv,
		.envp = args->envp,
		.cwd = "/",
		.fds = { -1, 1, 2, s->poolers.lock_fd },
		.fd_count = CHILD_LOCK_FD + 1,
		.gate_fd = -1,
		.kind = PRIV_PLAIN,
		/* If the supervisor dies during a pause, the kernel ends the pause. */
		.parent_death_signal = POOLER_SIGNAL_RESUME,
		.umask = s->privs.umask,
		.after_user = prepare_child };
	if (process->pid != 0 || s->end.phase != END_NO)
		return;
	starting = kind;
	process->exit = (struct exit_info){ 0 };
	if (spawn_child(&s->privs, &sp, &process->pid, &process->pidfd, &err) != ERR_OK) {
		process->pid = 0;
		log_error("could not start PgBouncer: %s", err.text);
		return;
	}
	process->is_child = true;
	log_info("PgBouncer started pool=%s pid=%d", pool_name(kind), process->pid);
}

static void stop(struct sup *s, enum pool_kind kind)
{
	struct pooler_process *process = &s->poolers.pool[kind];
	if (process->pid == 0 || process->kill_at_ms != 0)
		return;
	log_info("stopping PgBouncer pool=%s pid=%d", pool_name(kind), process->pid);
	process->paused_until_ms = 0;
	process->kill_at_ms = s->now_ms + STOP_MS;
	send_signal(process, POOLER_SIGNAL_STOP);
}

static void set_deadline(struct pooler_process *process, const struct msg_pooler *order)
{
	bool pauses = order->op == POOLER_PAUSE && order->paused_until_ms != 0;
	/* A pause that has ended at its deadline is not taken for one that goes on. */
	if (process->pid == 0 || process->kill_at_ms != 0 ||
		(!pauses && process->paused_until_ms == 0))
		return;
	process->paused_until_ms = order->paused_until_ms;
	process->paused_for_us = order->paused_for_us;
	if (pauses)
		send_signal(process, POOLER_SIGNAL_PAUSE);
}

void poolers_order(struct sup *s, const struct ipc_msg *m)
{
	static struct args args;
	const struct msg_pooler *order = m->payload;
	struct err err = ERR_INIT;
	if (order->pool >= POOL_COUNT ||
		(order->op == POOLER_START && args_parse(&args, m->tail, m->tail_len,
						      s->launch.env_plain, &err) != ERR_OK)) {
		helper_kill(s, &s->helpers[HELPER_WORKER], "malformed POOLER_ORDER");
		return;
	}
	s->poolers.listener = s->helpers[HELPER_WORKER].incarnation;
	if (order->op == POOLER_START)
		start(s, order->pool, &args);
	else if (order->op == POOLER_STOP)
		stop(s, order->pool);
	else if (order->op == POOLER_PAUSE || order->op == POOLER_DEADLINE)
		set_deadline(&s->poolers.pool[order->pool], order);
	tell(s, order->pool, m->id);
}

static void ended(struct sup *s, enum pool_kind kind, struct exit_info exit)
{
	struct pooler_process *process = &s->poolers.pool[kind];
	log_line(process->kill_at_ms != 0 ? LOG_INFO : LOG_WARNING,
		"PgBouncer exited pool=%s pid=%d %s=%d", pool_name(kind), process->pid,
		exit_class_name(exit.cls), exit.code);
	fd_close(&process->pidfd);
	*process = (struct pooler_process){
		.pidfd = -1, .exit = exit, .overdue_pauses = process->overdue_pauses
	};
	tell(s, kind, 0);
}

bool poolers_reaped(struct sup *s, pid_t pid, int status)
{
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		if (s->poolers.pool[kind].pid == pid) {
			ended(s, kind, exit_of_status(status));
			return true;
		}
	}
	return false;
}

int poolers_watched_fd(const struct poolers *p, enum pool_kind kind)
{
	return p->pool[kind].pid != 0 && !p->pool[kind].is_child ? p->pool[kind].pidfd : -1;
}

void poolers_pidfd_ready(struct sup *s, enum pool_kind kind)
{
	ended(s, kind, (struct exit_info){ .cls = EXIT_CLASS_UNKNOWN });
}

void poolers_tick(struct sup *s, int64_t now_ms)
{
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		struct pooler_process *process = &s->poolers.pool[kind];
		if (process->kill_at_ms != 0 && now_ms >= process->kill_at_ms) {
			send_signal(process, SIGKILL);
			process->kill_at_ms = now_ms + STOP_MS;
		}
		if (process->paused_until_ms == 0 || now_ms < process->paused_until_ms)
			continue;
		send_signal(process, POOLER_SIGNAL_RESUME);
		log_warning(
			"the pause of PgBouncer has reached its deadline: resuming it pool=%s late_ms=%lld",
			pool_name(kind), (long long)(now_ms - process->paused_until_ms));
		process->paused_until_ms = 0;
		process->overdue_pauses++;
		tell(s, kind, 0);
	}
}

int64_t poolers_next_ms(const struct poolers *p)
{
	int64_t next = INT64_MAX;
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		const struct pooler_process *process = &p->pool[kind];
		int64_t at =
			process->kill_at_ms != 0 ? process->kill_at_ms : process->paused_until_ms;
		next = at != 0 && at < next ? at : next;
	}
	return next;
}

bool poolers_running(const struct poolers *p)
{
	return p->pool[POOL_WRITE].pid != 0 || p->pool[POOL_READ].pid != 0;
}

bool poolers_paused(const struct poolers *p)
{
	return p->pool[POOL_WRITE].paused_until_ms != 0 || p->pool[POOL_READ].paused_until_ms != 0;
}

bool poolers_end(struct sup *s)
{
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		struct pooler_process *process = &s->poolers.pool[kind];
		/* An agent that leaves PostgreSQL running leaves its clients connected, too. */
		if (!s->end.leave_postgres) {
			stop(s, kind);
		} else if (process->paused_until_ms != 0) {
			send_signal(process, POOLER_SIGNAL_RESUME);
			process->paused_until_ms = 0;
		}
	}
	return s->end.leave_postgres || !poolers_running(&s->poolers);
}

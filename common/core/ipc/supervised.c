/* A helper's side of its supervisor. See supervised.h. */
#include "common/core/ipc/supervised.h"

#include <poll.h>
#include <stdio.h>
#include <unistd.h>

#include "common/core/ipc/alive.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/ipc/shm_layout.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"

#define SLEEP_BEATS 10 /* at most: a helper that is frozen in its sleep is missed after it */
#define BATCH	    16 /* messages in one go, so that a flood does not keep the loop from turning */

void supervised_end(struct supervised *v, const char *why)
{
	if (!v->ended)
		log_info("exiting reason=\"%s\"", why);
	v->ended = true;
	loop_stop(v->loop);
}

void supervised_send(
	struct supervised *v, enum msg_type type, uint64_t id, const void *payload, int fd)
{
	struct err err = ERR_INIT;
	enum err_code rc = ipc_send(v->fd, type, id, payload, NULL, 0, &fd, fd >= 0, &err);
	if (rc != ERR_OK && rc != ERR_CLOSED && type != MSG_PING)
		log_warning("could not communicate with the supervisor: %s", err.text);
}

/* ---- signs of life (alive.h) ---- */

static int64_t beat_ms(const struct supervised *v)
{
	return alive_beat_ms(v->ops->ttl_ms != NULL ? v->ops->ttl_ms(v->arg)
						    : shm_scalar_get(v->page, SUP_LEASE_TTL_MS));
}

static void on_beat(struct loop *l, void *arg)
{
	struct supervised *v = arg;
	if (v->timer_fd < 0)
		supervised_ping(v);
	else
		loop_timer_set(l, &v->beat, clock_boot_ms() + SLEEP_BEATS * beat_ms(v), on_beat, v);
}

void supervised_ping(struct supervised *v)
{
	struct msg_ping ping = { .sent_at_ms = clock_boot_ms() };
	if (!v->welcomed)
		return;
	supervised_send(v, MSG_PING, 0, &ping, -1);
	loop_timer_set(v->loop, &v->beat, ping.sent_at_ms + beat_ms(v), on_beat, v);
}

/* Questions and answers follow each other within milliseconds: the timer stays as it is while it
 * ends a little early, and never late. */
static bool timer_serves(const struct supervised *v, int64_t at_ms, int64_t beat)
{
	int64_t early_ms = at_ms + beat - v->timer_at_ms;
	return early_ms >= 0 && early_ms <= (at_ms > clock_boot_ms() ? beat / 5 : beat / 50);
}

/* Who wakes for its work need not wake for the beat. */
static void on_works_at(int64_t at_ms, void *arg)
{
	struct supervised *v = arg;
	int64_t beat = beat_ms(v);
	if (!timer_serves(v, at_ms, beat)) {
		v->timer_at_ms = at_ms + beat;
		if (clock_timerfd_arm(v->timer_fd, v->timer_at_ms) < 0)
			supervised_end(v, "could not set the hang detection timer");
	}
	on_beat(v->loop, v);
}

void supervised_progress(struct supervised *v)
{
	if (v->timer_fd >= 0)
		on_works_at(clock_boot_ms(), v);
	else
		supervised_ping(v);
}

static void take_ping(struct supervised *v, struct ipc_msg *m)
{
	if (m->fd_count == 1 && v->welcomed && v->timer_fd < 0) {
		m->fd_count = 0;
		v->timer_fd = m->fds[0];
		v->timer_at_ms = 0;
		v->loop->works_at = on_works_at;
		v->loop->works_arg = v;
	}
	supervised_ping(v);
}

/* ---- the enforcers ---- */

/* In pause PostgreSQL outlives its supervisor, as in the last state that was published. */
static bool is_enforced(const struct supervised *v)
{
	if (v->ops->enforced != NULL)
		return v->ops->enforced(v->arg);
	return shm_scalar_get(v->page, SUP_POLICY) != POLICY_PAUSED ||
	       shm_scalar_get(v->page, SUP_PAUSE_ENFORCE) != 0;
}

static bool must_fence(const struct supervised *v)
{
	return v->welcomed && !v->farewell && is_enforced(v);
}

/* Without a supervisor a dead-man that lives enforces, and we watch it to its end; without both
 * nobody does. */
static void check_enforcers(struct supervised *v)
{
	if (!v->gone || v->deadman_fd >= 0)
		return;
	v->fence = must_fence(v);
	supervised_end(v, v->fence ? "supervisor and dead-man are gone" : "supervisor gone");
}

static void close_fds(struct ipc_msg *m)
{
	for (int i = 0; i < m->fd_count; i++)
		close(m->fds[i]);
	m->fd_count = 0;
}

static void hear_deadman(struct supervised *v)
{
	struct err err = ERR_INIT;
	struct ipc_msg m;
	enum err_code rc = ipc_recv(v->deadman_fd, ROLE_DEADMAN, v->role, v->rx, &m, &err);
	if (rc == ERR_AGAIN)
		return;
	if (rc == ERR_OK) {
		/* It says something only when it ends in order. */
		v->farewell = true;
		close_fds(&m);
		return;
	}
	loop_fd_remove(v->loop, v->deadman_fd);
	close(v->deadman_fd);
	v->deadman_fd = -1;
}

static void on_deadman(struct loop *l, int fd, short revents, void *arg)
{
	struct supervised *v = arg;
	(void)l;
	(void)fd;
	(void)revents;
	hear_deadman(v);
	check_enforcers(v);
}

void supervised_watch(struct supervised *v)
{
	struct pollfd p = { .fd = v->deadman_fd, .events = POLLIN };
	while (v->deadman_fd >= 0) {
		if (poll(&p, 1, -1) > 0)
			hear_deadman(v);
	}
	v->fence = must_fence(v);
}

void supervised_last(const struct supervised *v, last_fence_root_fn root)
{
	if (v->fence && last_fence_due())
		last_fence_run(root);
}

/* Takes over the socket to a dead-man, which replaces the one before. */
static void take_deadman(struct supervised *v, int fd)
{
	struct err err = ERR_INIT;
	if (v->deadman_fd >= 0) {
		loop_fd_remove(v->loop, v->deadman_fd);
		close(v->deadman_fd);
	}
	v->deadman_fd = fd;
	v->farewell = false;
	if (loop_fd_set(v->loop, v->deadman_fd, POLLIN, on_deadman, v, &err) != ERR_OK)
		log_error("could not watch the dead-man: %s", err.text);
	/* Last: others that wait may go as soon as they see it. */
	if (v->welcomed)
		last_fence_on_duty();
}

/* ---- the supervisor ---- */

static bool is_sound(const struct msg_welcome *w)
{
	return ipc_str_ok(w->data_dir, sizeof(w->data_dir)) && w->data_dir[0] == '/' &&
	       ipc_str_ok(w->runtime_dir, sizeof(w->runtime_dir)) && w->runtime_dir[0] == '/' &&
	       ipc_str_ok(w->name, sizeof(w->name)) && ipc_str_ok(w->scope, sizeof(w->scope));
}

bool supervised_welcome(struct supervised *v, const struct msg_welcome *w)
{
	if (v->welcomed || !is_sound(w))
		return false;
	last_fence_prepare(w->data_dir, w->runtime_dir, v->fd, w->started_ms);
	if (v->deadman_fd >= 0)
		last_fence_on_duty();
	v->welcomed = true;
	return true;
}

static void take_welcome(struct supervised *v, const struct msg_welcome *w)
{
	bool sound = supervised_welcome(v, w);
	if (sound)
		sound = v->welcomed = v->ops->welcome(v->arg, w);
	if (!sound) {
		log_error("supervisor: bad WELCOME");
		supervised_end(v, "protocol");
	}
}

void supervised_ready(struct supervised *v)
{
	struct msg_ping ready = { .sent_at_ms = clock_boot_ms() };
	supervised_send(v, MSG_READY, 0, &ready, -1);
	supervised_ping(v);
}

static void take_message(struct supervised *v, struct ipc_msg *m)
{
	if (!v->welcomed && m->type != MSG_WELCOME && m->type != MSG_PING && m->type != MSG_PEER) {
		log_error("supervisor: %s before WELCOME", msg_type_name(m->type));
		supervised_end(v, "protocol");
		return;
	}
	switch (m->type) {
	case MSG_WELCOME: take_welcome(v, m->payload); break;
	case MSG_PING: take_ping(v, m); break;
	case MSG_LOG:
		/* More than one is none of ours: the caller closes what is left in the message. */
		log_take(m->fd_count == 1 ? m->fds[0] : -1);
		m->fd_count = m->fd_count == 1 ? 0 : m->fd_count;
		break;
	case MSG_ORDER:
		if (v->ops->order != NULL)
			v->ops->order(v->arg, m->payload);
		else if (((const struct msg_order *)m->payload)->kind == ORDER_SHUTDOWN)
			supervised_end(v, "requested by the supervisor");
		break;
	case MSG_PEER:
		if (((const struct msg_peer *)m->payload)->role == ROLE_DEADMAN) {
			if (m->fd_count == 1) {
				m->fd_count = 0;
				take_deadman(v, m->fds[0]);
			}
			break;
		}
		/* fall through */
	default: v->ops->message(v->arg, m); break;
	}
}

/* A supervisor that breaks the protocol is none. */
static void lost(struct supervised *v)
{
	loop_fd_remove(v->loop, v->fd);
	loop_timer_stop(v->loop, &v->beat);
	v->loop->works_at = NULL;
	v->gone = true;
	if (v->ops->lost != NULL)
		v->ops->lost(v->arg);
	check_enforcers(v);
}

static void on_supervisor(struct loop *l, int fd, short revents, void *arg)
{
	struct supervised *v = arg;
	(void)l;
	(void)revents;
	for (int i = 0; i < BATCH && !v->ended; i++) {
		struct err err = ERR_INIT;
		struct ipc_msg m;
		enum err_code rc = ipc_recv(fd, ROLE_SUPERVISOR, v->role, v->rx, &m, &err);
		if (rc == ERR_AGAIN)
			return;
		if (rc != ERR_OK && !v->reset)
			snprintf(v->why, sizeof(v->why), "%s", err.text);
		/* A reset is reported ahead of what was sent before it: an order to end may be in
		 * there. */
		if (rc == ERR_CLOSED && !v->reset) {
			v->reset = true;
			continue;
		}
		if (rc != ERR_OK) {
			if (rc != ERR_CLOSED)
				log_error(
					"could not communicate with the supervisor: %s", err.text);
			lost(v);
			return;
		}
		take_message(v, &m);
		close_fds(&m);
	}
}

enum err_code supervised_hello(struct supervised *v, struct err *err)
{
	struct msg_hello hello = { .proto = IPC_VERSION, .pid = (int32_t)getpid() };
	v->deadman_fd = v->timer_fd = -1;
	v->parent = getppid();
	if (!str_copy(hello.version, sizeof(hello.version), PGREGENT_VERSION))
		return err_set(err, ERR_LIMIT, 0, "version");
	return ipc_send(v->fd, MSG_HELLO, 0, &hello, NULL, 0, NULL, 0, err);
}

enum err_code supervised_listen(struct supervised *v, struct err *err)
{
	return loop_fd_set(v->loop, v->fd, POLLIN, on_supervisor, v, err);
}

enum err_code supervised_open(struct supervised *v, struct err *err)
{
	enum err_code rc = supervised_listen(v, err);
	return rc == ERR_OK ? supervised_hello(v, err) : rc;
}

bool supervised_alive(const struct supervised *v)
{
	return getppid() == v->parent && !ipc_hung_up(v->fd);
}

void supervised_signal(struct supervised *v)
{
	if (supervised_alive(v))
		supervised_end(v, "signal");
}

/* See link.h. A broken message costs its sender the connection. Worker process. */
#include "worker/base/link.h"

#include <poll.h>
#include <string.h>
#include <unistd.h>

#include "common/core/ipc/alive.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/ipc/shm_layout.h"
#include "common/core/str.h"
#include "worker/base/base.h"

#define WELCOME_WAIT_MS 10000
#define EXEC_WAIT_MS	5000 /* an exec that failed leaves the connection as it is */

static enum log_level loss_level(const struct worker_base *g, enum log_level as_fault)
{
	return clock_boot_ms() < g->link.exec_until_ms ? LOG_INFO : as_fault;
}

enum err_code link_send(struct worker_base *g, enum msg_type type, uint64_t id, const void *payload,
	const void *tail, size_t tail_len, const int *fds, int fd_count)
{
	struct err err = ERR_INIT;
	if (g->link.sup.fd < 0)
		return ERR_CLOSED;
	enum err_code rc =
		ipc_send(g->link.sup.fd, type, id, payload, tail, tail_len, fds, fd_count, &err);
	if (rc != ERR_OK)
		log_line(loss_level(g, LOG_WARNING), "could not send %s to the supervisor: %s",
			msg_type_name(type), err.text);
	return rc;
}

void link_notify(struct worker_base *g, const char *text)
{
	struct msg_notify m;
	memset(&m, 0, sizeof(m));
	if (str_copy(m.text, sizeof(m.text), text))
		link_send(g, MSG_NOTIFY, 0, &m, NULL, 0, NULL, 0);
}

void link_leaving(struct worker_base *g)
{
	g->link.leaving = true;
}

void link_expect_exec(struct worker_base *g)
{
	g->link.exec_until_ms = clock_boot_ms() + EXEC_WAIT_MS;
}

void link_report_lease(struct worker_base *g, const struct msg_lease *m)
{
	g->link.reported_ttl_ms = m->ttl_ms;
	link_send(g, MSG_LEASE, 0, m, NULL, 0, NULL, 0);
}

void link_set_paused(struct worker_base *g, bool paused)
{
	g->link.paused = paused;
}

/* The dead-man enforces from now on, and a worker without a supervisor is of no use but as a
 * witness of its end: it renews nothing and answers nobody, as if it had died. Not by the loop,
 * where a timer or a late answer would begin something. Its successor, which finds it by its lock,
 * ends it before that. */
static void on_lost(void *arg)
{
	struct worker_base *g = arg;
	log_line(loss_level(g, LOG_ERROR), "connection to the supervisor was closed: %s",
		g->link.sup.why);
	close(g->link.sup.fd);
	g->link.sup.fd = -1;
	g->link.up->lost(g->link.arg);
	if (g->link.sup.deadman_fd >= 0 && g->link.api_fd >= 0)
		close(g->link.api_fd);
	supervised_watch(&g->link.sup);
	supervised_last(&g->link.sup, NULL);
	_exit(1);
}

static void on_api(struct loop *l, int fd, short revents, void *arg)
{
	struct worker_base *g = arg;
	struct ipc_msg m;
	struct err err = ERR_INIT;
	(void)revents;
	/* One in a turn: they come one by one as a rule, and the loop tells of the next. */
	enum err_code rc = ipc_recv(fd, ROLE_API, ROLE_WORKER, &g->link.rx, &m, &err);
	if (rc == ERR_AGAIN)
		return;
	if (rc == ERR_OK) {
		g->link.up->request(&m, g->link.arg);
		for (int k = 0; k < m.fd_count; k++)
			close(m.fds[k]);
		return;
	}
	if (rc != ERR_CLOSED)
		log_error("api: %s", err.text);
	loop_fd_remove(l, fd);
	close(fd);
	g->link.api_fd = -1;
}

void link_take_api(struct worker_base *g, int fd)
{
	struct err err = ERR_INIT;
	if (g->link.api_fd >= 0) {
		loop_fd_remove(&g->loop, g->link.api_fd);
		close(g->link.api_fd);
	}
	g->link.api_fd = fd;
	if (loop_fd_set(&g->loop, fd, POLLIN, on_api, g, &err) != ERR_OK)
		log_error("could not watch the connection to pgregent-api: %s", err.text);
}

/* ---- what the supervisor is owed (common/core/ipc/supervised.h) ---- */

void link_take_page(struct worker_base *g, int fd)
{
	struct err err = ERR_INIT;
	if (g->link.page.region == NULL && shm_map(&g->link.page, fd, &err) != ERR_OK)
		log_warning("could not map the shared-memory status: %s", err.text);
	supervised_ping(&g->link.sup); /* now that the ttl is known */
}

int64_t link_ttl_ms(const struct worker_base *g)
{
	int64_t ms = shm_scalar_get(&g->link.page, SUP_LEASE_TTL_MS);
	if (ms <= 0)
		ms = ALIVE_TTL_UNKNOWN_MS;
	/* A report may be on its way. */
	if (g->link.reported_ttl_ms > 0 && g->link.reported_ttl_ms < ms)
		ms = g->link.reported_ttl_ms;
	return ms < settings_dcs_lease_ms(&g->set) ? ms : settings_dcs_lease_ms(&g->set);
}

static int64_t lease_ttl_ms(void *arg)
{
	return link_ttl_ms(arg);
}

static bool lease_is_enforced(void *arg)
{
	const struct worker_base *g = arg;
	return !g->link.leaving && !g->link.paused;
}

static void on_message(void *arg, struct ipc_msg *m)
{
	struct worker_base *g = arg;
	g->link.up->message(m, g->link.arg);
}

static void on_order(void *arg, const struct msg_order *o)
{
	struct worker_base *g = arg;
	g->link.up->order(o, g->link.arg);
}

static void begin(struct worker_base *g, const struct link_events *up, void *arg, int sup_fd)
{
	static const struct supervised_ops ops = { .message = on_message,
		.lost = on_lost,
		.ttl_ms = lease_ttl_ms,
		.enforced = lease_is_enforced,
		.order = on_order };
	g->link.up = up;
	g->link.arg = arg;
	g->link.api_fd = -1;
	g->link.sup = (struct supervised){ .ops = &ops,
		.arg = g,
		.loop = &g->loop,
		.rx = &g->link.rx,
		.role = ROLE_WORKER,
		.fd = sup_fd,
		.deadman_fd = -1,
		.timer_fd = -1 };
}

enum err_code link_hello(
	struct worker_base *g, const struct link_events *up, void *arg, struct err *err)
{
	begin(g, up, arg, SUPERVISOR_FD);
	enum err_code rc = supervised_hello(&g->link.sup, err);
	if (rc != ERR_OK)
		return err_wrap(err, "not started by pgregent");
	int64_t until_ms = clock_boot_ms() + WELCOME_WAIT_MS;
	for (;;) {
		struct ipc_msg m;
		rc = ipc_recv(g->link.sup.fd, ROLE_SUPERVISOR, ROLE_WORKER, &g->link.rx, &m, err);
		if (rc == ERR_OK && m.type == MSG_WELCOME)
			break;
		if (rc == ERR_OK)
			continue; /* nothing else can come before it */
		if (rc != ERR_AGAIN)
			return rc;
		int64_t left_ms = until_ms - clock_boot_ms();
		struct pollfd p = { .fd = g->link.sup.fd, .events = POLLIN };
		if (left_ms <= 0 || poll(&p, 1, (int)left_ms) == 0)
			return err_set(err, ERR_TIMEOUT, 0,
				"no WELCOME message from the supervisor within %d ms",
				WELCOME_WAIT_MS);
	}
	memcpy(&g->welcome, g->link.rx.bytes + sizeof(struct ipc_hdr), sizeof(g->welcome));
	if (!supervised_welcome(&g->link.sup, &g->welcome))
		return err_set(err, ERR_PROTO, 0, "malformed WELCOME message");
	g->link.paused = g->welcome.policy == POLICY_PAUSED;
	return ERR_OK;
}

enum err_code link_start(struct worker_base *g, struct err *err)
{
	enum err_code rc = supervised_listen(&g->link.sup, err);
	if (rc == ERR_OK)
		supervised_ready(&g->link.sup);
	return rc;
}

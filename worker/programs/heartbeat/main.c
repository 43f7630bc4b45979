/* pgregent-heartbeat: exchanges the datagrams of the short lease with the other members, and passes
 * each grant to the supervisor on descriptor 3. It outlives the worker that configures it, and
 * exits with the supervisor. A stalled disk must not delay it, so it opens no file and does not
 * log; the worker logs what its reports say. */
#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/socket.h>

#include "common/core/clock.h"
#include "common/core/fd.h"
#include "common/core/ipc/ipc.h"
#include "common/core/loop.h"
#include "worker/programs/heartbeat/udp.h"
#include "worker/programs/heartbeat/wire.h"

#define SUPERVISOR_SOCKET 3
#define REPORT_MS	  2000 /* the worker replaces a process that does not report */
#define OPEN_AGAIN_MS	  200  /* the previous process may still have the port */
/* This process has real-time priority, so a flood of datagrams must leave time for others. */
#define DATAGRAMS_A_TURN 128
#define FLOOD_PAUSE_MS	 2

struct program {
	struct loop loop;
	struct ipc_rx rx;
	int worker_fd; /* -1 = none */
	struct wire_identity self;
	struct heartbeat_roster roster;
	struct wire_peer peers[HEARTBEAT_PEERS];
	struct heartbeat_address addresses[HEARTBEAT_PEERS];
	unsigned peer_count;
	struct udp udp;
	struct exchange exchange;
	struct exchange_output output;
	bool report_due;
	bool reports_whole; /* a worker of an earlier release knows only the shorter report */
	int64_t granted_ms; /* the newest that the supervisor has got */
	struct loop_timer tick_timer, report_timer, socket_timer;
};

/* A message that does not fit into a queue is dropped, because a newer one follows. */
static void send_message(
	int fd, enum msg_type type, const void *payload, const void *tail, size_t size)
{
	if (fd >= 0 && ipc_send(fd, type, 0, payload, tail, size, NULL, 0, NULL) != ERR_OK)
		return;
}

static void carry_out(struct program *p)
{
	const struct exchange_output *out = &p->output;
	uint8_t bytes[WIRE_DATAGRAM_BYTES];
	if (out->granted_ms > p->granted_ms) {
		struct msg_grant grant = { .epoch = p->exchange.own.epoch,
			.sent_at_ms = out->granted_ms };
		p->granted_ms = out->granted_ms;
		send_message(SUPERVISOR_SOCKET, MSG_GRANT, &grant, NULL, 0);
	}
	for (const struct datagram *d = out->datagrams; d < out->datagrams + out->count; d++) {
		for (unsigned i = 0; i < p->peer_count; i++) {
			if (p->peers[i].id != d->to)
				continue;
			wire_encode(d, &p->peers[i], bytes);
			udp_send(&p->udp, &p->addresses[i], bytes, sizeof(bytes));
		}
	}
	p->report_due |= out->reports;
}

/* ---- the network ---- */

static void on_socket_timer(struct loop *l, void *arg);

static void on_datagrams(struct loop *l, int fd, short revents, void *arg)
{
	struct program *p = arg;
	uint8_t bytes[WIRE_DATAGRAM_BYTES + 1];
	struct datagram d;
	(void)revents;
	for (unsigned i = 0; i < DATAGRAMS_A_TURN; i++) {
		ssize_t size = recv(fd, bytes, sizeof(bytes), 0);
		if (size < 0)
			return;
		if (!wire_decode(bytes, (size_t)size, p->peers, p->peer_count, &d))
			continue;
		exchange_receive(&p->exchange, &d, clock_boot_ms(), &p->output);
		carry_out(p);
	}
	loop_fd_remove(l, fd);
	loop_timer_set(l, &p->socket_timer, clock_boot_ms() + FLOOD_PAUSE_MS, on_socket_timer, p);
}

static void on_socket_timer(struct loop *l, void *arg)
{
	struct program *p = arg;
	int failure = p->udp.fd < 0 ? udp_open(&p->udp, &p->roster.listen) : 0;
	if (failure == 0 && loop_fd_set(l, p->udp.fd, POLLIN, on_datagrams, p, NULL) != ERR_OK)
		failure = ENOMEM;
	if (failure != 0)
		loop_timer_set(
			l, &p->socket_timer, clock_boot_ms() + OPEN_AGAIN_MS, on_socket_timer, p);
	p->exchange.report.socket_errno = failure;
}

/* ---- the worker ---- */

static void take_roster(struct program *p, const struct heartbeat_roster *roster)
{
	uint64_t ids[HEARTBEAT_PEERS] = { 0 };
	bool moves = memcmp(&roster->listen, &p->roster.listen, sizeof(roster->listen)) != 0;
	p->roster = *roster;
	p->peer_count = 0;
	for (unsigned i = 0; i < roster->count && i < HEARTBEAT_PEERS; i++) {
		struct wire_peer *peer = &p->peers[p->peer_count];
		if (!wire_peer_init(peer, &p->self, roster->members[i].key))
			continue;
		ids[p->peer_count] = peer->id;
		p->addresses[p->peer_count++] = roster->members[i].address;
	}
	exchange_set_peers(&p->exchange, ids, p->peer_count, roster->lease_ms);
	if (!moves)
		return;
	loop_fd_remove(&p->loop, p->udp.fd);
	fd_close(&p->udp.fd);
	on_socket_timer(&p->loop, p);
}

static bool take_tail(const struct ipc_msg *m, void *out, size_t size)
{
	if (m->tail_len == size)
		memcpy(out, m->tail, size);
	return m->tail_len == size;
}

static void close_worker(struct program *p)
{
	loop_fd_remove(&p->loop, p->worker_fd);
	fd_close(&p->worker_fd);
	p->reports_whole = false;
}

static void on_worker(struct loop *l, int fd, short revents, void *arg)
{
	struct program *p = arg;
	struct ipc_msg m;
	struct heartbeat_roster roster;
	struct short_lease lease;
	(void)l;
	(void)revents;
	enum err_code rc = ipc_recv(fd, ROLE_WORKER, ROLE_HEARTBEAT, &p->rx, &m, NULL);
	if (rc == ERR_AGAIN)
		return;
	if (rc == ERR_OK && m.type == MSG_HEARTBEAT_ROSTER &&
		take_tail(&m, &roster, sizeof(roster)))
		take_roster(p, &roster);
	else if (rc == ERR_OK && m.type == MSG_HEARTBEAT_LEASE &&
		 take_tail(&m, &lease, sizeof(lease)))
		exchange_set_lease(&p->exchange, &lease);
	else if (rc == ERR_OK && m.type == MSG_HEARTBEAT_WANT_WHOLE)
		p->reports_whole = true;
	else
		close_worker(p);
	p->report_due = true;
}

static void on_supervisor(struct loop *l, int fd, short revents, void *arg)
{
	struct program *p = arg;
	struct ipc_msg m;
	(void)revents;
	enum err_code rc = ipc_recv(fd, ROLE_SUPERVISOR, ROLE_HEARTBEAT, &p->rx, &m, NULL);
	if (rc == ERR_AGAIN)
		return;
	if (rc != ERR_OK || m.fd_count != 1) {
		loop_stop(l);
		return;
	}
	close_worker(p);
	p->worker_fd = m.fds[0];
	p->report_due = true;
	if (loop_fd_set(l, p->worker_fd, POLLIN, on_worker, p, NULL) != ERR_OK)
		close_worker(p);
}

/* ---- time ---- */

/* The loop calls after_turn() next. */
static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	(void)arg;
}

static void report(struct program *p, int64_t now_ms)
{
	struct heartbeat_report r = p->exchange.report;
	memcpy(r.key, p->self.public_key, sizeof(r.key));
	r.id = p->udp.fd >= 0 ? r.id : 0;
	if (p->reports_whole)
		send_message(p->worker_fd, MSG_HEARTBEAT_WHOLE_REPORT, NULL, &r, sizeof(r));
	else
		send_message(
			p->worker_fd, MSG_HEARTBEAT_REPORT, NULL, &r, HEARTBEAT_REPORT_FIRST_BYTES);
	p->report_due = false;
	loop_timer_set(&p->loop, &p->report_timer, now_ms + REPORT_MS, on_timer, p);
}

/* The datagrams of this turn have been read, so a process that was frozen does not vote against a
 * leader whose requests were waiting. */
static void after_turn(struct loop *l, void *arg)
{
	struct program *p = arg;
	int64_t now_ms = clock_boot_ms();
	exchange_tick(&p->exchange, now_ms, &p->output);
	carry_out(p);
	if (p->report_due || p->report_timer.at_ms == 0)
		report(p, now_ms);
	int64_t next_ms = exchange_next_ms(&p->exchange);
	if (next_ms == INT64_MAX)
		loop_timer_stop(l, &p->tick_timer);
	else
		loop_timer_set(l, &p->tick_timer, next_ms, on_timer, p);
}

/* Both are optional: the supervisor logs if this machine refuses them. Signals for the whole
 * control group must not end the grants before the agent has stopped PostgreSQL. */
static void prepare_process(void)
{
	static const int ignored[] = { SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGPIPE };
	struct sched_param lowest = { .sched_priority = 1 };
	(void)sched_setscheduler(0, SCHED_FIFO | SCHED_RESET_ON_FORK, &lowest);
	(void)mlockall(MCL_CURRENT);
	for (unsigned i = 0; i < sizeof(ignored) / sizeof(ignored[0]); i++)
		signal(ignored[i], SIG_IGN);
}

int main(void)
{
	static struct program p = { .worker_fd = -1, .udp.fd = -1 };
	struct err err = ERR_INIT;
	loop_init(&p.loop);
	p.loop.after_turn = after_turn;
	p.loop.after_arg = &p;
	enum err_code rc = loop_fd_set(&p.loop, SUPERVISOR_SOCKET, POLLIN, on_supervisor, &p, &err);
	if (rc == ERR_OK &&
		getrandom(p.self.private_key, HEARTBEAT_KEY_BYTES, 0) != HEARTBEAT_KEY_BYTES)
		rc = err_set(&err, ERR_SYS, errno, "getrandom");
	if (rc == ERR_OK) {
		wire_derive_public_key(&p.self);
		exchange_init(&p.exchange, heartbeat_id(p.self.public_key));
		prepare_process();
		rc = loop_run(&p.loop, &err);
	}
	if (rc != ERR_OK)
		fprintf(stderr, "pgregent-heartbeat, which only pgregent starts: %s\n", err.text);
	loop_done(&p.loop);
	return rc != ERR_OK;
}

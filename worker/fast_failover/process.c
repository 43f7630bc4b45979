/* Has the supervisor start pgregent-heartbeat, reads its reports, and replaces it when it exits or
 * does not report. Worker process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/fd.h"
#include "common/core/ipc/heartbeat_contract.h"
#include "common/core/log.h"
#include "worker/fast_failover/fast_failover.h"

#define SILENT_MS      5000
#define START_MS       1000 /* between two requests for a process */
#define REPORTS_A_TURN 512  /* more than the socket holds, so the rules see the newest */

static void take_report(struct fast_failover *ff, const struct heartbeat_report *report)
{
	if (report->id != ff->link.report.id)
		stale_member(ff->g);
	ff->link.report = *report;
	ff->link.heard_ms = clock_boot_ms();
}

static void close_link(struct fast_failover *ff)
{
	struct heartbeat_link *l = &ff->link;
	if (!l->connected)
		return;
	loop_fd_remove(&ff->g->loop, l->fd);
	fd_close(&l->fd);
	l->connected = false;
	take_report(ff, &(struct heartbeat_report){ .id = 0 });
}

void heartbeat_link_replace(struct fast_failover *ff, const char *why)
{
	log_warning("starting a new pgregent-heartbeat: %s", why);
	ff->link.next_op = HEARTBEAT_REPLACE;
	close_link(ff);
}

void heartbeat_link_read(struct fast_failover *ff)
{
	for (unsigned i = 0; i < REPORTS_A_TURN && ff->link.connected; i++) {
		struct heartbeat_report report = { .id = 0 };
		struct ipc_msg m;
		enum err_code rc = ipc_recv(
			ff->link.fd, ROLE_HEARTBEAT, ROLE_WORKER, &ff->g->link.rx, &m, NULL);
		if (rc == ERR_AGAIN)
			return;
		bool is_whole = rc == ERR_OK && m.type == MSG_HEARTBEAT_WHOLE_REPORT;
		size_t size = is_whole ? sizeof(report) : HEARTBEAT_REPORT_FIRST_BYTES;
		if (rc != ERR_OK || m.tail_len != size) {
			heartbeat_link_replace(
				ff, rc == ERR_OK ? "it is of another release" : "it has exited");
			return;
		}
		memcpy(&report, m.tail, size);
		take_report(ff, &report);
	}
}

static void on_reports(struct loop *loop, int fd, short revents, void *arg)
{
	(void)loop;
	(void)fd;
	(void)revents;
	heartbeat_link_read(arg);
}

void heartbeat_link_take(struct fast_failover *ff, int fd)
{
	struct err err = ERR_INIT;
	close_link(ff);
	ff->link = (struct heartbeat_link){ .connected = true,
		.fd = fd,
		.order_at_ms = ff->link.order_at_ms,
		.heard_ms = clock_boot_ms() };
	ff->roster_serial = 0;
	if (loop_fd_set(&ff->g->loop, fd, POLLIN, on_reports, ff, &err) != ERR_OK)
		heartbeat_link_replace(ff, err.text);
	heartbeat_link_send(ff, MSG_HEARTBEAT_WANT_WHOLE, NULL, 0);
	/* The process may still ask for a lease that ended while there was no connection. */
	if (ff->arming.phase == ARMING_OFF)
		heartbeat_link_send(
			ff, MSG_HEARTBEAT_LEASE, &ff->arming.lease, sizeof(ff->arming.lease));
}

void heartbeat_link_send(
	struct fast_failover *ff, enum msg_type type, const void *tail, size_t size)
{
	struct err err = ERR_INIT;
	if (ff->link.connected &&
		ipc_send(ff->link.fd, type, 0, NULL, tail, size, NULL, 0, &err) != ERR_OK)
		heartbeat_link_replace(ff, err.text);
}

static void order(struct fast_failover *ff, uint32_t op)
{
	struct msg_heartbeat_process m = { .op = op };
	(void)link_send(ff->g, MSG_HEARTBEAT_PROCESS, 0, &m, NULL, 0, NULL, 0);
}

int64_t heartbeat_link_follow(struct fast_failover *ff, bool wanted, int64_t now_ms)
{
	struct heartbeat_link *l = &ff->link;
	if (!wanted) {
		close_link(ff);
		if (!l->stopped)
			order(ff, HEARTBEAT_STOP);
		l->stopped = true;
		return INT64_MAX;
	}
	l->stopped = false;
	if (l->connected && now_ms >= l->heard_ms + SILENT_MS)
		heartbeat_link_replace(ff, "it does not respond");
	if (!l->connected && now_ms >= l->order_at_ms) {
		l->order_at_ms = now_ms + START_MS;
		order(ff, l->next_op != 0 ? l->next_op : HEARTBEAT_CONNECT);
	}
	return l->connected ? l->heard_ms + SILENT_MS : l->order_at_ms;
}

/* Has the supervisor start pgregent-vip, sends it one order at a time, and replaces it when it
 * exits or does not respond. Worker process. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/core/ipc/bigtail.h"
#include "common/core/ipc/vip_contract.h"
#include "worker/vip/vip.h"

#define RESPONSE_MS 2000
#define START_MS    1000 /* between two requests for a new process */

void vip_link_close(struct vip *v)
{
	struct vip_link *l = &v->link;
	if (!l->connected)
		return;
	loop_fd_remove(&v->g->loop, l->fd);
	fd_close(&l->fd);
	l->connected = l->can_wake = false;
	l->op = 0;
}

static void set_failure(struct vip *v, const char *text)
{
	if (!str_eq(v->link.failure, text))
		turn_want(v->g, "virtual IP");
	utf8_copy(v->link.failure, sizeof(v->link.failure), text);
}

static void lose(struct vip *v, const char *why)
{
	if (!str_eq(v->link.failure, why))
		log_warning("%s: starting a new one", why);
	set_failure(v, why);
	vip_take_process_loss(&v->lease, clock_boot_ms());
	vip_link_close(v);
}

static void take_state(struct vip *v, const struct msg_vip *state)
{
	struct vip_link *l = &v->link;
	bool present = state->present != 0, contested = state->present == VIP_CONTESTED;
	bool failed = state->failure[0] != '\0' && !contested;
	if (contested != (l->rival[0] != '\0'))
		turn_want(v->g, "virtual IP");
	utf8_copy(l->rival, sizeof(l->rival), contested ? state->failure : "");
	if (l->op == VIP_SET && present && !v->lease.present)
		event(v->g, EVENT_VIP_ADDED, .setting = v->set.address);
	else if (l->op == VIP_REMOVE && !failed && v->lease.present)
		event(v->g, EVENT_VIP_REMOVED, .setting = v->set.address);
	if (v->lease.present != present)
		stale_page(v->g);
	/* An address that something else has configured here would stay on this machine, so a
	 * change of leader would only take the primary away from its clients. */
	bool link_works = l->op != VIP_SET && str_starts(state->failure, VIP_IN_USE);
	vip_take_state(&v->lease, l->op, present, failed && !link_works, clock_boot_ms());
	l->op = 0;
	l->can_wake = state->until_ms == VIP_WAKE_KNOWN;
	utf8_copy(l->interface, sizeof(l->interface), state->interface);
	/* Only the next VIP_SET shows whether the address is still in use. */
	if (failed || (!v->lease.set_failed && v->lease.link_failed_ms == 0))
		set_failure(v, failed ? state->failure : "");
}

static void take_lapse(struct vip *v)
{
	log_warning(
		"the virtual IP has disappeared from this machine, probably because the agent was stalled address=%s",
		v->set.address);
	vip_take_lapse(&v->lease);
	stale_page(v->g);
}

static void on_response(struct loop *loop, int fd, short revents, void *arg)
{
	struct vip *v = arg;
	struct ipc_msg m;
	struct err err = ERR_INIT;
	(void)loop;
	(void)revents;
	enum err_code rc = ipc_recv(fd, ROLE_VIP, ROLE_WORKER, &v->g->link.rx, &m, &err);
	const struct msg_vip *state = rc == ERR_OK ? m.payload : NULL;
	if (state != NULL && state->op == VIP_LAPSED)
		take_lapse(v);
	else if (state != NULL && state->op == v->link.op &&
		 ipc_str_ok(state->failure, sizeof(state->failure)) &&
		 ipc_str_ok(state->interface, sizeof(state->interface)))
		take_state(v, state);
	else if (rc != ERR_AGAIN)
		lose(v, "pgregent-vip has exited");
}

void vip_link_take(struct vip *v, int fd)
{
	struct err err = ERR_INIT;
	vip_link_close(v);
	v->link.fd = fd;
	v->link.connected = true;
	if (loop_fd_set(&v->g->loop, fd, POLLIN, on_response, v, &err) != ERR_OK)
		lose(v, err.text);
}

bool vip_link_ready(struct vip *v, int64_t now_ms, int64_t *wake_ms)
{
	struct vip_link *l = &v->link;
	if ((v->g->welcome.poolers & WELCOME_VIP_KNOWN) == 0) {
		set_failure(v, "the running supervisor is of an earlier release");
		return false;
	}
	if (l->op != 0 && now_ms >= l->ordered_ms + RESPONSE_MS)
		lose(v, "pgregent-vip does not respond");
	if (!l->connected && now_ms >= l->start_ms) {
		l->start_ms = now_ms + START_MS;
		(void)link_send(v->g, MSG_VIP_START, 0, NULL, NULL, 0, NULL, 0);
	}
	if (l->connected && l->op == 0)
		return true;
	int64_t end_ms = l->connected ? l->ordered_ms + RESPONSE_MS : l->start_ms;
	*wake_ms = end_ms < *wake_ms ? end_ms : *wake_ms;
	return false;
}

void vip_link_order(struct vip *v, const struct vip_plan *plan)
{
	struct msg_vip order = { .op = plan->order,
		.present = VIP_CONTESTED,
		.until_ms = plan->until_ms,
		.lifetime_max_s = plan->lifetime_max_s };
	struct err err = ERR_INIT;
	memcpy(order.address, v->set.address, sizeof(order.address));
	memcpy(order.interface, v->set.interface, sizeof(order.interface));
	v->link.op = plan->order;
	v->link.ordered_ms = clock_boot_ms();
	if (ipc_send(v->link.fd, MSG_VIP_ORDER, 0, &order, NULL, 0, NULL, 0, &err) != ERR_OK)
		lose(v, "pgregent-vip has exited");
}

/* A failure does not replace the process: the address matters more than these packets. */
enum err_code vip_link_wake(struct vip *v, const struct client_set *dead, struct err *err)
{
	struct msg_vip order = { 0 };
	AUTO_FD fd = -1;
	if (!v->link.can_wake)
		return err_set(
			err, ERR_STATE, 0, "pgregent-vip is starting, or is of an earlier release");
	memcpy(order.address, v->set.address, sizeof(order.address));
	memcpy(order.interface, v->set.interface, sizeof(order.interface));
	enum err_code rc = bigtail_make(dead->rows, dead->count * sizeof(*dead->rows), &fd, err);
	return rc != ERR_OK ? rc
			    : ipc_send(v->link.fd, MSG_VIP_WAKE, 0, &order, NULL, 0, &fd, 1, err);
}

/* pgregent-vip: adds and removes the virtual IP, and wakes its clients, as the worker orders it on
 * descriptor 3. It is the only process that uses CAP_NET_ADMIN and CAP_NET_RAW, and it makes no
 * decision. It exits with its worker and leaves the address, which the next worker renews or the
 * kernel removes. */
#include <linux/capability.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/fd.h"
#include "common/core/ipc/ipc.h"
#include "common/core/log.h"
#include "common/core/loop.h"
#include "common/core/str.h"
#include "common/core/ipc/vip_contract.h"
#include "worker/programs/vip/lifetime.h"
#include "worker/programs/vip/wake.h"

#define WORKER_FD 3

/* The worker takes a failure of VIP_ASK for a fault of this machine. So a kernel that has refused
 * the address is reported there too, and gets another try after this time. */
#define REFUSAL_MS 60000

/* While this machine has the address, it asks the subnet for it beside the orders. */
#define ASK_EVERY_MS  2000
#define RESPONSE_MS   100
#define SILENT_ROUNDS 3 /* one probe may be lost */

struct rivals {
	struct address address;
	struct loop_timer timer;
	int fd;		      /* -1 between two rounds */
	unsigned rounds_left; /* for which `who` is still reported */
	struct err who;
};

struct program {
	struct loop loop;
	struct ipc_rx rx;
	struct lifetime lifetime;
	struct err refusal;
	int64_t refused_until_ms;
	struct rivals rivals;
	struct waker waker;
};

static enum err_code check_capabilities(struct err *err)
{
	struct __user_cap_header_struct head = { .version = _LINUX_CAPABILITY_VERSION_3 };
	struct __user_cap_data_struct have[2] = { 0 };
	uint32_t needed = 1u << CAP_NET_ADMIN | 1u << CAP_NET_RAW;
	if (syscall(SYS_capget, &head, have) == 0 && (have[0].effective & needed) == needed)
		return ERR_OK;
	return err_set(err, ERR_DENIED, 0,
		"the agent was started without the capabilities CAP_NET_ADMIN and CAP_NET_RAW, or before it had the section vip");
}

static void on_lapse(void *arg)
{
	struct msg_vip state = { .op = VIP_LAPSED };
	struct err ignored = ERR_INIT;
	struct program *p = arg;
	if (ipc_send(WORKER_FD, MSG_VIP_STATE, 0, &state, NULL, 0, NULL, 0, &ignored) != ERR_OK)
		loop_stop(&p->loop);
}

static void on_frame(struct loop *l, int fd, short revents, void *arg)
{
	struct rivals *r = arg;
	(void)l;
	(void)revents;
	if (neighbours_take_rival(fd, &r->address, &r->who))
		r->rounds_left = SILENT_ROUNDS;
}

static void end_round(struct program *p)
{
	if (p->rivals.fd >= 0)
		loop_fd_remove(&p->loop, p->rivals.fd);
	fd_close(&p->rivals.fd);
}

/* Begins and ends the rounds in turn, until the address is gone. */
static void on_round(struct loop *l, void *arg)
{
	struct program *p = arg;
	struct rivals *r = &p->rivals;
	const struct msg_vip *last = &p->lifetime.order;
	struct err err = ERR_INIT;
	if (r->fd >= 0) {
		end_round(p);
	} else if (address_find(&r->address, last->address, last->interface, &err) == ERR_OK &&
		   r->address.present) {
		r->rounds_left -= r->rounds_left > 0;
		r->fd = neighbours_ask(&r->address);
		if (r->fd >= 0 && loop_fd_set(l, r->fd, POLLIN, on_frame, r, &err) != ERR_OK)
			fd_close(&r->fd);
	} else {
		r->rounds_left = 0;
		return;
	}
	loop_timer_set(l, &r->timer, clock_boot_ms() + (r->fd >= 0 ? RESPONSE_MS : ASK_EVERY_MS),
		on_round, p);
}

/* An address that is here outlasts a loss of the carrier, so that its connections can resume. */
static enum err_code set(
	struct program *p, const struct msg_vip *order, struct address *a, struct err *err)
{
	if (!a->present &&
		(neighbours_check_link(a, err) != ERR_OK || neighbours_probe(a, err) != ERR_OK))
		return err->code;
	if (lifetime_set(&p->lifetime, order, a, err) != ERR_OK) {
		p->refusal = *err;
		p->refused_until_ms = clock_boot_ms() + REFUSAL_MS;
		return err->code;
	}
	p->refused_until_ms = 0;
	if (a->present && p->rivals.timer.at_ms == 0)
		loop_timer_set(
			&p->loop, &p->rivals.timer, clock_boot_ms() + ASK_EVERY_MS, on_round, p);
	return ERR_OK;
}

static enum err_code carry_out(
	struct program *p, const struct msg_vip *order, struct address *a, struct err *err)
{
	enum err_code rc = address_find(a, order->address, order->interface, err);
	if (order->op == VIP_REMOVE) {
		lifetime_stop(&p->lifetime);
		end_round(p);
		p->rivals.rounds_left = 0;
		return a->present ? address_remove(a, err) : rc == ERR_SYS ? rc : ERR_OK;
	}
	if (rc == ERR_OK)
		rc = check_capabilities(err);
	if (rc == ERR_OK && order->op == VIP_SET)
		rc = set(p, order, a, err);
	if (rc == ERR_OK && clock_boot_ms() < p->refused_until_ms) {
		*err = p->refusal;
		return err->code;
	}
	if (rc == ERR_OK)
		rc = neighbours_check_link(a, err);
	return rc == ERR_OK && a->present && order->op != VIP_ASK ? neighbours_announce(a, err)
								  : rc;
}

static void on_order(struct loop *l, int fd, short revents, void *arg)
{
	struct program *p = arg;
	struct ipc_msg m;
	struct address a;
	struct err err = ERR_INIT;
	(void)revents;
	enum err_code rc = ipc_recv(fd, ROLE_WORKER, ROLE_VIP, &p->rx, &m, &err);
	if (rc == ERR_AGAIN)
		return;
	const struct msg_vip *order = rc == ERR_OK ? m.payload : NULL;
	if (order == NULL || !ipc_str_ok(order->address, sizeof(order->address)) ||
		!ipc_str_ok(order->interface, sizeof(order->interface))) {
		loop_stop(l);
		return;
	}
	if (m.type == MSG_VIP_WAKE) {
		wake_begin(&p->waker, l, order, m.fd_count > 0 ? m.fds[0] : -1);
		for (int i = 0; i < m.fd_count; i++)
			close(m.fds[i]);
		return;
	}
	struct msg_vip state = { .op = order->op, .until_ms = VIP_WAKE_KNOWN };
	bool failed = carry_out(p, order, &a, &err) != ERR_OK;
	bool contested = !failed && a.present && p->rivals.rounds_left > 0 &&
			 order->present == VIP_CONTESTED;
	if (failed || contested)
		snprintf(state.failure, sizeof(state.failure), "%s",
			failed ? err.text : p->rivals.who.text);
	state.present = contested ? VIP_CONTESTED : a.present;
	memcpy(state.interface, a.link_name, sizeof(state.interface));
	if (ipc_send(fd, MSG_VIP_STATE, m.id, &state, NULL, 0, NULL, 0, &err) != ERR_OK)
		loop_stop(l);
}

/* A late renewal of the lifetime costs the address. Both calls are optional, and the supervisor
 * logs if this machine refuses them. */
static void run_before_others(void)
{
	struct sched_param lowest = { .sched_priority = 1 };
	(void)sched_setscheduler(0, SCHED_FIFO | SCHED_RESET_ON_FORK, &lowest);
	(void)mlockall(MCL_CURRENT);
}

int main(void)
{
	static struct program p;
	struct err err = ERR_INIT;
	p.rivals.fd = -1;
	p.lifetime = (struct lifetime){ .loop = &p.loop, .on_lapse = on_lapse, .arg = &p };
	run_before_others();
	log_open("pgregent-vip: ", 2, LOG_INFO);
	loop_init(&p.loop);
	bool ok = loop_fd_set(&p.loop, WORKER_FD, POLLIN, on_order, &p, &err) == ERR_OK &&
		  loop_run(&p.loop, &err) == ERR_OK;
	if (!ok)
		fprintf(stderr, "pgregent-vip, which only pgregent starts: %s\n", err.text);
	lifetime_leave(&p.lifetime);
	wake_done(&p.waker);
	loop_done(&p.loop);
	return !ok;
}

#include "worker/programs/vip/lifetime.h"

#include <stdio.h>

#include "common/core/clock.h"
#include "common/core/ipc/vip_contract.h"

#define CALL_MS	 200 /* of the margin, for the system call that sets the lifetime */
#define RENEWALS 4   /* in one limited lifetime */

static bool is_present(const struct lifetime *lt, struct address *a)
{
	struct err ignored = ERR_INIT;
	return address_find(a, lt->order.address, lt->order.interface, &ignored) == ERR_OK &&
	       a->present;
}

/* The kernel's own timer does not count the time for which the machine was suspended. */
static void on_expiry(struct loop *l, void *arg)
{
	struct lifetime *lt = arg;
	struct address a;
	struct err err = ERR_INIT;
	loop_timer_stop(l, &lt->renewal);
	if (is_present(lt, &a) && address_remove(&a, &err) != ERR_OK)
		fprintf(stderr, "pgregent-vip: %s\n", err.text);
}

/* An address that is gone stays so, because only the worker knows if this member may add it. */
static void renew(struct lifetime *lt)
{
	struct address a;
	struct err err = ERR_INIT;
	if (!is_present(lt, &a))
		lt->on_lapse(lt->arg);
	else if (vip_lifetime_s(lt->order.until_ms - clock_boot_ms()) > 0 &&
		 lifetime_set(lt, &lt->order, &a, &err) != ERR_OK)
		fprintf(stderr, "pgregent-vip: %s\n", err.text);
}

static void on_renewal(struct loop *l, void *arg)
{
	(void)l;
	renew(arg);
}

enum err_code lifetime_set(
	struct lifetime *lt, const struct msg_vip *order, struct address *a, struct err *err)
{
	int64_t lifetime_s = vip_lifetime_s(order->until_ms - clock_boot_ms());
	bool is_limited = order->lifetime_max_s != 0 && order->lifetime_max_s < lifetime_s;
	if (is_limited)
		lifetime_s = order->lifetime_max_s;
	if (lifetime_s > 0 && address_set(a, (unsigned)lifetime_s, err) != ERR_OK)
		return err->code;
	loop_timer_stop(lt->loop, &lt->renewal);
	/* The lifetime counts from the system call, which may have been delayed. */
	if (lifetime_s <= 0 ||
		vip_lifetime_s(order->until_ms + CALL_MS - clock_boot_ms()) < lifetime_s)
		return a->present ? address_remove(a, err) : ERR_OK;
	lt->order = *order;
	loop_timer_set(lt->loop, &lt->expiry, order->until_ms - VIP_MARGIN_MS / 2, on_expiry, lt);
	if (is_limited)
		loop_timer_set(lt->loop, &lt->renewal,
			clock_boot_ms() + lifetime_s * 1000 / RENEWALS, on_renewal, lt);
	return ERR_OK;
}

void lifetime_stop(struct lifetime *lt)
{
	loop_timer_stop(lt->loop, &lt->expiry);
	loop_timer_stop(lt->loop, &lt->renewal);
}

void lifetime_leave(struct lifetime *lt)
{
	lt->order.lifetime_max_s = 0;
	if (lt->renewal.at_ms != 0)
		renew(lt);
}

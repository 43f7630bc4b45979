/* See renewal.h. Worker process. */
#include "worker/postgres/operations/lifecycle/renewal.h"

#include "common/core/clock.h"
#include "common/core/log.h"

#define POLL_MS 50

static bool must_wait(const struct seq_renewal *s)
{
	return !s->co.cancelled && clock_boot_ms() < s->until_ms &&
	       s->overdue_lease_until(s->arg) != 0;
}

void seq_renewal_step(struct co *co)
{
	struct seq_renewal *s = (struct seq_renewal *)co;
	CO_BEGIN(co);
	s->until_ms = s->overdue_lease_until(s->arg);
	if (must_wait(s))
		log_info("the restart waits for the DCS to renew the leader lease");
	while (must_wait(s)) {
		co_sleep(co, POLL_MS);
		CO_WAIT(co);
	}
	CO_RETURN(co, true, "done");
	CO_END(co);
}

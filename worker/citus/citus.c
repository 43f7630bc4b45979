/* See citus.h. */
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "worker/citus/parts.h"

enum err_code citus_start(struct citus **out, const struct citus_setup *setup, struct err *err)
{
	const struct settings *set = &setup->g->set;
	if (!set->citus)
		return ERR_OK;
	struct citus *ct = calloc(1, sizeof(*ct));
	if (ct == NULL)
		return err_set(err, ERR_NOMEM, 0, "citus");
	ct->in = *setup;
	*out = ct; /* for the life of the process */
	log_info("member of a Citus cluster group=%d database=%s", set->citus_group,
		set->citus_database);
	enum err_code rc =
		set->citus_group == CITUS_COORDINATOR ? coordinator_start(ct, err) : ERR_OK;
	return rc == ERR_OK ? reader_start(ct, err) : rc;
}

bool citus_leads(const struct citus *ct)
{
	const struct keeper *k = &ct->in.store->keeper;
	int64_t now_ms = clock_boot_ms();
	enum ha_lock lock = keeper_lock(k, now_ms);
	/* One slow renewal must not end a transaction that holds queries. */
	bool usable = lock == LOCK_HELD || (lock == LOCK_UNCERTAIN && now_ms < keeper_gentle_ms(k));
	return usable && !ct->in.g->set.standby_cluster && !ct->in.pg->bootstrapping &&
	       cluster_init_valid(ct->in.store->c);
}

bool citus_serves(const struct citus *ct)
{
	return ct->in.pg->role == PG_ROLE_PRIMARY && ct->in.pg->state == PG_STATE_RUNNING;
}

void citus_follow(struct citus *ct, bool promoting)
{
	if (ct == NULL)
		return;
	ct->promoting = promoting;
	if (ct->coordinator != NULL)
		coordinator_follow(ct);
	else
		announce_follow(ct);
}

void reader_ended(struct citus *ct)
{
	if (ct->coordinator != NULL)
		coordinator_take_read(ct);
	else
		announce_follow(ct);
	stale_page(ct->in.g);
}

struct citus_troubles citus_troubles_of(const struct citus *ct)
{
	struct citus_troubles t = { .unconfirmed = NULL };
	if (ct == NULL)
		return t;
	const struct citus_announce *a = &ct->announce;
	if (ct->coordinator != NULL)
		coordinator_troubles(ct, &t);
	else if (a->state.event == CITUS_AFTER_PROMOTE && a->state.retry_at_ms != 0)
		t.unconfirmed = a->failure;
	return t;
}

uint64_t citus_serial(const struct citus *ct)
{
	return ct != NULL ? ct->reader.ended : 0;
}

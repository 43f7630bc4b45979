/* Carries out what the keeper's rules say (worker/ha/lease/keeper_rules): renewals to the store,
 * reports to the supervisor. Worker process. It decides nothing. */
#include <stdlib.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/ipc/shm_layout.h"
#include "worker/store/keeper.h"

static void run(struct store *st, const struct keeper_event *ev);

/* Reports that stay without an answer: the supervisor is frozen or gone, and what it does not
 * enforce must not be held. */
static void watch_supervisor(struct store *st)
{
	int64_t now_ms = clock_boot_ms(),
		limit_ms = st->g->set.ttl_ms / 6 > 1000 ? st->g->set.ttl_ms / 6 : 1000;
	if (st->keeper.seq == st->keeper.ack_seq) {
		st->unacked_since_ms = 0;
		return;
	}
	if (st->unacked_since_ms == 0)
		st->unacked_since_ms = now_ms;
	if (!st->sup_silent && now_ms - st->unacked_since_ms >= limit_ms) {
		log_error("the supervisor does not respond: not renewing the lease");
		st->sup_silent = true;
		struct keeper_event ev = { .kind = KEEPER_SUPERVISOR, .alive = false };
		run(st, &ev);
	}
}

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	struct store *st = arg;
	watch_supervisor(st);
	struct keeper_event ev = { .kind = KEEPER_TICK };
	run(st, &ev);
}

static enum ha_outcome outcome_of(enum dcs_outcome o)
{
	switch (o) {
	case DCS_OK: return HA_OUT_OK;
	case DCS_CONFLICT: return HA_OUT_CONFLICT;
	case DCS_DENIED: return HA_OUT_DENIED;
	case DCS_UNKNOWN: return HA_OUT_UNKNOWN;
	}
	return HA_OUT_UNKNOWN;
}

struct sent {
	struct store *st;
	enum keeper_op op;
	uint32_t epoch;
	bool repeat;
	void (*status_written)(void *arg); /* may be NULL */
	void *status_arg;
};

/* since_ms: when the first of the renewals was sent that this answer ends; repeats belong to it. */
static void count_renewal(struct store *st, int64_t since_ms)
{
	static const int64_t limits_ms[] = SHM_RENEWAL_LIMITS_MS;
	_Static_assert(ARRAY_LEN(limits_ms) + 1 == SHM_RENEWAL_CLASSES, "a class for each limit");
	_Static_assert(
		WRK_RENEWALS + SHM_RENEWAL_CLASSES == WRK_BOOTSTRAPPING, "each has an index");
	struct shm *page = &st->g->page;
	int64_t took_ms = clock_boot_ms() - since_ms;
	unsigned at = WRK_RENEWALS;
	for (unsigned i = 0; i < ARRAY_LEN(limits_ms) && took_ms > limits_ms[i]; i++)
		at++;
	shm_scalar_set(page, at, shm_scalar_get(page, at) + 1);
	if (took_ms > settings_dcs_lease_ms(&st->g->set) / 6)
		shm_scalar_set(
			page, WRK_RENEWALS_LATE, shm_scalar_get(page, WRK_RENEWALS_LATE) + 1);
	shm_scalar_set(page, WRK_RENEWALS_MS, shm_scalar_get(page, WRK_RENEWALS_MS) + took_ms);
}

static void on_answer(const struct dcs_event *e, void *arg)
{
	struct sent *s = arg;
	struct store *st = s->st;
	struct keeper_event ev = { .kind = KEEPER_ANSWER,
		.op = s->op,
		.epoch = s->epoch,
		.outcome = outcome_of(e->outcome),
		.sent_at_ms = e->sent_at_ms,
		.lease_ttl_ms = e->lease_ttl_ms,
		.version = e->version,
		.lease_gone = e->lease_gone };
	/* Repeats are many and say the same; the ordinary beat beside them is heard. What was sent
	 * before a release, or before a loss that was told already, counts for nothing. */
	bool loud = e->outcome != DCS_OK && !(s->repeat && e->outcome == DCS_UNKNOWN) &&
		    s->epoch == st->keeper.epoch;
	if (e->status_written && s->status_written != NULL && s->epoch == st->keeper.epoch)
		s->status_written(s->status_arg);
	free(s);
	if (loud || e->outcome == DCS_OK)
		store_complain(st, e);
	store_answered(st, e->outcome);
	int64_t since_ms = st->keeper.unanswered_since_ms, proven_ms = st->keeper.lease_sent_ms;
	run(st, &ev);
	if (since_ms != 0 && st->keeper.lease_sent_ms > proven_ms)
		count_renewal(st, since_ms);
}

static void send_op(struct store *st, const struct keeper_action *a)
{
	static const enum dcs_op_kind kinds[] = { [KEEPER_OP_RENEW] = DCS_RENEW,
		[KEEPER_OP_ACQUIRE] = DCS_ACQUIRE,
		[KEEPER_OP_ADOPT] = DCS_ADOPT,
		[KEEPER_OP_REWRITE] = DCS_ADOPT,
		[KEEPER_OP_RELEASE] = DCS_RELEASE };
	struct dcs_op op = { .kind = kinds[a->op],
		.when = dcs_when_read(a->version),
		.deadline_ms = a->deadline_ms,
		.leads = keeper_lease_until_ms(&st->keeper) > clock_boot_ms(),
		.other_endpoint = a->other };
	struct sent *s = malloc(sizeof(*s));
	if (s == NULL) {
		log_error("DCS %s: out of memory", dcs_op_name(op.kind));
		return; /* the rules see no answer: the lease runs down */
	}
	*s = (struct sent){ .st = st, .op = a->op, .epoch = a->epoch, .repeat = a->other };
	bool with_status = st->key_status.op == a->op;
	if (with_status) {
		op.status = st->key_status.value;
		op.status_when = st->key_status.when;
		s->status_written = st->key_status.written;
		s->status_arg = st->key_status.arg;
	}
	dcs_submit(st->dcs, &op, on_answer, s);
	if (with_status)
		store_key_status_drop(st);
}

static void report(struct store *st, const struct keeper_action *a)
{
	struct msg_lease m = { .seq = a->seq,
		.sent_at_ms = a->sent_at_ms,
		.lease_until_ms = a->lease_until_ms,
		.ttl_ms = a->ttl_ms,
		.policy = a->policy,
		.pause_enforce = a->pause_enforce,
		.wall_offset_ms = clock_wall_offset_ms() };
	link_report_lease(st->g, &m);
}

/* Is nothing enforced? As last reported, or as it was when we came. */
static bool unenforced(const struct store *st)
{
	const struct keeper *k = &st->keeper;
	uint32_t policy = k->report_made_ms != 0 ? k->report_policy : st->g->welcome.policy;
	return policy == POLICY_PAUSED && !k->pause_enforce;
}

static void run(struct store *st, const struct keeper_event *ev)
{
	struct keeper_plan plan = { .count = 0 };
	int64_t now_ms = clock_boot_ms();
	enum ha_lock before = keeper_lock(&st->keeper, now_ms);
	enum keeper_phase was = st->keeper.phase;
	struct keeper_event timed = *ev;
	timed.busy_ms = now_ms - st->g->loop.waited_ms;
	keeper_step(&st->keeper, &timed, now_ms, &plan);
	link_set_paused(st->g, unenforced(st));
	for (unsigned i = 0; i < plan.count; i++) {
		const struct keeper_action *a = &plan.actions[i];
		switch (a->kind) {
		case KEEPER_SEND: send_op(st, a); break;
		case KEEPER_REPORT: report(st, a); break;
		case KEEPER_DONE:
			if (a->op == st->key_status.op)
				store_key_status_drop(st);
			if (a->op == st->awaited_op) {
				st->awaited_op = KEEPER_OP_NONE;
				turn_result(st->g, (struct ha_result){ .outcome = a->outcome });
			}
			if (st->on_keeper_done != NULL)
				st->on_keeper_done(a->op, a->outcome, st->on_keeper_done_arg);
			break;
		case KEEPER_SET_TTL:
			st->ttl_ms = a->ttl_ms;
			store_reconfigure(st);
			break;
		case KEEPER_WAKE: turn_want(st->g, "lease changed"); break;
		case KEEPER_READ: store_reread(st); break;
		case KEEPER_PROVE: st->up->unproven(st->arg); break;
		}
	}
	now_ms = clock_boot_ms();
	enum ha_lock after = keeper_lock(&st->keeper, now_ms);
	if (st->keeper.phase != was && st->keeper.phase == KEEPER_REGAINING)
		log_warning(
			"the leader key was deleted although its lease is valid: acquiring it again, or demoting");
	static const char *const words[] = { "none", "held", "uncertain", "lost" };
	int64_t until_ms = keeper_lease_until_ms(&st->keeper);
	if (after != before && until_ms != 0)
		log_info("lease %s lease_until_in_ms=%lld", words[after],
			(long long)(until_ms - now_ms));
	else if (after != before)
		log_info("lease %s", words[after]);
	keeper_show(st);
	int64_t next_ms = keeper_next_ms(&st->keeper, now_ms);
	if (next_ms == INT64_MAX)
		loop_timer_stop(&st->g->loop, &st->keeper_timer);
	else
		loop_timer_set(&st->g->loop, &st->keeper_timer, next_ms, on_timer, st);
}

void keeper_show(struct store *st)
{
	int64_t now_ms = clock_boot_ms();
	enum ha_lock lock = keeper_lock(&st->keeper, now_ms);
	bool mine = lock == LOCK_HELD || lock == LOCK_UNCERTAIN;
	struct shm *page = &st->g->page;
	shm_scalar_set(page, WRK_LEASE_UNTIL_MS, mine ? keeper_lease_until_ms(&st->keeper) : 0);
	shm_scalar_set(page, WRK_LOCK_HELD, mine);
	shm_scalar_set(page, WRK_AT_MS, now_ms);
}

void keeper_await(struct store *st, enum keeper_op op)
{
	st->awaited_op = op;
}

void keeper_on_done(struct store *st,
	void (*fn)(enum keeper_op op, enum ha_outcome outcome, void *arg), void *arg)
{
	st->on_keeper_done = fn;
	st->on_keeper_done_arg = arg;
}

void keeper_event(struct store *st, const struct keeper_event *ev)
{
	run(st, ev);
}

void keeper_config(struct store *st, bool unproven)
{
	struct keeper_event ev = { .kind = KEEPER_CONFIG,
		.ttl_ms = settings_dcs_lease_ms(&st->g->set),
		.loop_wait_ms = st->g->set.loop_wait_ms,
		.retry_timeout_ms = st->g->set.retry_timeout_ms,
		.paused = st->g->set.pause,
		.pause_enforce = st->g->set.pause_enforce,
		.unproven = unproven };
	st->keeper_configured = true;
	run(st, &ev);
}

void keeper_ack(struct store *st, const struct msg_lease_ack *ack)
{
	struct keeper_event ev = { .kind = KEEPER_ACK, .seq = ack->seq, .accepted = ack->accepted };
	st->unacked_since_ms = 0;
	if (st->sup_silent) {
		log_info("the supervisor responds again");
		st->sup_silent = false;
		struct keeper_event alive = { .kind = KEEPER_SUPERVISOR, .alive = true };
		run(st, &alive);
	}
	if (!ack->accepted && ipc_str_ok(ack->reason, sizeof(ack->reason)))
		log_warning("supervisor refused the lease report: %s", ack->reason);
	run(st, &ev);
}

void keeper_start(struct store *st)
{
	keeper_init(&st->keeper, st->g->welcome.lease_seq, st->g->welcome.lease_until_ms,
		clock_boot_ms());
	/* The settings are still those of bootstrap.dcs, and the ttl may have been raised since. A
	 * longer lease is not cut before the cluster's own are known, from their copy or the store.
	 */
	if (st->g->welcome.lease_until_ms <= clock_boot_ms() + st->g->set.ttl_ms)
		keeper_config(st, false);
}

/* Carries out a demotion: stops PostgreSQL, polls the candidates and releases the leader key, as
 * worker/ha/switchover/demotion.h decides. Worker process. */
#include "worker/server/task/task_demote.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/ext/json.h"
#include "worker/ha/switchover/demotion.h"
#include "worker/pooler/hold.h"
#include "worker/pooler/pooler.h"
#include "worker/postgres/operations/wal/archive.h"
#include "worker/postgres/operations/lifecycle/control.h"
#include "worker/server/keys.h"
#include "worker/server/observe.h"
#include "worker/server/slots/slots.h"
#include "worker/store/keeper.h"

/* The release of the leader key waits at most this long for the write of the last LSN. */
#define POSITION_MS 300
/* The write of the last LSN is delayed this long, so that one DCS transaction can both write the
 * LSN and release the leader key. */
#define POSITION_WAITS_MS 50
#define REFUSAL_LOOK_MS	  10

/* Coroutine that polls the candidates and releases the leader key. It may run while PostgreSQL is
 * still stopping. */
struct seq_hand {
	struct co co;
	struct seq_demote *d;
	bool begun, ended;
	bool position_runs;		  /* a write of the last LSN to /status is in flight */
	struct loop_timer position_timer; /* armed while the write of the last LSN is delayed */
	enum demotion_next next;
	uint32_t ticket;
	int64_t asked_ms;
};

struct seq_demote {
	struct co co;
	struct server *srv;
	struct demotion state;
	char names[LIMIT_MEMBERS][LIMIT_NAME]; /* member names of the candidates */
	uint32_t ticket;
	enum pg_state state_before;
	enum hold_policy hold_policy;
	/* request_version is the version of /failover when the demotion began. After the task has
	 * refused a switchover, it waits for that version to change, at most until
	 * refusal_until_ms. */
	int64_t request_version, refusal_until_ms;
	struct seq_stop stop;
	struct seq_archive_last archive;
	struct seq_hand hand;
};

struct seq_demote *demotion_new(struct server *srv)
{
	struct seq_demote *d = calloc(1, sizeof(*d));
	if (d != NULL)
		d->srv = srv;
	return d;
}

static bool postmaster_gone(const struct server *srv)
{
	return srv->host.pg.state == PG_PROC_NONE;
}

static void now_demoted(struct server *srv)
{
	if (srv->pg.role != PG_ROLE_REPLICA && srv->pg.role != PG_ROLE_STANDBY_LEADER)
		pgctx_set_role(&srv->pg, PG_ROLE_DEMOTED);
}

/* ---- releasing the leader key ---- */

static void on_released(enum keeper_op op, enum ha_outcome outcome, void *arg)
{
	struct seq_hand *h = arg;
	if (op != KEEPER_OP_RELEASE)
		return;
	keeper_on_done(h->d->srv->store, NULL, NULL);
	/* An unknown outcome counts as released: the leader key expires in any case. */
	co_wake(&h->co, h->ticket, true, outcome == HA_OUT_OK ? "" : "released, outcome unknown");
}

static void on_status(void *arg)
{
	struct seq_hand *h = arg;
	h->position_runs = false;
	if (h->next == DEMOTION_RELEASE)
		co_wake(&h->co, h->ticket, true, "");
}

/* Writes the LSN of the shutdown checkpoint to /status. Only the leader may write /status, so this
 * happens before or together with the release of the leader key. Nothing is sent if an earlier
 * write is in flight or /status is up to date. */
static void write_position(struct seq_hand *h)
{
	struct server *srv = h->d->srv;
	uint64_t lsn = h->d->state.checkpoint_lsn;
	bool waited = h->position_timer.at_ms != 0;
	loop_timer_stop(&srv->g->loop, &h->position_timer);
	if (lsn == 0 || h->position_runs ||
		keeper_lock(&srv->store->keeper, clock_boot_ms()) != LOCK_HELD)
		return;
	AUTO_FREE char *text = keys_new_status(srv, lsn, &h->d->stop.shutdown);
	if (text == NULL)
		return;
	if (waited && h->next == DEMOTION_RELEASE) {
		store_position_with_release(srv->store, text);
		return;
	}
	store_position(srv->store, text);
	h->position_runs = true;
	store_on_position(srv->store, on_status, h);
}

static void on_position_due(struct loop *l, void *arg)
{
	(void)l;
	write_position(arg);
}

/* Schedules the write of the shutdown checkpoint's LSN to /status. It is not yet decided whether
 * the leader key will be released, but the LSN is correct either way. If the DCS can write /status
 * and release the key in one transaction, the write waits briefly for the release. */
static void plan_position(struct seq_hand *h)
{
	struct server *srv = h->d->srv;
	if (dcs_writes_two(srv->store->dcs))
		loop_timer_set(&srv->g->loop, &h->position_timer,
			clock_boot_ms() + POSITION_WAITS_MS, on_position_due, h);
	else
		write_position(h);
}

static void release_key(struct seq_hand *h)
{
	struct server *srv = h->d->srv;
	/* The write of the last LSN may still be in flight. Remove its callback, so that its
	 * response is not mistaken for the response to the release. */
	store_on_position(srv->store, NULL, NULL);
	/* Publish this member's state now, so that the REST API's health checks show the demotion
	 * before the leader key is free. In a switchover, the member key may be written later, so
	 * as not to delay the release (worker/ha/switchover/postpone.h). */
	stale_publish(srv->g);
	h->ticket = co_ticket(&h->co);
	if (keeper_lock(&srv->store->keeper, clock_boot_ms()) == LOCK_NONE) {
		co_wake(&h->co, h->ticket, true, "not held");
		return;
	}
	keeper_on_done(srv->store, on_released, h);
	struct keeper_event ev = { .kind = KEEPER_RELEASE,
		.deadline_ms = clock_boot_ms() + srv->g->set.retry_timeout_ms };
	keeper_event(srv->store, &ev);
}

/* Evaluates the candidates' responses so far. Returns true once a candidate reports an LSN past the
 * shutdown checkpoint. The poll then ends early. */
static bool heard(void *arg)
{
	struct seq_hand *h = arg;
	const struct peers *ps = h->d->srv->peers;
	if (h->begun && h->next == DEMOTION_ASK && h->asked_ms != 0)
		demotion_heard(&h->d->state, ps->aside.peers, ps->aside.count, h->asked_ms,
			clock_boot_ms());
	return h->d->state.confirmed;
}

static void polled(void *arg)
{
	struct seq_hand *h = arg;
	(void)heard(h);
	if (h->next == DEMOTION_ASK)
		co_wake(&h->co, h->ticket, true, "");
}

/* Asks the candidates for their LSNs. Returns false if another poll is still in flight. */
static bool poll_candidates(struct seq_hand *h)
{
	struct seq_demote *d = h->d;
	if (d->srv->peers->aside.running)
		return false;
	h->asked_ms = clock_boot_ms();
	co_sleep(&h->co, demotion_deadline_ms(&d->state) - h->asked_ms);
	h->ticket = h->co.serial;
	return peers_ask_aside(d->srv->peers, (const char(*)[LIMIT_NAME])d->names,
		d->state.candidates, polled, heard, h);
}

static bool asks(struct seq_hand *h)
{
	struct seq_demote *d = h->d;
	h->next =
		demotion_next(&d->state, postmaster_gone(d->srv), d->co.cancelled, clock_boot_ms());
	return h->next == DEMOTION_ASK;
}

static void hand_step(struct co *co)
{
	struct seq_hand *h = (struct seq_hand *)co;
	struct seq_demote *d = h->d;
	CO_BEGIN(co);
	plan_position(h);
	while (asks(h)) {
		if (poll_candidates(h))
			CO_WAIT(co);
		if (!asks(h))
			break;
		co_wait_pg(co, demotion_look_ms(&d->state, clock_boot_ms()));
		CO_WAIT(co);
	}
	if (h->next == DEMOTION_KEEP && !postmaster_gone(d->srv)) {
		log_warning("no candidate is receiving the shutdown checkpoint: ending the "
			    "postmaster with an immediate shutdown");
		host_pg_stop(&d->srv->host, PG_STOP_IMMEDIATE, d->srv->g->set.retry_timeout_ms,
			NULL, NULL);
	}
	if (h->next == DEMOTION_KEEP) {
		if (h->position_timer.at_ms != 0)
			write_position(h);
		store_on_position(d->srv->store, NULL, NULL);
		CO_RETURN(co, true, "the leader key is kept");
	}
	if (!postmaster_gone(d->srv) && d->state.confirmed)
		log_info("PostgreSQL is shut down and a standby has the shutdown checkpoint: "
			 "releasing the leader key");
	else if (!postmaster_gone(d->srv))
		log_warning("PostgreSQL is shut down and no standby is receiving the shutdown "
			    "checkpoint: releasing the leader key");
	now_demoted(d->srv);
	write_position(h);
	if (h->position_runs) {
		co_sleep(co, POSITION_MS);
		h->ticket = co->serial;
		CO_WAIT(co);
	}
	release_key(h);
	CO_WAIT(co);
	CO_END(co);
}

static void on_hand_done(struct co *co, void *arg)
{
	struct seq_demote *d = arg;
	(void)co;
	d->hand.ended = true;
	co_wake(&d->co, d->ticket, true, "");
}

static void hand_begin(struct seq_demote *d, uint64_t lsn)
{
	demotion_shut_down(&d->state, lsn, d->stop.ordered_ms, clock_boot_ms());
	d->hand = (struct seq_hand){ .d = d, .begun = true };
	co_start(&d->hand.co, &d->srv->host, hand_step, on_hand_done, d);
}

/* ---- stopping PostgreSQL ---- */

/* Called when pg_control shows "shut down" although the postmaster has not exited yet. */
static void on_shut_down(struct seq_stop *s, uint64_t lsn, void *arg)
{
	struct seq_demote *d = arg;
	observe_shut_down(d->srv, &s->control.files);
	hand_begin(d, lsn);
}

/* Pauses client traffic before the stop. A Citus cluster has no poolers to pause, so there the
 * coordinator is notified instead. */
static void drain(struct co *co, void *arg)
{
	struct seq_demote *d = arg;
	if (d->srv->citus != NULL && d->state.mode != DEMOTE_CLUSTER)
		co_citus_hold(co, d->srv->citus,
			d->state.mode == DEMOTE_SHUTDOWN ? CITUS_STOP_SHUTDOWN
			: d->hold_policy == HOLD_PROCEED ? CITUS_STOP_FAILOVER
							 : CITUS_STOP_PLANNED);
	else
		co_hold(co, d->srv->pooler, d->hold_policy);
}

/* Replaces the request in /failover by the reason for the refusal, so that any member can report
 * the reason to the client that requested the switchover. */
static void refuse_switchover(struct seq_demote *d)
{
	struct server *srv = d->srv;
	json_auto_t *refusal = json_pack("{s:s}", "refused", hold_refusal(srv->pooler));
	AUTO_FREE char *text = refusal != NULL ? json_compact(refusal) : NULL;
	srv->stepped_down[0] = '\0';
	log_warning("switchover: %s; PostgreSQL is not stopped", hold_refusal(srv->pooler));
	event(srv->g, EVENT_SWITCHOVER_REFUSED, .reason = hold_refusal(srv->pooler));
	store_failover(srv->store, text != NULL ? text : "{}", d->request_version);
	d->refusal_until_ms = clock_boot_ms() + srv->g->set.retry_timeout_ms;
}

/* Returns true while the cluster snapshot still has the refused request in /failover. The task
 * waits meanwhile, or the HA rules would start the same switchover again. */
static bool refusal_pending(const struct seq_demote *d)
{
	return d->stop.refused && !d->co.cancelled && clock_boot_ms() < d->refusal_until_ms &&
	       d->srv->store->c->failover_version == d->request_version;
}

static void stop_prepare(struct seq_demote *d)
{
	struct demotion_stop how = demotion_stop_of(&d->state, &d->srv->g->set);
	d->stop = (struct seq_stop){ .p = &d->srv->pg,
		.mode = how.mode,
		.checkpoint = how.checkpoint,
		.checkpoint_ms = how.checkpoint_ms,
		.script_ms = how.script_ms,
		.abandonable = how.abandonable,
		.timeout_ms = how.timeout_ms,
		.closes_sessions = d->state.mode == DEMOTE_SHUTDOWN &&
				   d->srv->pooler->shutting_down &&
				   json_is_true(json_path(d->srv->g->tree, "raft.managed")),
		.skip_archive_backlog = how.restarts_here,
		.on_shutdown = how.releases_early ? on_shut_down : NULL,
		.drain = how.planned ? drain : NULL,
		.arg = d };
}

void demote_step(struct co *co)
{
	struct seq_demote *d = (struct seq_demote *)co;
	CO_BEGIN(co);
	d->state_before = d->srv->pg.state;
	stop_prepare(d);
	co_call(co, &d->stop.co, seq_stop_step);
	CO_WAIT(co);
	if (d->stop.abandoned) {
		pgctx_set_state(&d->srv->pg, d->state_before);
		if (d->stop.refused)
			refuse_switchover(d);
		while (refusal_pending(d)) {
			co_sleep(co, REFUSAL_LOOK_MS);
			CO_WAIT(co);
		}
		CO_RETURN(co, false, "%s",
			d->stop.refused ? "the switchover was refused" : "cancelled");
	}
	now_demoted(d->srv);
	if (d->state.mode == DEMOTE_CLUSTER) {
		/* Archive the shutdown checkpoint. This cluster becomes a standby of another
		 * cluster, which may get its WAL only from the archive. If that cluster were
		 * promoted without the checkpoint, this member would need pg_rewind. */
		d->archive = (struct seq_archive_last){ .p = &d->srv->pg };
		co_call(co, &d->archive.co, seq_archive_last_step);
		CO_WAIT(co);
		if (!co->ok || !d->archive.configured)
			log_info("could not archive the shutdown checkpoint: %s", co->note);
		/* With an archive, this member becomes the standby leader without a leader race. */
		if (d->archive.configured)
			CO_RETURN(co, true, "the leader key is kept");
	}
	if (!demotion_releases(&d->state))
		CO_RETURN(co, true, "done");
	if (!d->hand.begun)
		hand_begin(d, d->stop.shutdown_seen ? d->stop.shutdown.checkpoint_lsn : 0);
	while (!d->hand.ended) {
		if (co->cancelled && !d->hand.co.cancelled)
			co_cancel(&d->hand.co);
		d->ticket = co_ticket(co);
		CO_WAIT(co);
	}
	if (d->hand.next == DEMOTION_KEEP && d->state.mode == DEMOTE_CLUSTER)
		CO_RETURN(co, true, "the leader key is kept");
	if (d->hand.next == DEMOTION_KEEP)
		CO_RETURN(co, false,
			"no standby confirmed the shutdown checkpoint: keeping the leader key");
	CO_END(co);
}

struct co *demote_prepare(struct server *srv, const struct task_order *o)
{
	struct seq_demote *d = srv->demotion;
	const struct cluster *c = srv->store->c;
	d->state = demotion_of(&o->args, o->name_count);
	/* Choose what happens if a long transaction keeps the poolers from pausing before the stop.
	 * Only a switchover may be refused; a manual failover or a shutdown proceeds. */
	bool switchover = d->state.mode == DEMOTE_GRACEFUL && c->failover_present &&
			  c->failover_leader[0] != '\0';
	d->hold_policy = !switchover		  ? HOLD_PROCEED
			 : c->failover_terminates ? HOLD_TERMINATE
						  : HOLD_REFUSE;
	/* Close two of the agent's connections now, so that their backends exit while clients can
	 * still commit. Otherwise the fast shutdown would have to wait for these backends. */
	if (switchover) {
		slots_disconnect(srv);
		probe_disconnect(&srv->probe);
	}
	d->request_version = c->failover_version;
	d->hand.begun = d->hand.ended = false;
	memcpy(d->names, o->names, sizeof(d->names));
	return &d->co;
}

/* Decides how a demotion stops PostgreSQL, and when it releases the leader key. Pure. */
#include "worker/ha/switchover/demotion.h"

#define CONFIRM_MS 3000 /* the wait for the candidates ends if their LSN stalls this long */
/* How long an exiting agent or a manual failover waits for the CHECKPOINT that it runs to shorten
 * PostgreSQL's shutdown. Even a partial CHECKPOINT helps. The wait is short because a container
 * usually has only 10 s to stop, and a failover must proceed even if the CHECKPOINT hangs. */
#define CHECKPOINT_MS 4000
#define SOON_MS	      10 /* interval between polls of the candidates in the first SOON_FOR_MS */
#define SOON_FOR_MS   300
#define ASK_AGAIN_MS  100
/* Time for WAL to reach a cascading standby after the postmaster has exited. */
#define IN_FLIGHT_MS	200
#define ALL_HAVE_IT_MS	200 /* time for the slower standbys to get the shutdown checkpoint */
#define STOP_MIN_MS	2000
#define PATIENCE_MIN_MS 5000 /* long enough for a normal shutdown on a busy machine */

struct demotion demotion_of(const struct ha_task_args *args, unsigned candidates)
{
	return (struct demotion){ .mode = args->demote.mode,
		.release_regardless = args->demote.release_regardless,
		.kill = args->demote.kill,
		.awaits_all = args->demote.awaits_all,
		.interrupts = args->force,
		.candidates = candidates };
}

int64_t demotion_patience_ms(const struct settings *set)
{
	return set->ttl_ms / 3 > PATIENCE_MIN_MS ? set->ttl_ms / 3 : PATIENCE_MIN_MS;
}

/* Returns the shutdown's timeout, or 0 for no limit. In synchronous mode, primary_stop_timeout
 * applies if it is set. Failing that, a demotion to a standby cluster uses primary_outage_timeout,
 * because outage.c limits no shutdown in a standby cluster. Without a limit, a backend that ignores
 * the shutdown could keep committing while the remote primary accepts writes too (S16). */
static int64_t stop_timeout_ms(const struct demotion *d, const struct settings *set)
{
	int64_t sync_ms = settings_sync_mode(set) != SYNC_OFF ? set->primary_stop_timeout_ms : 0;
	return d->mode == DEMOTE_CLUSTER && sync_ms <= 0 ? set->primary_outage_timeout_ms : sync_ms;
}

struct demotion_stop demotion_stop_of(const struct demotion *d, const struct settings *set)
{
	bool graceful = d->mode == DEMOTE_GRACEFUL, exits = d->mode == DEMOTE_SHUTDOWN;
	bool immediate = d->mode == DEMOTE_IMMEDIATE || d->mode == DEMOTE_IMMEDIATE_NOLOCK;
	bool failover = graceful && d->release_regardless;
	return (struct demotion_stop){
		.mode = d->kill	    ? PG_STOP_KILL
			: immediate ? PG_STOP_IMMEDIATE
				    : PG_STOP_FAST,
		/* An agent that exits runs a CHECKPOINT only if another member can take over.
		 * Without a successor, the CHECKPOINT would only delay a restart of the agent. */
		.checkpoint = graceful || (exits && d->candidates > 0),
		.checkpoint_ms = exits || failover ? CHECKPOINT_MS : 0,
		/* Give the before_stop script less time if a manual failover cancels a task, such
		 * as a restart. That task may be stuck in before_stop, and this stop runs the same
		 * script again. */
		.script_ms = failover && d->interrupts ? demotion_patience_ms(set) : 0,
		.planned = graceful || exits || d->mode == DEMOTE_CLUSTER,
		.abandonable = graceful,
		.timeout_ms = stop_timeout_ms(d, set),
		.releases_early = (graceful || exits) && d->candidates > 0,
		.restarts_here = d->mode == DEMOTE_OFFLINE,
	};
}

bool demotion_releases(const struct demotion *d)
{
	return d->mode != DEMOTE_OFFLINE && d->mode != DEMOTE_IMMEDIATE_NOLOCK;
}

void demotion_shut_down(struct demotion *d, uint64_t lsn, int64_t ordered_ms, int64_t now_ms)
{
	d->checkpoint_lsn = lsn;
	d->ordered_ms = ordered_ms;
	d->shut_down_ms = d->progress_ms = now_ms;
}

/* Checks whether a candidate has received the shutdown checkpoint. One is enough to release the
 * leader key, so a dead member causes no delay. Quorum votes are left to the leader race. */
void demotion_heard(struct demotion *d, const struct ha_peer *peers, unsigned count,
	int64_t asked_ms, int64_t now_ms)
{
	unsigned answered = 0;
	uint64_t best = d->best_lsn;
	for (unsigned i = 0; i < count; i++) {
		const struct ha_peer *p = &peers[i];
		answered += p->answered;
		if (p->answered && p->in_recovery && !p->nofailover && p->position > best)
			best = p->position;
	}
	if (d->best_lsn != 0 && best > d->best_lsn)
		d->progress_ms = now_ms;
	d->best_lsn = best;
	d->confirmed = d->checkpoint_lsn != 0 && best > d->checkpoint_lsn;
	d->refuted = answered == d->candidates && d->exited_ms != 0 &&
		     asked_ms >= d->exited_ms + IN_FLIGHT_MS &&
		     asked_ms >= d->progress_ms + IN_FLIGHT_MS &&
		     asked_ms >= d->ordered_ms + STOP_MIN_MS;
}

int64_t demotion_deadline_ms(const struct demotion *d)
{
	return d->progress_ms + CONFIRM_MS;
}

enum demotion_next demotion_next(struct demotion *d, bool exited, bool cancelled, int64_t now_ms)
{
	bool lossless = !d->release_regardless || d->mode == DEMOTE_CLUSTER;
	if (exited && d->exited_ms == 0)
		d->exited_ms = now_ms;
	/* The order of the pods counts only among standbys with equal WAL. The postmaster exits
	 * when all of them have the checkpoint, unless it is still archiving (X330). */
	if (d->confirmed && d->awaits_all && !exited && !cancelled &&
		now_ms < d->shut_down_ms + ALL_HAVE_IT_MS)
		return DEMOTION_ASK;
	if (d->confirmed || d->candidates == 0)
		return DEMOTION_RELEASE;
	bool hopeless = d->checkpoint_lsn == 0 || cancelled || d->refuted ||
			now_ms >= demotion_deadline_ms(d);
	if (lossless)
		return hopeless ? DEMOTION_KEEP : DEMOTION_ASK;
	return hopeless || exited ? DEMOTION_RELEASE : DEMOTION_ASK;
}

int64_t demotion_look_ms(const struct demotion *d, int64_t now_ms)
{
	int64_t at_ms = now_ms + (now_ms - d->shut_down_ms < SOON_FOR_MS ? SOON_MS : ASK_AGAIN_MS);
	return at_ms < demotion_deadline_ms(d) ? at_ms : demotion_deadline_ms(d);
}

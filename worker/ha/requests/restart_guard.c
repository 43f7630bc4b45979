/* Keeps a restart from stopping the last serving PostgreSQL for a change with which another member
 * does not start (X242). It applies to every restart, whoever has requested or scheduled it. */
#include "worker/ha/requests/requests.h"

#define SNAPSHOT_MS   1000 /* another member may have failed since an older snapshot */
#define LOOK_AGAIN_MS 1000

struct others {
	bool run;		     /* PostgreSQL runs on at least one */
	bool run_changed;	     /* ... with no change pending, so the change can work */
	const struct member *failed; /* its PostgreSQL does not start */
	const struct member *trying; /* its PostgreSQL restarts, or is due to */
};

/* A restart begins with checks in the state "running", during which the member reports no LSN. In
 * maintenance mode PostgreSQL may be stopped for good. */
static bool seems_to_restart(const struct step *s, const struct member *m)
{
	static const char *const states[] = { "restarting", "stopping", "starting", NULL };
	return str_among(m->state, states) || (str_eq(m->state, "stopped") && !s->paused) ||
	       (str_eq(m->state, "running") && m->change_pending && m->xlog_location == 0);
}

static struct others others_of(const struct step *s)
{
	struct others o = { 0 };
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		bool runs = str_eq(m->state, "running");
		bool due = m->restart_at_wall_us != 0 && m->restart_at_wall_us <= s->v->wall_us;
		if (str_eq(m->name, s->v->name) || m->stopped)
			continue;
		o.run |= runs;
		o.run_changed |= runs && !m->change_pending && !m->start_fails && !due;
		if (m->start_fails)
			o.failed = m;
		else if (due || seems_to_restart(s, m))
			o.trying = m;
	}
	return o;
}

bool stage_restart_read(struct step *s)
{
	s->m->request.snapshot_ms = s->v->now_ms;
	return cycle_again(s);
}

/* A client waits for the response to its request, so only a scheduled restart waits longer than
 * ttl. A server that is still starting by then has accepted the change, and is replaying WAL. */
static bool waits_for(struct step *s, const struct member *trying, bool scheduled)
{
	struct ha_request_memory *m = &s->m->request;
	int64_t limit_ms = scheduled && s->set->primary_start_timeout_ms > s->set->ttl_ms
				   ? s->set->primary_start_timeout_ms
				   : s->set->ttl_ms;
	if (m->waits_until_ms == 0)
		plan_note(s, HA_LOG_INFO,
			"waiting up to %d seconds for %s to start before this member restarts rule=X242",
			(int)(limit_ms / 1000), trying->name);
	m->waits_until_ms = m->guarded_since_ms + limit_ms;
	plan_wake(s, s->v->now_ms + LOOK_AGAIN_MS);
	return s->v->now_ms < m->waits_until_ms;
}

enum restart_verdict restart_guard(
	struct step *s, bool scheduled, char out_why[static RESTART_WHY_BYTES])
{
	struct ha_request_memory *m = &s->m->request;
	if (!s->v->change_pending || s->c->member_count < 2)
		return RESTART_ALLOWED;
	if (m->guarded_since_ms == 0)
		m->guarded_since_ms = s->v->now_ms;
	if (s->v->store == STORE_OK && (m->snapshot_ms < m->guarded_since_ms ||
					       s->v->now_ms - m->snapshot_ms > SNAPSHOT_MS)) {
		plan_reread(s, STAGE_RESTART_READ, RULE_X242);
		return RESTART_READS;
	}
	struct others o = others_of(s);
	if (o.run_changed || (o.run && !s->has_lock && !s->primary))
		return RESTART_ALLOWED;
	if (o.failed == NULL)
		return o.trying != NULL && waits_for(s, o.trying, scheduled) ? RESTART_WAITS
									     : RESTART_ALLOWED;
	bool fits = str_format(out_why, RESTART_WHY_BYTES,
		"restart refused: PostgreSQL does not start on %.80s, and this member has changes pending that no other member runs with. "
		"Repair that member or take the changes back. If it fails for another cause, leave it out with pgregentctl stop",
		o.failed->name);
	INVARIANT(fits);
	return RESTART_REFUSED;
}

void restart_guard_forget(struct step *s)
{
	s->m->request.guarded_since_ms = s->m->request.waits_until_ms = 0;
}

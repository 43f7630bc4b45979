/* A member with checksum failures, or without software that a database needs, leaves the free
 * leader key to a sound standby (X310). It stays eligible, because it may be the only member with
 * every commit. A standby that cannot replay the WAL that it has received does not lead (X352). */
#include "common/model/leaving.h"
#include "worker/ha/election/election.h"
#include "worker/ha/eligibility/eligibility.h"

#define DAMAGED_DELAY_MS 10000 /* the sound standby may have a delay of its own (X204) */
#define WAL_CHECK_MS	 3000  /* more than the check allows itself */

void damaged_wal_check(struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	if (s->m->race.wal_check_ms != 0 || !sql->valid || !sql->in_recovery ||
		sql->receive_lsn <= sql->replay_lsn || s->standby || failover_request_is_open(s))
		return;
	s->m->race.wal_check_ms = s->v->now_ms;
	plan_add(s, HA_CHECK_WAL);
}

/* A promotion would end at the damage without an error, and the other standbys would be rewound to
 * there. This member's LSN still stands, because it may have acknowledged commits up to that. */
bool damaged_wal_bars(struct step *s)
{
	const struct ha_wal_check *check = &s->v->wal_check;
	int64_t ordered_ms = s->m->race.wal_check_ms;
	char end[20], received[20];
	s->m->race.wal_damaged = false;
	if (ordered_ms == 0 || s->primary || failover_request_is_open(s))
		return false;
	if (check->ended_ms < ordered_ms) {
		if (s->v->now_ms >= ordered_ms + WAL_CHECK_MS) {
			plan_note(s, HA_LOG_WARNING,
				"could not check the WAL that is not replayed yet within %d seconds: going on with the leader race rule=X352",
				WAL_CHECK_MS / 1000);
			return false;
		}
		plan_wake(s, ordered_ms + WAL_CHECK_MS);
		return plan_done(s, RULE_X352, "checking the WAL that is not replayed yet");
	}
	/* restore_command may deliver a sound copy of the segment. */
	if (check->end_lsn == 0 || check->end_lsn >= check->received_lsn ||
		s->v->sql->replay_lsn > check->end_lsn || my_position(s) <= check->end_lsn)
		return false;
	str_from_lsn(check->end_lsn, end);
	str_from_lsn(check->received_lsn, received);
	/* The others then ignore its priority. Outside of quorum mode they ignore its LSN too. */
	s->m->race.wal_damaged = true;
	if (!s->quorum_active)
		race_stay_out(s, true);
	s->plan->log_level = HA_LOG_ERROR;
	return plan_stuck(s, RULE_X352,
		"not taking the leader key: pg_wal is damaged at %s, and this member has received WAL up to %s; if no other member takes over, run pgregentctl failover",
		end, received);
}

/* A member that /sync does not name has no acknowledged commit that the polled ones all lack. */
static bool sound_peer_could_win(const struct step *s)
{
	bool outside_sync = s->sync_active && !cluster_sync_matches(s->c, s->v->name);
	for (unsigned i = 0; i < s->peer_count; i++) {
		const struct ha_peer *p = &s->v->peers[i];
		const struct member *m = cluster_member_peek(s->c, p->name);
		if (m != NULL && !member_is_impaired(m) && m->service != SERVICE_FAILED &&
			race_peer_obstacles(s, p) == 0 && !race_peer_barred(s, p) &&
			(outside_sync || p->position >= my_position(s)) &&
			!cluster_is_leaving(s->c, p->name))
			return true;
	}
	return false;
}

bool sound_standby_awaited(struct step *s)
{
	/* After pgregentctl stop the other members wait for the last leader (X202). */
	if (!service_is_impaired(&s->v->service) || s->primary ||
		str_eq(s->c->failover_candidate, s->v->name) ||
		str_eq(s->m->stop.leader, s->v->name) || !sound_peer_could_win(s))
		return false;
	if (s->m->race.unfit_ms == 0)
		s->m->race.unfit_ms = s->v->now_ms;
	int64_t until_ms = s->m->race.unfit_ms + DAMAGED_DELAY_MS;
	if (s->v->now_ms >= until_ms)
		return false;
	plan_wake(s, until_ms);
	return plan_done(s, RULE_X310, "delaying the leader race by %d seconds: this member %s",
		DAMAGED_DELAY_MS / 1000,
		s->v->service.checksum_failures ? "has checksum failures"
						: "lacks software that a database needs");
}

/* When a standby that pgregent leave removes stops being synchronous (X230). */
#include "common/model/leaving.h"
#include "worker/ha/sync/sync_state.h"

/* Whether m is expected to enter /sync without anybody's help. With synchronous_mode: on, a
 * streaming member enters it only after another one has left. */
static bool becomes_synchronous(const struct step *s, const struct member *m)
{
	if (m->tags.nosync || m->tags.nostream || m->tags.replicatefrom[0] != '\0')
		return false;
	return str_eq(m->state, pg_state_word(PG_STATE_CREATING_REPLICA)) ||
	       str_eq(m->state, pg_state_word(PG_STATE_STARTING)) ||
	       (s->sync == SYNC_QUORUM && str_eq(m->replication_state, "streaming"));
}

/* A member that is leaving the cluster must be out of /sync before it stops. But the last standby
 * stays while another one gets ready, because a failover would have no candidate (X230). */
bool must_leave_sync(const struct step *s, const struct member *leaving)
{
	bool awaited = false;
	if (!cluster_is_leaving(s->c, leaving->name))
		return false;
	for (unsigned i = 0; i < s->c->member_count; i++) {
		const struct member *m = &s->c->members[i];
		if (str_eq(m->name, s->v->name) || cluster_is_leaving(s->c, m->name))
			continue;
		if (cluster_sync_is_voter(s->c, m->name) && str_eq(m->state, "running"))
			return true;
		awaited |= becomes_synchronous(s, m);
	}
	return !awaited || !cluster_sync_is_voter(s->c, leaving->name);
}

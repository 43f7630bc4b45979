#include "worker/ha/lease/revocation.h"

#include <string.h>

#include "common/core/str.h"

/* etcd drops requests during its elections, so the request to delete the leader key is repeated
 * without waiting for a response. The interval is DELETE_MS during the first EAGER_FOR_MS, and then
 * LATE_DELETE_MS. */
#define DELETE_MS      200
#define EAGER_FOR_MS   10000
#define LATE_DELETE_MS 2000
/* For this long after the leader key is deleted, the leader race does not poll the former leader,
 * which is known to be fenced. The time is short, because that member may return as a replica, and
 * in quorum mode a later race may need its vote. */
#define SKIPPED_FOR_MS 2000

static void remember_leader(struct revocation *r, const struct cluster *c, int64_t now_ms)
{
	const struct member *leader = cluster_leader_peek(c);
	if (cluster_unlocked(c)) {
		r->freed_ms = r->freed_ms != 0 ? r->freed_ms : now_ms;
		return;
	}
	if (c->leader_version != r->version || r->freed_ms != 0) {
		*r = (struct revocation){ .version = c->leader_version };
		memcpy(r->leader, c->leader, sizeof(r->leader));
	}
	if (leader != NULL && leader->has_heartbeat &&
		heartbeat_id(leader->heartbeat_key) != r->heartbeat_ids[0]) {
		r->heartbeat_ids[1] = r->heartbeat_ids[0];
		r->heartbeat_ids[0] = heartbeat_id(leader->heartbeat_key);
	}
}

bool revocation_step(struct revocation *r, const struct short_lease_facts *f, int64_t now_ms,
	int64_t *out_wake_ms)
{
	*out_wake_ms = INT64_MAX;
	remember_leader(r, f->c, now_ms);
	uint64_t ended_leader = f->heartbeat->ended_leader;
	bool is_leaders =
		ended_leader == r->heartbeat_ids[0] || ended_leader == r->heartbeat_ids[1];
	if (r->ended_ms == 0 && r->version != 0 && f->heartbeat->ended_epoch == r->version &&
		is_leaders && !str_eq(r->leader, f->name))
		r->ended_ms = now_ms;
	if (r->ended_ms == 0 || r->freed_ms != 0 || f->set->pause || !f->dcs_can_revoke)
		return false;
	bool is_due = now_ms >= r->delete_at_ms;
	if (is_due)
		r->delete_at_ms =
			now_ms + (now_ms - r->ended_ms < EAGER_FOR_MS ? DELETE_MS : LATE_DELETE_MS);
	*out_wake_ms = r->delete_at_ms;
	return is_due;
}

const char *revocation_fenced_leader(const struct revocation *r, int64_t now_ms)
{
	bool is_recent = r->freed_ms == 0 || now_ms - r->freed_ms < SKIPPED_FOR_MS;
	return r->ended_ms != 0 && is_recent ? r->leader : "";
}

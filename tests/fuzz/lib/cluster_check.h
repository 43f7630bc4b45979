/* What every reader of a cluster snapshot relies on, whatever was stored in the DCS. */
#pragma once
#include "common/model/cluster.h"
#include "tests/fuzz/lib/fuzz.h"

static inline void member_check(const struct member *m)
{
	INVARIANT(FUZZ_TERMINATED(m->name) && m->name[0] != '\0' && FUZZ_TERMINATED(m->session));
	INVARIANT(FUZZ_TERMINATED(m->conn_url) && FUZZ_TERMINATED(m->api_url));
	INVARIANT(FUZZ_TERMINATED(m->state) && FUZZ_TERMINATED(m->role));
	INVARIANT(m->tags.failover_priority >= 0 && m->tags.sync_priority >= 0);
	INVARIANT(!m->tags.nofailover || m->tags.failover_priority == 0);
}

static inline void cluster_check(const struct cluster *c)
{
	INVARIANT(c->member_count <= LIMIT_MEMBERS && c->failsafe_count <= LIMIT_MEMBERS);
	INVARIANT(c->slot_count <= LIMIT_SLOTS && c->retain_count <= LIMIT_SLOTS);
	INVARIANT(c->sync_voter_count <= LIMIT_SYNC_NAMES && c->history_count <= LIMIT_HISTORY);
	INVARIANT(FUZZ_TERMINATED(c->leader) && FUZZ_TERMINATED(c->leader_session));
	INVARIANT(FUZZ_TERMINATED(c->init) && FUZZ_TERMINATED(c->sync_leader));
	INVARIANT(c->config_valid == (c->config_json != NULL));
	INVARIANT(c->sync_quorum >= 0 && c->sync_quorum <= LIMIT_MEMBERS);
	INVARIANT(c->history_valid || c->history_count == 0);
	for (unsigned i = 0; i < c->member_count; i++) {
		member_check(&c->members[i]);
		INVARIANT(i == 0 || strcmp(c->members[i - 1].name, c->members[i].name) <= 0);
		INVARIANT(cluster_member_peek(c, c->members[i].name) != NULL);
	}
	for (unsigned i = 0; i < c->sync_voter_count; i++)
		INVARIANT(cluster_sync_is_voter(c, c->sync_voters[i]));
	/* These compute with numbers from the DCS, which the sanitizers check for overflow. */
	(void)cluster_timeline(c);
	(void)cluster_known_timeline(c);
	(void)cluster_last_position(c);
}

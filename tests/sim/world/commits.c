/* When a commit of the simulated PostgreSQL returns. It does so without a standby in these states:
 *
 * - synchronous_standby_names is empty, or overridden by ALTER SYSTEM;
 * - the checkpointer has not read that setting: it is busy, or has not started yet;
 * - a standby has reported a later LSN before, truly or not;
 * - a stranger acknowledges under a member's name.
 *
 * A client that cancels its wait, or does not ask for one, was promised nothing. */
#include "tests/sim/sim.h"

#define SEGMENT_BYTES (UINT64_C(16) << 20)

static bool confirmed_by(const struct sim_pg *p, uint64_t lsn, uint32_t impostor)
{
	const struct sim_ssn *n = &p->ssn;
	int have = (n->names & impostor) != 0;
	for (int i = 0; i < SIM_NODES; i++)
		if ((n->names & (1u << i)) && p->standby[i].connected && p->standby[i].flush >= lsn)
			have++;
	return n->set && !n->placeholder && have >= n->n;
}

static bool skips_wait(const struct sim_pg *p, uint64_t lsn)
{
	return !p->commits.wait || lsn <= p->commits.false_lsn;
}

/* Returns whether the commit has ended, and tells the checks how. */
static bool ends(struct sim *s, int node, uint64_t lsn)
{
	const struct sim_pg *p = &s->nodes[node].pg;
	bool confirmed = confirmed_by(p, lsn, 0);
	/* The agent can only notice these afterwards. */
	bool unforeseen = p->ssn_overridden ||
			  (p->commits.starts_late && s->dcs.now.c.sync_voter_count > 0) ||
			  (p->commits.of_stranger && lsn <= p->commits.false_lsn);
	if (!confirmed && !skips_wait(p, lsn) && !confirmed_by(p, lsn, p->impostor))
		return false;
	if (confirmed && !p->ssn_overridden)
		check_ack(s, node, lsn, true);
	else if ((unforeseen && (p->ssn.set || p->ssn_overridden)) || !skips_wait(p, lsn))
		check_untrusted_ack(s, node, lsn);
	else
		check_ack(s, node, lsn, false);
	return true;
}

void wal_release_waiting(struct sim *s, int node)
{
	struct sim_pg *p = &s->nodes[node].pg;
	if (!pg_accepts_writes(s, node))
		return;
	unsigned kept = 0;
	for (unsigned i = 0; i < p->waiting_count; i++) {
		if (!ends(s, node, p->waiting[i].lsn))
			p->waiting[kept++] = p->waiting[i];
	}
	p->waiting_count = kept;
}

void pg_client_write(struct sim *s, int node)
{
	struct sim_pg *p = &s->nodes[node].pg;
	if (!pg_accepts_writes(s, node))
		return;
	s->commits++;
	p->commits.next_xid++;
	p->lsn += 8 * (1 + rng_below(&s->rng, 200));
	p->replay_lsn = p->lsn;
	wal_send_all(s, node);
	if (ends(s, node, p->lsn))
		return;
	/* Clients give up: cancelled, not acknowledged. */
	if (p->waiting_count == SIM_WAITING)
		p->waiting_count = SIM_WAITING / 2;
	p->waiting[p->waiting_count++] = (struct sim_commit){ .lsn = p->lsn, .at_ms = s->now_ms };
}

void commits_reloaded(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_commits *c = &n->pg.commits;
	if (!n->checkpointer_busy && !c->starts_late) {
		c->wait = n->pg.ssn.set;
		if (c->checkpoint_due && n->pg.phase == PGP_PRIMARY)
			n->pg.checkpoint_lsn = n->pg.lsn;
		c->checkpoint_due = false;
	}
	wal_release_waiting(s, node);
}

/* Before PostgreSQL 13.21, 14.18, 15.13, 16.9 and 17.5, no commit waits until the checkpointer has
 * started. */
void commits_started(struct sim *s, int node)
{
	struct sim_node *n = &s->nodes[node];
	bool late = n->checkpointer_late && n->pg.kind == PG_START_PRIMARY;
	n->pg.commits = (struct sim_commits){ .wait = n->pg.ssn.set && !late, .starts_late = late };
	n->pg.untrusted_ms = late ? s->now_ms : n->pg.untrusted_ms;
}

void commits_false_report(struct sim *s, int primary, uint64_t lsn, bool of_stranger)
{
	struct sim_pg *p = &s->nodes[primary].pg;
	if (lsn <= p->commits.false_lsn || lsn <= p->lsn)
		return;
	sim_log(s, primary, "postgres: takes the false LSN %" PRIX64 " for replicated", lsn);
	p->commits.false_lsn = lsn;
	p->commits.of_stranger = of_stranger;
	p->untrusted_ms = s->now_ms;
	wal_release_waiting(s, primary);
}

/* A diverged standby streams its own timeline from the beginning of the segment, unless that is
 * past the switch point. With several synchronous standbys its report alone is not enough. */
void commits_diverged_standby(struct sim *s, int standby, int primary)
{
	const struct sim_pg *p = &s->nodes[standby].pg, *u = &s->nodes[primary].pg;
	int16_t branch;
	uint64_t fork = branch_common(s, p->branch, p->lsn, u->branch, u->lsn, &branch);
	if (u->phase == PGP_PRIMARY && p->sysid == u->sysid && branch == p->branch &&
		p->replay_lsn / SEGMENT_BYTES == fork / SEGMENT_BYTES && u->ssn.n == 1 &&
		(u->ssn.names & (1u << standby)))
		commits_false_report(s, primary, p->replay_lsn, s->nodes[standby].patroni);
}

/* The model of worker/server/health/commit_test.c. */
void commits_test(struct sim *s, int node, bool switch_wal)
{
	struct sim_node *n = &s->nodes[node];
	struct sim_pg *p = &n->pg;
	int64_t now = node_clock(s, node);
	n->w.commit_test = (struct commit_test){ .began_ms = now, .ended_ms = now + 5 };
	node_turn_soon(s, node, 10);
	if (!pg_accepts_writes(s, node) || p->hung)
		return;
	if (switch_wal)
		p->lsn = (p->lsn / SEGMENT_BYTES + 1) * SEGMENT_BYTES;
	p->replay_lsn = p->lsn += 152;
	p->commits.next_xid++;
	wal_send_all(s, node);
	n->w.commit_test.result = skips_wait(p, p->lsn) ? COMMIT_TEST_ALONE : COMMIT_TEST_WAITED;
}

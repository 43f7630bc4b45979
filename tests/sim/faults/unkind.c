/* The profile --unkind: a PostgreSQL and a network that do not help. Steps end late or never, a
 * connection that is cut lingers, a restarted standby forgets its received LSN, addresses change,
 * a setting is overridden, and a stranger streams under a member's name. */
#include <stdio.h>
#include <string.h>

#include "tests/sim/sim.h"

#define WAL_SENDER_TIMEOUT_MS 60000
#define WALSENDER_GRACE_MS    2000 /* as worker/postgres/operations/lifecycle/walsenders.h */

/* ---- replication connections ---- */

bool unkind_link_open(const struct sim *s, int from, int to)
{
	return net_open(s, from, to) && !s->net.replication_cut[from][to] &&
	       !s->nodes[from].address_lost && !s->nodes[to].address_lost;
}

/* No RST tells the walsender that this standby is gone. */
bool unkind_lingers(struct sim *s, int primary, int standby)
{
	const struct sim_node *n = &s->nodes[standby];
	int64_t *since_ms = &s->nodes[primary].pg.standby[standby].silent_ms;
	bool silent = n->vm_paused || n->pg.frozen || !unkind_link_open(s, standby, primary) ||
		      !unkind_link_open(s, primary, standby);
	if (!s->cfg.unkind || !silent)
		return false;
	if (!*since_ms)
		*since_ms = s->now_ms;
	return s->now_ms - *since_ms < WAL_SENDER_TIMEOUT_MS;
}

/* After its shutdown checkpoint the postmaster waits for each walsender, until the stop of a
 * running task terminates those that make no progress (V15). */
bool unkind_senders_hold_exit(const struct sim *s, int node)
{
	const struct sim_node *n = &s->nodes[node];
	const struct sim_process *worker = &n->procs[PROC_WORKER];
	bool watched = worker->alive && !worker->frozen && n->w.task.stop_mode == PG_STOP_FAST &&
		       n->w.task.kind != TASK_NONE;
	if (!s->cfg.unkind || n->pg.phase != PGP_SHUT ||
		s->now_ms - n->pg.phase_ms >=
			(watched ? WALSENDER_GRACE_MS : WAL_SENDER_TIMEOUT_MS))
		return false;
	for (unsigned i = 0; i < s->cfg.member_count; i++)
		if (n->pg.standby[i].connected && n->pg.standby[i].flush < n->pg.lsn)
			return true;
	return false;
}

/* ---- the received LSN ---- */

/* PostgreSQL reports no received LSN before its walreceiver has run, and the scan of pg_wal that
 * replaces it takes time. */
void unkind_started(struct sim *s, int node, uint64_t replayed_before)
{
	struct sim_node *n = &s->nodes[node];
	n->pg.wal_end_known_ms = 0;
	n->pg.backlog = false;
	n->pg.impostor = 0;
	n->pg.untrusted_lsn = 0;
	n->pg.ssn_overridden = false;
	if (!s->cfg.unkind || n->pg.kind != PG_START_STANDBY)
		return;
	n->pg.backlog = n->replay_slow && replayed_before < n->pg.lsn;
	if (n->pg.backlog)
		n->pg.replay_lsn = replayed_before;
	int64_t scan_ms = sim_range(&s->rng, 10, n->pg.backlog ? 20000 : 900);
	n->pg.wal_end_known_ms = s->now_ms + scan_ms;
	sim_at(s, s->now_ms + scan_ms, EV_WAL_END, node, 0, 0, NULL);
}

bool unkind_wal_end_unknown(const struct sim *s, int node)
{
	const struct sim_pg *p = &s->nodes[node].pg;
	return s->now_ms < p->wal_end_known_ms && !p->streaming && p->phase != PGP_PRIMARY;
}

/* ---- addresses ---- */

/* An address is a number at the end of a member's URLs, and 0 is left out. */
void unkind_put_address(struct member *m, unsigned address)
{
	size_t at = strlen(m->api_url);
	if (address)
		snprintf(m->api_url + at, sizeof(m->api_url) - at, "#%u", address);
}

static void learn_addresses(struct sim_node *n)
{
	const struct cluster *c = worker_cluster(n);
	for (unsigned i = 0; i < c->member_count; i++) {
		const char *mark = strchr(c->members[i].api_url, '#');
		unsigned address = 0;
		for (const char *p = mark ? mark + 1 : ""; *p; p++)
			address = address * 10 + (unsigned)(*p - '0');
		n->known_address[sim_index(c->members[i].name)] = address;
	}
}

bool unkind_address_right(const struct sim *s, int from, int to)
{
	return to >= SIM_NODES || s->nodes[from].known_address[to] == s->nodes[to].address;
}

void unkind_write_upstream(struct sim *s, int node, int upstream)
{
	struct sim_node *n = &s->nodes[node];
	bool member = upstream >= 0 && upstream < SIM_NODES;
	n->pg.upstream_address = member ? n->known_address[upstream] : 0;
}

/* ---- what the worker sees ---- */

void unkind_view(struct sim *s, int node, struct ha_view *v, struct pg_sql *sql)
{
	struct sim_node *n = &s->nodes[node];
	if (!s->cfg.unkind)
		return;
	learn_addresses(n);
	int up = n->w.following;
	v->recovery_settings_differ |=
		up >= 0 && up < SIM_NODES && n->pg.upstream_address != n->known_address[up];
	if (!sql->valid)
		return;
	sql->connected_at_ms = sql->in_recovery || n->pg.kind != PG_START_PRIMARY
				       ? 0
				       : n->clock_offset_ms + n->pg.phase_ms +
						 n->pg.phase_ms * n->clock_ppm / 1000000;
	sql->wal_end_unknown = unkind_wal_end_unknown(s, node);
	if (sql->wal_end_unknown)
		sql->receive_lsn = sql->written_lsn = sql->latest_end_lsn = 0;
	if (!n->pg.impostor || sql->in_recovery)
		return;
	struct pg_walsender *w = &sql->walsenders[sql->walsender_count++];
	*w = (struct pg_walsender){
		.pid = 999, .write_lsn = n->pg.lsn, .flush_lsn = n->pg.lsn, .replay_lsn = n->pg.lsn
	};
	sim_put(w->application_name, sizeof(w->application_name),
		sim_name(__builtin_ctz(n->pg.impostor)));
	sim_put(w->sync_state, sizeof(w->sync_state), "async");
}

/* ---- faults ---- */

static void cut_replication(struct sim *s, const struct sim_fault *f, bool begin)
{
	int leader = dcs_leader_node(s);
	struct sim_fault *own = &s->faults.list[f - s->faults.list];
	if (begin)
		own->other = (int8_t)(f->node < 0 || leader == f->hit ? -1 : leader);
	for (int i = 0; i < SIM_NODES; i++) {
		if (i == f->hit || (f->other >= 0 && i != f->other))
			continue;
		uint8_t *there = &s->net.replication_cut[f->hit][i];
		*there = (uint8_t)(begin ? *there + 1 : *there > 0 ? *there - 1 : 0);
		s->net.replication_cut[i][f->hit] = *there;
	}
}

void unkind_fault(struct sim *s, const struct sim_fault *f, bool begin)
{
	struct sim_node *n = &s->nodes[f->hit];
	struct sim_pg *p = &n->pg;
	switch (f->kind) {
	case FAULT_REPLICATION_CUT: cut_replication(s, f, begin); break;
	case FAULT_REPLAY_SLOW: n->replay_slow = begin; break;
	case FAULT_NEW_ADDRESS:
		node_power(s, f->hit, !begin);
		n->address += begin;
		break;
	case FAULT_SSN_OVERRIDDEN:
		if (p->phase != PGP_PRIMARY || !p->ssn.set)
			break;
		p->ssn_overridden = true;
		p->ssn_override_removed = false;
		p->ssn = (struct sim_ssn){ .set = false };
		p->untrusted_ms = s->now_ms;
		commits_reloaded(s, f->hit);
		break;
	case FAULT_IMPOSTOR:
		if (begin && p->phase == PGP_PRIMARY && p->ssn.names && !p->impostor) {
			p->impostor = p->ssn.names & -p->ssn.names;
			p->untrusted_ms = s->now_ms;
		} else if (!begin) {
			p->impostor = 0;
		}
		break;
	default: break;
	}
}

static void add(struct sim *s, enum sim_fault_kind kind, int64_t at_ms, int64_t for_ms, int node)
{
	if (s->faults.count < SIM_FAULTS)
		s->faults.list[s->faults.count++] = (struct sim_fault){ .hit = -1,
			.kind = kind,
			.at_ms = at_ms,
			.for_ms = for_ms,
			.node = (int8_t)node };
}

/* An obstacle alone shows little, so each is followed by an event that runs into it. */
void unkind_profile(struct sim *s, uint64_t seed)
{
	static const enum sim_fault_kind obstacles[] = { FAULT_PG_STUCK_STOP, FAULT_PG_SLOW_ARCHIVE,
		FAULT_PRE_PROMOTE_SLOW, FAULT_PG_STUCK_PROMOTE, FAULT_FILES_SLOW,
		FAULT_REPLICATION_CUT, FAULT_REPLICATION_CUT, FAULT_REPLAY_SLOW, FAULT_NEW_ADDRESS,
		FAULT_SSN_OVERRIDDEN, FAULT_IMPOSTOR };
	static const enum sim_fault_kind events[] = { FAULT_OP_RESTART, FAULT_OP_SWITCHOVER,
		FAULT_OP_SWITCHOVER_ANY, FAULT_OP_FAILOVER, FAULT_PG_CRASH, FAULT_NODE_OFF,
		FAULT_STORE_CUT, FAULT_OP_SHUTDOWN };
	struct rng r;
	rng_seed(&r, seed ^ 0x3c6ef372fe94f82bu);
	s->cfg.unkind = true;
	/* With the usual number of other faults, hardly any bound could be judged. */
	if (sim_chance(&r, 600))
		s->faults.count = 0;
	for (unsigned n = 1 + (unsigned)rng_below(&r, 3); n; n--) {
		enum sim_fault_kind obstacle = obstacles[rng_below(&r, ARRAY_LEN(obstacles))];
		enum sim_fault_kind event = events[rng_below(&r, ARRAY_LEN(events))];
		int64_t at_ms = sim_range(&r, 40000, s->cfg.heal_ms - 150000);
		int64_t then_ms = at_ms + sim_range(&r, 10, 20000);
		int member = (int)rng_below(&r, s->cfg.member_count);
		bool of_standby = obstacle == FAULT_PRE_PROMOTE_SLOW ||
				  obstacle == FAULT_REPLAY_SLOW ||
				  obstacle == FAULT_PG_STUCK_PROMOTE;
		int64_t for_ms = obstacle == FAULT_NEW_ADDRESS ? sim_range(&r, 500, 40000)
							       : sim_range(&r, 20000, 400000);
		/* What has begun takes this long in any case, so it must end before the verdict. */
		if (for_ms > s->cfg.heal_ms - at_ms)
			for_ms = s->cfg.heal_ms - at_ms;
		add(s, obstacle, at_ms, for_ms, of_standby || sim_chance(&r, 300) ? member : -1);
		if (obstacle == FAULT_REPLAY_SLOW)
			add(s, FAULT_PG_CRASH, then_ms + sim_range(&r, -2000, 25000), 0, member);
		bool names_member = event == FAULT_OP_SWITCHOVER || event == FAULT_OP_FAILOVER;
		bool lasts = event == FAULT_NODE_OFF || event == FAULT_STORE_CUT ||
			     event == FAULT_OP_SHUTDOWN;
		add(s, event, then_ms, lasts ? sim_range(&r, 5000, 120000) : 0,
			names_member ? member : -1);
	}
}

/* The simulated store. A request is applied in one instant, whatever happened to it on the way:
 * lost, late, twice. */
#include "tests/sim/world/dcs.h"

#include <stdio.h>
#include <string.h>

#include "tests/sim/sim.h"

#define SESSION_GRACE_MS 300 /* expiry is noticed a little late */

static struct cluster *tree(struct sim *s)
{
	return &s->dcs.now.c;
}

void dcs_init(struct sim *s)
{
	struct sim_snapshot *n = &s->dcs.now;
	n->c.members = n->members;
	n->c.failsafe = n->failsafe;
	n->c.sync_voters = n->voters;
	n->c.history = n->history;
	n->c.revision = n->c.whole_to = 1;
	n->c.init_present = !s->cfg.empty;
	sim_put(n->c.init, sizeof(n->c.init), s->cfg.empty ? "" : "7000000000000000001");
	for (int i = 0; i < SIM_NODES; i++)
		sim_put(n->members[i].name, sizeof(n->members[i].name), sim_name(i));
}

uint32_t dcs_session_new(struct sim *s, int node)
{
	if (s->dcs.session_count + 1 >= SIM_SESSIONS)
		return 0;
	uint32_t id = ++s->dcs.session_count;
	s->dcs.sessions[id] = (struct sim_session){ .node = (int8_t)node };
	return id;
}

bool dcs_lease_of(const struct sim *s, int node)
{
	uint32_t id = s->dcs.leader_session;
	return id && s->dcs.sessions[id].alive && s->dcs.sessions[id].node == node;
}

int dcs_leader_node(const struct sim *s)
{
	uint32_t id = s->dcs.leader_session;
	return id && s->dcs.sessions[id].alive ? s->dcs.sessions[id].node : -1;
}

/* A key changed: everybody who watches hears of it. */
int64_t dcs_changed(struct sim *s)
{
	struct cluster *c = tree(s);
	c->whole_to = ++c->revision;
	if (s->dcs.latest) {
		snapshot_drop(s, s->dcs.latest);
		s->dcs.latest = NULL;
	}
	for (unsigned i = 0; i < s->cfg.member_count; i++)
		if (!s->dcs.watch_pending[i]) {
			s->dcs.watch_pending[i] = true;
			sim_at(s, s->now_ms, EV_WATCH_SEND, -1, i, 0, NULL);
		}
	return c->revision;
}

/* The version of a key, whether it is there or not. */
static int64_t version_of(const struct sim *s, enum sim_key key)
{
	const struct cluster *c = &s->dcs.now.c;
	switch (key) {
	case KEY_LEADER: return c->leader_version;
	case KEY_SYNC: return c->sync_version;
	case KEY_FAILOVER: return c->failover_version;
	case KEY_FAILSAFE: return c->failsafe_version;
	case KEY_INIT: return c->init_version;
	case KEY_STATUS: return s->dcs.status_version;
	case KEY_HISTORY: return s->dcs.history_version;
	case KEY_RESTORE: return c->restore.version;
	case KEY_PG_UPGRADE: return c->pg_upgrade.version;
	default: return 0;
	}
}

void dcs_set_leader(struct sim *s, int node, uint32_t session)
{
	s->dcs.record++;
	struct cluster *c = tree(s);
	s->dcs.leader_session = session;
	c->leader_present = node >= 0;
	sim_put(c->leader, sizeof(c->leader), node >= 0 ? sim_name(node) : "");
	if (node >= 0)
		sim_put_session(c->leader_session, session);
	else
		c->leader_session[0] = '\0';
	c->leader_version = dcs_changed(s);
	s->dcs.leader_since_ms = s->now_ms;
	s->dcs.leader_changes++;
	sim_log(s, -1, "store: leader key %s%s", node >= 0 ? "held by " : "free",
		node >= 0 ? sim_name(node) : "");
}

static void member_write(struct sim *s, int node, const struct sim_op *op)
{
	struct cluster *c = tree(s);
	if (!s->dcs.member_present[node]) {
		s->dcs.member_present[node] = true;
		c->member_count = 0;
		for (int i = 0; i < SIM_NODES; i++)
			c->member_count += s->dcs.member_present[i];
	}
	s->dcs.member_session[node] = op->session;
	s->dcs.now.members[node] = op->member;
	sim_put_session(s->dcs.now.members[node].session, op->session);
	s->dcs.now.members[node].version_no = c->revision + 1;
}

void dcs_member_gone(struct sim *s, int node)
{
	struct cluster *c = tree(s);
	if (!s->dcs.member_present[node])
		return;
	s->dcs.member_present[node] = false;
	s->dcs.member_session[node] = 0;
	c->member_count--;
}

void dcs_session_expire(struct sim *s, uint32_t id)
{
	struct sim_session *session = &s->dcs.sessions[id];
	if (!session->alive)
		return;
	if (session->expires_ms + SESSION_GRACE_MS > s->now_ms || s->dcs.down) {
		int64_t at = session->expires_ms + SESSION_GRACE_MS;
		sim_at(s, at > s->now_ms ? at : s->now_ms + 500, EV_SESSION, -1, id, 0, NULL);
		return;
	}
	if (traits_has(s, TRAIT_READERS) && s->dcs.leader_session == id)
		return; /* until somebody judges that it has ended, and takes the key */
	session->alive = false;
	bool touched = false;
	for (int i = 0; i < SIM_NODES; i++)
		if (s->dcs.member_present[i] && s->dcs.member_session[i] == id) {
			dcs_member_gone(s, i);
			touched = true;
		}
	sim_log(s, -1, "store: session s%u of %s expired", id, sim_name(session->node));
	if (s->dcs.leader_session == id && traits_has(s, TRAIT_DELAY))
		s->dcs.refused_until_ms = s->now_ms + sim_range(&s->rng, 100, 15000);
	if (s->dcs.leader_session == id)
		dcs_set_leader(s, -1, 0);
	else if (touched)
		dcs_changed(s);
}

void dcs_revoke_all(struct sim *s)
{
	if (s->dcs.down)
		return;
	s->dcs.revoked_ms = s->now_ms;
	for (uint32_t i = 0; i < ARRAY_LEN(s->dcs.sessions); i++) {
		if (!s->dcs.sessions[i].alive)
			continue;
		s->dcs.sessions[i].expires_ms = s->now_ms - SESSION_GRACE_MS;
		dcs_session_expire(s, i);
	}
}

void dcs_leader_change(struct sim *s)
{
	for (uint32_t i = 1; i <= s->dcs.session_count; i++)
		if (s->dcs.sessions[i].alive)
			s->dcs.sessions[i].expires_ms = s->now_ms + s->dcs.sessions[i].ttl_ms;
	sim_log(s, -1, "store: new store leader, leases extended");
}

/* Below 10 s no store has half a promise. */
static int64_t promised_ms(const struct sim *s, int64_t ttl_ms)
{
	return traits_has(s, TRAIT_HALF) && ttl_ms >= 20000 ? ttl_ms / 2 : ttl_ms;
}

/* False: the session is gone, and everything that hung on it. */
static bool keep_alive(struct sim *s, struct sim_op *op)
{
	struct sim_session *session = &s->dcs.sessions[op->session];
	if (op->session && !session->used) {
		session->used = session->alive = true;
		session->ttl_ms = promised_ms(s, op->ttl_ms);
		sim_at(s, s->now_ms + session->ttl_ms + SESSION_GRACE_MS, EV_SESSION, -1,
			op->session, 0, NULL);
	}
	if (!op->session || !session->alive) {
		op->lease_gone = true;
		return false;
	}
	if (traits_has(s, TRAIT_NO_SESSION))
		session->ttl_ms = promised_ms(s, op->ttl_ms); /* each write says it anew */
	session->expires_ms = s->now_ms + session->ttl_ms;
	if (session->ttl_ms < op->ttl_ms)
		session->expires_ms += sim_range(&s->rng, 0, session->ttl_ms);
	op->lease_ttl_ms = session->ttl_ms;
	return true;
}

static bool mine(const struct sim *s, const struct sim_op *op)
{
	uint32_t id = s->dcs.leader_session;
	return id && (id == op->session || id == op->old_session) && dcs_lease_of(s, op->node);
}

/* A write as leader: in one step with the leader key, or by what the writer knows of its own key.
 */
static bool may_write(const struct sim *s, const struct sim_op *op)
{
	if (!op->leader_only)
		return true;
	if (traits_has(s, TRAIT_NO_TXN))
		return !op->unled && op->guard == version_of(s, traits_key(op));
	return mine(s, op);
}

static enum dcs_outcome on_lease(struct sim *s, struct sim_op *op)
{
	struct cluster *c = tree(s);
	if (op->kind == DCS_RELEASE) {
		if (!mine(s, op) || (op->version && op->version != c->leader_version))
			return DCS_CONFLICT;
		check_release(s, op->node);
		dcs_set_leader(s, -1, 0);
		return DCS_OK;
	}
	if (!keep_alive(s, op))
		return DCS_CONFLICT;
	switch (op->kind) {
	case DCS_RENEW:
		if (!mine(s, op))
			return DCS_CONFLICT;
		s->dcs.record_ttl_ms = op->ttl_ms;
		if (s->dcs.leader_session == op->session) {
			if (traits_has(s, TRAIT_READERS)) {
				s->dcs.record++;
				(void)dcs_changed(s);
			}
			return DCS_OK;
		}
		break; /* a new lease for another ttl: the key moves to it */
	case DCS_ACQUIRE:
		if (c->leader_present && (!op->record || op->record != s->dcs.record))
			return DCS_CONFLICT;
		op->again_ms = s->now_ms < s->dcs.refused_until_ms ? s->dcs.refused_until_ms : 0;
		if (op->again_ms)
			return DCS_DENIED;
		break;
	case DCS_ADOPT:
		if (!c->leader_present || strcmp(c->leader, sim_name(op->node)) != 0 ||
			c->leader_version != op->version)
			return DCS_CONFLICT;
		break;
	default: break;
	}
	s->dcs.record_ttl_ms = op->ttl_ms;
	dcs_set_leader(s, op->node, op->session);
	op->new_version = c->leader_version;
	check_acquired(s, op->node, op->kind);
	return DCS_OK;
}

static void write_sync(struct sim *s, const struct sim_op *op)
{
	struct cluster *c = tree(s);
	c->sync_key_exists = op->kind == DCS_SET_SYNC;
	sim_put(c->sync_leader, sizeof(c->sync_leader),
		op->kind == DCS_SET_SYNC ? sim_name(op->node) : "");
	c->sync_quorum = op->kind == DCS_SET_SYNC ? op->quorum : 0;
	c->sync_voter_count = 0;
	for (int i = 0; i < SIM_NODES && op->kind == DCS_SET_SYNC; i++)
		if (op->names & (1u << i))
			sim_put(c->sync_voters[c->sync_voter_count++], sizeof(c->sync_voters[0]),
				sim_name(i));
	if (op->kind == DCS_DELETE_SYNC)
		s->dcs.sync_off_ms = s->now_ms;
	sim_log(s, op->node, "store: /sync leader=%s q=%d voters=%02x", c->sync_leader,
		c->sync_quorum, op->names);
}

static enum dcs_outcome on_sync(struct sim *s, struct sim_op *op)
{
	struct cluster *c = tree(s);
	if (op->version == -1 && c->sync_key_exists)
		return DCS_CONFLICT;
	if (op->version > 0 && (!c->sync_key_exists || c->sync_version != op->version))
		return DCS_CONFLICT;
	write_sync(s, op);
	op->new_version = c->sync_version = dcs_changed(s);
	check_sync_written(s);
	return DCS_OK;
}

static enum dcs_outcome on_failover(struct sim *s, struct sim_op *op)
{
	struct cluster *c = tree(s);
	if (op->version && c->failover_version != op->version)
		return DCS_CONFLICT;
	c->failover_present = op->failover_leader >= 0 || op->failover_candidate >= 0;
	c->failover_key_exists = true;
	sim_put(c->failover_leader, sizeof(c->failover_leader),
		op->failover_leader >= 0 ? sim_name(op->failover_leader) : "");
	sim_put(c->failover_candidate, sizeof(c->failover_candidate),
		op->failover_candidate >= 0 ? sim_name(op->failover_candidate) : "");
	c->failover_scheduled = op->failover_at_us != 0;
	c->failover_schedule_bad = op->failover_bad;
	c->failover_at_wall_us = op->failover_at_us;
	op->new_version = c->failover_version = dcs_changed(s);
	return DCS_OK;
}

/* A leader that puts /config back after it was lost writes what it knows, which may be older than
 * what the operator wrote last. */
static int64_t config_written(struct sim *s, const struct sim_op *op)
{
	if (op->config && op->config < s->settings_count && s->settings_count + 1 < SIM_SETTINGS) {
		s->settings[s->settings_count + 1] = s->settings[op->config];
		s->settings_count++;
		check_config_changed(s);
	}
	return s->settings_count;
}

/* The keys that make a cluster of a member. */
static bool on_bootstrap(struct sim *s, const struct sim_op *op)
{
	struct cluster *c = tree(s);
	if (op->kind == DCS_SET_CONFIG) {
		if (!c->config_present)
			c->config_version = config_written(s, op);
		c->config_present = c->config_valid = true;
		return true;
	}
	if ((c->init_present && (op->kind == DCS_INIT_RACE || op->create)) || !may_write(s, op) ||
		(op->version > 0 && (!c->init_present || c->init_version != op->version)))
		return false;
	c->init_present = op->kind != DCS_INIT_CANCEL;
	c->init[0] = '\0';
	c->init_version = c->revision + 1;
	if (op->kind == DCS_INIT_SET) {
		late_check_published(s, op->node, op->sysid);
		/* Clients may come from now on; the synchronous mode begins a moment later (L4). */
		s->nodes[op->node].pg.unpublished = false;
		s->checks.mode_changed_ms = s->checks.sync_changed_ms = s->now_ms;
		sim_put_system_id(c->init, (unsigned)op->sysid);
	}
	sim_log(s, op->node, "store: /initialize %s%s", c->init_present ? "=" : "deleted", c->init);
	return true;
}

static enum dcs_outcome on_plain(struct sim *s, struct sim_op *op)
{
	struct cluster *c = tree(s);
	if (!may_write(s, op))
		return DCS_CONFLICT;
	switch (op->kind) {
	case DCS_TOUCH_MEMBER:
		if (!keep_alive(s, op))
			return DCS_CONFLICT;
		if (op->keep_only)
			return DCS_OK;
		if (op->suppressed && s->dcs.member_present[op->node] &&
			s->dcs.member_session[op->node] == op->session)
			return DCS_OK;
		member_write(s, op->node, op);
		break;
	case DCS_SET_STATUS:
		if (op->if_known && op->guard != s->dcs.status_version)
			return DCS_CONFLICT;
		c->status_present = true;
		c->last_lsn = op->lsn;
		c->last_lsn_timeline = op->lsn_tli;
		memcpy(c->last_lsn_standby, op->lsn_standby, LIMIT_NAME);
		memcpy(c->last_leader, op->last_leader, LIMIT_NAME);
		c->last_leader_stopped = op->last_leader_stopped;
		c->last_leader_demoted = op->last_leader_demoted;
		c->status_timeline = op->taken;
		c->failsafe_ttl_ms = op->failsafe_ttl_ms;
		s->dcs.status_version = c->revision + 1;
		break;
	case DCS_SET_FAILSAFE:
		if (op->version > 0 && op->version != c->failsafe_version)
			return DCS_CONFLICT;
		c->failsafe_version = c->revision + 1;
		c->failsafe_present = true;
		c->failsafe_count = 0;
		for (int i = 0; i < SIM_NODES; i++)
			if (op->names & (1u << i)) {
				struct failsafe_member *f = &c->failsafe[c->failsafe_count++];
				sim_put(f->name, sizeof(f->name), sim_name(i));
				sim_put_api_url(f->api_url, sim_name(i));
			}
		break;
	case DCS_SET_HISTORY:
		c->history_present = c->history_valid = true;
		c->history_count = op->history_count;
		memcpy(c->history, op->history, op->history_count * sizeof(*op->history));
		s->dcs.history_version = c->revision + 1;
		break;
	case DCS_INIT_RACE:
	case DCS_INIT_SET:
	case DCS_INIT_CANCEL:
	case DCS_SET_CONFIG:
		if (!on_bootstrap(s, op))
			return DCS_CONFLICT;
		break;
	default: return DCS_OK;
	}
	op->new_version = dcs_changed(s);
	return DCS_OK;
}

void dcs_apply(struct sim *s, struct sim_op *op)
{
	switch (op->kind) {
	case DCS_READ:
		op->snapshot = dcs_snapshot(s);
		op->outcome = DCS_OK;
		break;
	case DCS_ACQUIRE:
	case DCS_RENEW:
	case DCS_ADOPT:
	case DCS_RELEASE: op->outcome = on_lease(s, op); break;
	case DCS_SET_SYNC:
	case DCS_DELETE_SYNC:
		op->outcome = !may_write(s, op) ? DCS_CONFLICT : on_sync(s, op);
		break;
	case DCS_SET_FAILOVER:
		op->outcome = !may_write(s, op) ? DCS_CONFLICT : on_failover(s, op);
		break;
	case DCS_SET_RESTORE:
	case DCS_SET_PG_UPGRADE:
		op->outcome = !may_write(s, op) ? DCS_CONFLICT : ops_key_write(s, op);
		break;
	case DCS_SET_VIP: op->outcome = vip_key_write(s, op); break;
	case DCS_SET_TUNING: op->outcome = tuning_key_write(s, op); break;
	case DCS_REVOKE: op->outcome = short_lease_revoke(s, op); break;
	default: op->outcome = on_plain(s, op); break;
	}
	op->revision = tree(s)->revision;
}

/* With everything but the members: most lists are short, and nobody reads behind their end. */
struct sim_snapshot *snapshot_new(struct sim *s, const struct cluster *c)
{
	struct sim_snapshot *snap = arena_take_raw(&s->arena, ARENA_SNAPSHOT, sizeof(*snap));
	snap->c = *c;
	snap->c.members = snap->members;
	snap->c.failsafe = snap->failsafe;
	snap->c.sync_voters = snap->voters;
	snap->c.history = snap->history;
	memcpy(snap->failsafe, c->failsafe, c->failsafe_count * sizeof(c->failsafe[0]));
	memcpy(snap->voters, c->sync_voters, c->sync_voter_count * sizeof(c->sync_voters[0]));
	memcpy(snap->history, c->history, c->history_count * sizeof(c->history[0]));
	snap->refs = 0;
	return snap;
}

/* Members in the order of their names, without gaps. */
static struct sim_snapshot *copy_tree(struct sim *s)
{
	const struct sim_snapshot *n = &s->dcs.now;
	struct sim_snapshot *snap = snapshot_new(s, &n->c);
	unsigned k = 0;
	for (int i = 0; i < SIM_NODES; i++)
		if (s->dcs.member_present[i])
			snap->members[k++] = n->members[i];
	snap->c.member_count = k;
	for (int i = 0; i < KEY_COUNT; i++)
		snap->raw[i] = version_of(s, (enum sim_key)i);
	snap->record = s->dcs.record;
	snap->record_ttl_ms = s->dcs.record_ttl_ms;
	return snap;
}

struct sim_snapshot *dcs_snapshot(struct sim *s)
{
	if (!s->dcs.latest) {
		s->dcs.latest = copy_tree(s);
		s->dcs.latest->refs = 1; /* ours */
	}
	s->dcs.latest->refs++;
	return s->dcs.latest;
}

void snapshot_drop(struct sim *s, struct sim_snapshot *snap)
{
	if (snap && --snap->refs == 0)
		arena_give(&s->arena, ARENA_SNAPSHOT, snap);
}

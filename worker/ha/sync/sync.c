/* Changes /sync and synchronous_standby_names, on a primary or before a promotion. */
#include "worker/ha/sync/sync.h"

#include "common/model/leaving.h"
#include "worker/ha/sync/commit_wait.h"

#define SYNC_WRITES_MAX 8    /* limit on /sync writes per HA cycle; any change needs fewer */
#define SSN_LOOK_MS	200  /* how often to check that synchronous_standby_names was applied */
#define SSN_LOOK_MAX_MS 1000 /* for how long after a change to check every SSN_LOOK_MS */
/* If the new synchronous_standby_names is not in effect after this time, it is written again. */
#define SSN_RETRY_MS	      9000
#define RECONNECT_LOOK_MS     500
#define FIRST_STANDBY_LOOK_MS 100 /* short, because commits wait for the first standby */

enum pass { PASS_DONE = 0, PASS_AWAITS };

static void print_set(const struct sync_state *st, const struct qset *set, char *out, size_t n)
{
	size_t used = 0;
	out[0] = '\0';
	for (unsigned i = 0; i < st->name_count; i++) {
		if (!qset_has(set, (int)i))
			continue;
		size_t len = strlen(st->names[i]);
		if (used + len + 2 >= n)
			return;
		if (used > 0)
			out[used++] = ',';
		memcpy(out + used, st->names[i], len + 1);
		used += len;
	}
}

static uint64_t hash_text(uint64_t h, const char *text)
{
	for (; *text != '\0'; text++)
		h = (h ^ (unsigned char)*text) * UINT64_C(1099511628211);
	return h * 31;
}

/* Sets synchronous_standby_names. The same value is not written again before SSN_RETRY_MS. */
static void ask_ssn(struct step *s, const struct sync_state *st, const struct qset *set, int n,
	bool placeholder)
{
	struct ha_memory *m = s->m;
	struct ha_ssn ssn = { .managed = true,
		.quorum = s->sync == SYNC_QUORUM,
		.n = n,
		.placeholder = placeholder };
	uint64_t hash =
		hash_text(UINT64_C(14695981039346656037) + (uint64_t)n, ssn.quorum ? "any" : "");
	hash = hash_text(hash, placeholder ? "placeholder" : "");
	for (unsigned i = 0; i < st->name_count; i++) {
		if (qset_has(set, (int)i))
			hash = hash_text(hash, st->names[i]);
	}
	bool asked = hash == m->sync.ssn_asked_hash &&
		     s->v->now_ms - m->sync.ssn_asked_ms < SSN_RETRY_MS;
	if (!asked || s->v->now_ms - m->sync.ssn_asked_ms < SSN_LOOK_MAX_MS)
		plan_wake(s, s->v->now_ms + SSN_LOOK_MS);
	if (asked)
		return;
	m->sync.ssn_asked_hash = hash;
	m->sync.ssn_asked_ms = s->v->now_ms;
	if (!placeholder && qset_empty(set))
		commit_wait_forget(s);
	char text[200];
	print_set(st, set, text, sizeof(text));
	plan_note(s, HA_LOG_INFO, "Assigning synchronous_standby_names to %s%d (%s)",
		ssn.quorum ? "ANY " : "", n, placeholder ? SSN_PLACEHOLDER : text);
	struct ha_action *a = plan_add(s, HA_SET_SSN);
	a->ssn = ssn;
	for (unsigned i = 0; i < st->name_count; i++) {
		bool listed = !qset_has(set, (int)i) || plan_name(s, a, st->names[i]);
		INVARIANT(listed); /* A partial list would not match /sync. */
	}
}

static void ask_ssn_none(struct step *s, const struct sync_state *st)
{
	struct qset none = { { 0 } };
	ask_ssn(s, st, &none, 0, false);
}

/* Writes /sync with this member as leader. Keeps a copy of the new content in memory.sync, because
 * the cluster snapshot shows the write only later. */
static enum pass write_sync(struct step *s, const struct sync_state *st, const struct qset *voters,
	int quorum, enum ha_stage stage)
{
	struct ha_memory *m = s->m;
	struct ha_action *a = plan_add(s, HA_WRITE_SYNC);
	a->write_sync.version = st->version;
	a->write_sync.quorum = quorum;
	/* st->names may point into m->sync.voters, so the new list is built in a copy. */
	char names[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned count = 0;
	for (unsigned i = 0; i < st->name_count; i++) {
		if (!qset_has(voters, (int)i))
			continue;
		/* sync_state_read() has checked the number of names. */
		INVARIANT(count < LIMIT_SYNC_NAMES);
		bool fits = plan_name(s, a, st->names[i]) &&
			    str_copy(names[count++], LIMIT_NAME, st->names[i]);
		INVARIANT(fits);
	}
	memcpy(m->sync.voters, names, count * sizeof(names[0]));
	m->sync.voter_count = count;
	m->sync.written = false;
	m->sync.unknown = true; /* The content of /sync is unknown until the write succeeds. */
	m->sync.quorum = quorum;
	memcpy(m->sync.leader, s->v->name, LIMIT_NAME);
	m->sync.pass_writes++;
	plan_await(s, stage, AWAIT_DCS, s->set->retry_timeout_ms,
		stage == STAGE_SYNC ? RULE_5_5 : RULE_5_6);
	return PASS_AWAITS;
}

static bool is_being_cloned(const struct step *s, const char *name)
{
	const struct member *m = sync_member_named(s, name);
	return m != NULL && str_eq(m->state, pg_state_word(PG_STATE_CREATING_REPLICA));
}

/* Whether a standby must leave /sync because it is being cloned, and so has lost its commits
 * (X62), or is about to take them away (X230). Sets *out_kept to the standbys that may stay. */
static bool voters_lost_data(
	const struct step *s, const struct sync_state *st, struct qset *out_kept)
{
	*out_kept = st->voters;
	/* A disconnected standby leaves /sync anyway, except in strict mode with none active. */
	for (int i = 0; s->set->sync_strict && qset_empty(&st->active) && i < (int)st->name_count;
		i++) {
		if (is_being_cloned(s, st->names[i]) || cluster_is_leaving(s->c, st->names[i]))
			qset_del(out_kept, i);
	}
	if (qset_equal(out_kept, &st->voters))
		return false;
	/* Keep no standby if the quorum is above 0. Commits then waited for only some of the
	 * standbys in /sync, so a commit may have reached only the one that lost its data. */
	if (st->key_quorum > 0)
		*out_kept = (struct qset){ { 0 } };
	return true;
}

static bool strict_step(struct step *s, const struct sync_state *st)
{
	bool quorum_type = s->sync == SYNC_QUORUM && st->leader >= 0;
	if (s->set->sync_strict && qset_empty(&st->active)) {
		int n = qset_count(&st->voters) - (quorum_type ? st->quorum : 0);
		n = n < 1 ? 1 : n;
		bool placeholder = qset_empty(&st->voters);
		bool differs = !qset_equal(&st->voters, &st->listed) || n != st->ssn.n ||
			       quorum_type != st->ssn.quorum;
		if (differs)
			ask_ssn(s, st, &st->voters, n, placeholder);
		if (!s->m->sync.strict_warned)
			plan_note(s, HA_LOG_WARNING,
				"No active replication connections from Patroni members and "
				"synchronous_mode_strict "
				"is requested. %sCommits will be delayed.",
				differs || placeholder ? ""
						       : "Continue using old value of "
							 "synchronous_standby_names. ");
		s->m->sync.strict_warned = true;
		return true;
	}
	s->m->sync.strict_warned = false;
	if (!s->set->sync_strict && qset_empty(&st->active) && qset_empty(&st->voters) &&
		(!qset_empty(&st->listed) || st->ssn.n > 0))
		ask_ssn_none(s, st);
	return false;
}

static bool impostor_acknowledges(const struct sync_state *st)
{
	struct qset counted = qset_and(st->impersonated, qset_or(st->listed, st->voters));
	return st->leader == st->me && !qset_empty(&counted);
}

/* Handles an impostor: a replication client that uses the name of a synchronous standby. It may
 * have acknowledged commits that no real standby has, so the first call removes all standbys from
 * /sync. The next call removes the misused name from synchronous_standby_names. The real standbys
 * return to /sync after they have caught up again (X92, S4, S5). */
static enum pass drop_impostors(struct step *s, const struct sync_state *st)
{
	struct qset none = { { 0 } };
	int count = qset_count(&st->active);
	s->m->sync.ready_count = 0;
	s->m->sync.primary_flush_lsn = s->v->sql->flush_lsn;
	if (!qset_empty(&st->voters))
		return write_sync(s, st, &none, 0, STAGE_SYNC);
	if (count == 0 && s->set->sync_strict)
		ask_ssn(s, st, &none, 1, true);
	else
		ask_ssn(s, st, &st->active, count < st->max_n ? count : st->max_n, false);
	return PASS_DONE;
}

/* With synchronous_mode: on, makes the next change to /sync or synchronous_standby_names. */
static enum pass priority_pass(struct step *s, const struct sync_state *st)
{
	struct qset none = { { 0 } };
	const struct qset *picked = &st->active, *ok = &st->confirmed;
	int count = qset_count(picked);
	if (st->leader < 0 || st->leader != st->me) {
		if (st->leader >= 0)
			plan_note(s, HA_LOG_WARNING,
				"Inconsistent state of /sync key detected, leader = %s doesn't "
				"match %s, updating "
				"synchronous replication key",
				st->names[st->leader], s->v->name);
		return write_sync(s, st, &none, 0, STAGE_SYNC);
	}
	if (qset_equal(picked, &st->voters) && !qset_equal(&st->voters, ok))
		return write_sync(s, st, ok, 0, STAGE_SYNC);
	if (strict_step(s, st))
		return PASS_DONE;
	bool set = qset_equal(picked, &st->listed) && st->ssn.n == count;
	if (qset_equal(picked, &st->voters) && set) {
		if (st->ssn.quorum && count > 0)
			ask_ssn(s, st, picked, count, false);
		/* All standbys in /sync have caught up, so a quorum left over from quorum mode can
		 * be reset to 0 (X28). */
		else if (st->key_quorum > 0)
			return write_sync(s, st, ok, 0, STAGE_SYNC);
		return PASS_DONE;
	}
	struct qset common = qset_and(st->voters, *ok);
	/* A standby must leave /sync before it leaves synchronous_standby_names. */
	if (!qset_equal(&common, &st->voters))
		return write_sync(s, st, &common, 0, STAGE_SYNC);
	if (!set || st->ssn.quorum) {
		ask_ssn(s, st, picked, count, false);
		/* Standbys enter /sync only after PostgreSQL has applied the new names. */
		return PASS_DONE;
	}
	if (count > 0 && !qset_equal(ok, picked)) /* recheck a standby that is catching up */
		plan_wake(s, s->v->now_ms + 2000);
	if (!qset_empty(ok) && !qset_equal(ok, &common)) {
		char text[200];
		print_set(st, ok, text, sizeof(text));
		plan_note(s, HA_LOG_INFO, "Synchronous standby status assigned to %s", text);
		return write_sync(s, st, ok, 0, STAGE_SYNC);
	}
	return PASS_DONE;
}

/* The other members that may lack commits: all that are not known to have caught up (X25). */
static struct qset lagging(const struct sync_state *st)
{
	struct qset set = { { 0 } };
	for (unsigned i = 0; i < st->name_count; i++)
		qset_add(&set, (int)i);
	qset_del(&set, st->me);
	return qset_minus(set, st->confirmed);
}

static struct quorum_state quorum_of(const struct step *s, const struct sync_state *st)
{
	return (struct quorum_state){ .leader = st->leader,
		.me = st->me,
		.quorum = st->quorum,
		.voters = st->voters,
		.numsync = st->ssn.n,
		.sync = st->listed,
		.confirmed = qset_count(&st->confirmed),
		.active = st->active,
		.lagging = lagging(st),
		.wanted = s->set->sync_node_count > 1 ? s->set->sync_node_count : 1 };
}

/* Whether the step would remove a standby from /sync before another is known to have caught up. No
 * standby could then win a leader race, while with the removed one's vote they can (X25). The step
 * does not wait if that would keep a new standby out, unless the voter is leaving (X230). */
static bool removes_needed_vote(
	const struct step *s, const struct sync_state *st, const struct quorum_step *step)
{
	if (step->kind != QUORUM_STEP_QUORUM || qset_empty(&step->set) ||
		step->num < qset_count(&step->set))
		return false;
	struct qset removed = qset_minus(st->voters, step->set),
		    unlisted = qset_minus(st->active, st->listed);
	for (int i = 0; i < (int)st->name_count; i++) {
		if (qset_has(&removed, i) &&
			(qset_empty(&unlisted) || cluster_is_leaving(s->c, st->names[i])))
			return true;
	}
	return false;
}

static enum pass quorum_pass(struct step *s, const struct sync_state *st)
{
	struct qset none = { { 0 } };
	if (st->leader < 0)
		return write_sync(s, st, &none, 0, STAGE_SYNC);
	if (st->leader == st->me && strict_step(s, st))
		return PASS_DONE;
	struct quorum_state state = quorum_of(s, st);
	struct quorum_steps steps;
	quorum_resolve(&state, &steps);
	if (steps.repaired)
		plan_note(
			s, HA_LOG_WARNING, "Quorum and sync not guaranteed to overlap, repairing");
	if (steps.broken)
		plan_note(s, HA_LOG_ERROR,
			"could not change the quorum safely: the next step could lose acknowledged "
			"commits");
	if (steps.count == 0) {
		if (!st->ssn.quorum && st->ssn.n > 0 && !qset_empty(&st->listed))
			ask_ssn(s, st, &st->listed, state.numsync > 0 ? state.numsync : 1, false);
		return PASS_DONE;
	}
	const struct quorum_step *step = &steps.step[0];
	char text[200];
	print_set(st, &step->set, text, sizeof(text));
	if (st->leader == st->me && removes_needed_vote(s, st, step)) {
		plan_note(s, HA_LOG_INFO,
			"waiting for (%s) to catch up before other standbys leave /sync rule=X25",
			text);
		plan_wake(s, s->v->now_ms + SSN_LOOK_MS);
		return PASS_DONE;
	}
	switch (step->kind) {
	case QUORUM_STEP_QUORUM:
		plan_note(s, HA_LOG_INFO, "Setting leader to %s, quorum to %d of (%s)",
			st->names[step->leader], step->num, text);
		if (step->leader == st->me)
			return write_sync(s, st, &step->set, step->num, STAGE_SYNC);
		break; /* A step that names another member as the leader of /sync is skipped. */
	case QUORUM_STEP_SYNC: ask_ssn(s, st, &step->set, step->num, false); break;
	case QUORUM_STEP_RESTART: plan_wake(s, s->v->now_ms + 1000); break;
	}
	return PASS_DONE;
}

/* Turns synchronous replication off. /sync must not name standbys that commits no longer wait for,
 * because the mode may be turned on again. So a primary resets synchronous_standby_names only when
 * the DCS shows that the key is gone. A promotion does not wait for that. */
static void sync_off(struct step *s)
{
	bool was_deleting = s->m->sync.deleting;
	s->m->sync.deleting = s->c->sync_leader[0] != '\0';
	if (s->m->sync.deleting) {
		plan_add(s, HA_DELETE_SYNC)->cas.version = s->c->sync_version;
		plan_note(s, HA_LOG_INFO,
			"disabling synchronous replication: waiting for the DCS to delete /sync");
		if (!was_deleting)
			plan_wake(s, s->v->now_ms + SSN_LOOK_MS);
		if (s->primary)
			return;
	} else if (was_deleting) {
		plan_note(s, HA_LOG_INFO, "Disabled synchronous replication");
	}
	/* Forget the last seen synchronous_standby_names. Otherwise sync_start_strict() would
	 * assume that commits still wait for a standby, if strict mode is turned on later (X63). */
	s->m->sync.last_ssn[0] = '\0';
	s->m->sync.ready_count = 0;
	plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){ .managed = false };
}

bool sync_continue(struct step *s)
{
	struct sync_state st;
	if (s->m->sync.pass_writes >= SYNC_WRITES_MAX) {
		plan_note(s, HA_LOG_WARNING,
			"synchronous replication is still being reconfigured, continuing in the "
			"next HA cycle");
		plan_wake(s, s->v->now_ms + 1000);
		return false;
	}
	if (!sync_state_read(s, &st)) {
		plan_note(s, HA_LOG_ERROR,
			"more than %d names take part in synchronous replication",
			LIMIT_SYNC_NAMES);
		return false;
	}
	/* Leave /sync alone until PostgreSQL has applied the new synchronous_standby_names.
	 * Otherwise /sync could gain a standby that commits will no longer wait for (X86, S7). */
	if (s->v->ssn_on_its_way) {
		plan_wake(s, s->v->now_ms + 100);
		return false;
	}
	/* In strict mode, block commits by setting a standby name that never connects. Do so before
	 * writing /sync, which can take long if the DCS is unreachable (X27, S6). */
	if (s->set->sync_strict && st.ssn.n == 0)
		ask_ssn(s, &st, &(struct qset){ { 0 } }, 1, true);
	/* If a write of /sync got no response, rewrite /sync with its current content. That raises
	 * the key's version, so the old write can no longer succeed. Otherwise it could arrive late
	 * and name a standby that commits no longer wait for (X12, S7). */
	if (s->m->sync.unknown && st.leader == st.me)
		return write_sync(s, &st, &st.voters, st.key_quorum, STAGE_SYNC) == PASS_AWAITS;
	if (impostor_acknowledges(&st))
		return drop_impostors(s, &st) == PASS_AWAITS;
	commit_wait_step(s, &st);
	/* A commit has returned without a standby, so none is known to have them all (X281, S7). */
	if (s->m->sync.wait.spoiled && st.leader == st.me)
		return write_sync(s, &st, &(struct qset){ { 0 } }, 0, STAGE_SYNC) == PASS_AWAITS;
	/* Keep standbys in /sync while they reconnect to this restarted or promoted primary, so
	 * that they can take over if it fails. Commits wait for them, so they miss none (X97). */
	if (st.leader == st.me && !qset_empty(&st.reconnecting)) {
		char text[200];
		print_set(&st, &st.reconnecting, text, sizeof(text));
		plan_note(s, HA_LOG_INFO,
			"waiting for synchronous standby %s to reconnect rule=X97", text);
		plan_wake(s, s->v->now_ms + RECONNECT_LOOK_MS);
		return false;
	}
	if (st.leader == st.me && !s->set->sync_strict && sync_awaits_first_standby(s, &st)) {
		plan_note(s, HA_LOG_INFO, "commits wait for the first standby to connect rule=X97");
		plan_wake(s, s->v->now_ms + FIRST_STANDBY_LOOK_MS);
		return false;
	}
	if (unfit_holds_sync(
		    s, st.leader == st.me && !qset_empty(&st.voters), !qset_empty(&st.active)))
		return false;
	struct qset kept;
	if (st.leader == st.me && voters_lost_data(s, &st, &kept))
		return write_sync(s, &st, &kept, 0, STAGE_SYNC) == PASS_AWAITS;
	enum pass pass = s->sync == SYNC_QUORUM ? quorum_pass(s, &st) : priority_pass(s, &st);
	return pass == PASS_AWAITS;
}

/* In strict mode, blocks the commits of a primary whose synchronous_standby_names is empty, by
 * setting a name that never connects. This needs neither the DCS nor a lease (X63, S6). */
void sync_keep_strict(struct step *s)
{
	if (s->sync == SYNC_OFF || !s->set->sync_strict || !s->v->sql->valid ||
		s->v->sql->in_recovery || s->v->sql->synchronous_standby_names[0] != '\0')
		return;
	plan_note(s, HA_LOG_WARNING,
		"strict mode: commits wait until a synchronous standby is chosen rule=X63");
	plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){
		.managed = true, .quorum = s->sync == SYNC_QUORUM, .n = 1, .placeholder = true
	};
}

/* Outside strict mode, stops a new leader's commits from waiting for its first standby. Called
 * while the DCS is unreachable or the lease unconfirmed: no standby is made synchronous then, so
 * the wait would not end. Commits need not wait as long as /sync names no standby (X97). */
void sync_end_first_wait(struct step *s)
{
	struct sync_state st;
	if (s->sync == SYNC_OFF || s->set->sync_strict || !s->primary || !s->v->sql->valid ||
		strstr(s->v->sql->synchronous_standby_names, SSN_PLACEHOLDER) == NULL ||
		s->m->sync.unknown || !sync_state_read(s, &st) || st.leader != st.me ||
		!qset_empty(&st.voters))
		return;
	ask_ssn_none(s, &st);
}

/* Call before a primary starts. In strict mode, commits must wait even before the worker first
 * queries PostgreSQL. So this sets synchronous_standby_names to a name that never connects. Does
 * nothing if that setting was non-empty when this worker last read it (X63). */
void sync_start_strict(struct step *s)
{
	if (s->sync == SYNC_OFF || !s->set->sync_strict || s->m->sync.last_ssn[0] != '\0')
		return;
	plan_add(s, HA_SET_SSN)->ssn = (struct ha_ssn){
		.managed = true, .quorum = s->sync == SYNC_QUORUM, .n = 1, .placeholder = true
	};
}

bool sync_step(struct step *s)
{
	s->m->sync.pass_writes = 0;
	if (s->sync == SYNC_OFF) {
		sync_off(s);
		return false;
	}
	if (!s->primary || !s->v->sql->valid)
		return false;
	if (s->v->lock != LOCK_HELD) {
		sync_keep_strict(s);
		sync_end_first_wait(s);
		return false;
	}
	return sync_continue(s);
}

/* A new worker treats the content of /sync as unknown, because the DCS may still apply a write that
 * the previous worker sent (X12). */
void ha_memory_begin(struct ha_memory *m)
{
	m->sync.unknown = true;
}

bool sync_written(struct step *s)
{
	struct ha_memory *m = s->m;
	/* Only a successful write makes the content of /sync known. A conflict does not, because an
	 * earlier write of this member may have arrived late and caused it (S7). */
	m->sync.unknown = s->r->outcome != HA_OUT_OK;
	if (s->r->outcome != HA_OUT_OK) {
		m->sync.written = false;
		plan_note(s, HA_LOG_INFO,
			"Synchronous replication key updated by someone else, or not written.");
		return false;
	}
	m->sync.written = true;
	m->sync.version = s->r->version;
	return true;
}

/* Returns the members in /sync, except this one. They may have the last leader's commits. */
static struct qset old_members(const struct sync_state *st)
{
	struct qset set = st->voters;
	if (st->leader >= 0)
		qset_add(&set, st->leader);
	qset_del(&set, st->me);
	return set;
}

static enum pass prepromote_priority(struct step *s, const struct sync_state *st)
{
	struct qset none = { { 0 } }, old = old_members(st);
	if (!s->set->sync_strict) {
		bool waits = sync_expects_standby(s);
		ask_ssn(s, st, &none, waits ? 1 : 0, waits);
		if (st->leader == st->me && qset_empty(&st->voters) && !s->m->sync.unknown)
			return PASS_DONE;
		return write_sync(s, st, &none, 0, STAGE_PREPROMOTE);
	}
	ask_ssn(s, st, &old, qset_empty(&old) ? 1 : qset_count(&old), qset_empty(&old));
	if (st->leader == st->me && qset_equal(&st->voters, &old) && !s->m->sync.unknown)
		return PASS_DONE;
	/* Keep a quorum left over from quorum mode, where a commit waits for only some standbys.
	 * Quorum 0 would claim that each member in /sync has every commit, so a member that lacks
	 * some could win a leader race without votes (S4). */
	int most = qset_empty(&old) ? 0 : qset_count(&old) - 1;
	return write_sync(
		s, st, &old, st->key_quorum < most ? st->key_quorum : most, STAGE_PREPROMOTE);
}

/* In quorum mode, writes synchronous_standby_names and /sync before the promotion. The member that
 * /sync names as leader needs no votes in a leader race. If that were still the old leader, it
 * could win the next race without the new leader's commits (S5). */
static enum pass prepromote_quorum(struct step *s, const struct sync_state *st)
{
	struct qset old = old_members(st), none = { { 0 } };
	int members =
		qset_count(&st->voters) + (st->leader >= 0 && !qset_has(&st->voters, st->leader));
	bool among = qset_has(&st->voters, st->me) || st->leader == st->me;
	int n = members - st->quorum - 1 + (among ? 0 : 1), most = qset_count(&old);
	int least = s->set->sync_strict || most > 0 ? 1 : 0;
	n = n > most ? most : n;
	n = n < least ? least : n;
	ask_ssn(s, st, &old, n, most == 0 && s->set->sync_strict);
	if (st->leader == st->me)
		return s->m->sync.unknown
			       ? write_sync(s, st, &st->voters, st->quorum, STAGE_PREPROMOTE)
			       : PASS_DONE;
	if (st->leader < 0)
		return write_sync(s, st, &none, 0, STAGE_PREPROMOTE);
	struct quorum_state state = quorum_of(s, st);
	struct quorum_steps steps;
	state.sync = old;
	state.numsync = most > 0 ? n : 0;
	/* Without active standbys, quorum_resolve() stops after changing the leader in /sync. */
	state.active = none;
	state.confirmed = 0;
	quorum_resolve(&state, &steps);
	for (unsigned i = 0; i < steps.count; i++) {
		if (steps.step[i].kind == QUORUM_STEP_QUORUM)
			return write_sync(
				s, st, &steps.step[i].set, steps.step[i].num, STAGE_PREPROMOTE);
	}
	return PASS_DONE;
}

bool sync_postpones_promotion(struct step *s)
{
	s->plan->log_level = HA_LOG_WARNING;
	return plan_done(s, RULE_G5,
		"Postponing promotion because synchronous replication state was updated by "
		"somebody else");
}

bool sync_prepromote(struct step *s)
{
	struct sync_state st;
	s->m->sync.pass_writes = 0;
	s->m->sync.ssn_asked_hash = 0; /* Makes ask_ssn() write even a value that it just wrote. */
	if (s->sync == SYNC_OFF) {
		sync_off(s);
		return false;
	}
	if (!sync_state_read(s, &st))
		return sync_postpones_promotion(s);
	return (s->sync == SYNC_QUORUM ? prepromote_quorum(s, &st) : prepromote_priority(s, &st)) ==
	       PASS_AWAITS;
}

void sync_forget_standbys(struct step *s)
{
	s->m->sync.ready_count = s->m->sync.behind_count = 0;
	s->m->sync.written = false;
}

void sync_write_may_apply(struct step *s)
{
	s->m->sync.unknown = true;
	s->m->sync.written = false;
}

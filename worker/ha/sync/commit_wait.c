/* Finds out whether commits really wait for a standby, and makes them wait again if they do not.
 *
 * synchronous_standby_names alone does not show that. When the setting stops being empty, commits
 * wait only after the checkpointer has read it, and a busy checkpointer reads it late (X280). And
 * no commit waits below the highest LSN that a standby has ever reported, even if that was false
 * (X281). So the primary makes test commits, and /sync gets its first standby only after one has
 * waited. */
#include "worker/ha/sync/commit_wait.h"

#include "common/core/hash.h"
#include "worker/ha/sync/sync.h"

#define TEST_SOON_MS  100  /* the checkpointer sleeps that long between two writes */
#define TEST_LATER_MS 1000 /* once the result has been the same for RELOAD_MS */
#define RELOAD_MS     2000 /* the checkpointer is called busy if it needs longer */
#define ROUTINE_MS    5000 /* between two test commits while others commit */
/* The false LSN of a diverged standby is in the present segment, so one switch passes it. */
#define WAL_SWITCHES_MAX 4
#define RESTART_AGAIN_MS 600000 /* a client that repeats a false LSN must not cause a loop */

void commit_wait_forget(struct step *s)
{
	struct ha_commit_wait *w = &s->m->sync.wait;
	*w = (struct ha_commit_wait){ .since_ms = s->v->now_ms,
		.connected_at_ms = s->v->sql->connected_at_ms,
		.generation = s->v->generation,
		.next_xid = s->v->sql->next_xid,
		.spoiled = w->spoiled,
		.restarted_ms = w->restarted_ms };
}

static void take_result(struct step *s, const struct commit_test *test)
{
	struct ha_commit_wait *w = &s->m->sync.wait;
	w->taken_ms = test->ended_ms;
	w->next_xid = s->v->sql->next_xid;
	w->is_open &= test->result == COMMIT_TEST_UNKNOWN;
	if (test->result == COMMIT_TEST_ALONE) {
		if (w->alone_since_ms == 0) {
			w->alone_since_ms = s->v->now_ms;
			w->alone_lsn = s->v->sql->flush_lsn;
		}
		/* The checkpointer reads its settings before it begins a checkpoint. */
		w->setting_read |= s->v->files->control.checkpoint_redo > w->alone_lsn;
		w->proven = false;
		w->spoiled = true;
	} else if (test->result == COMMIT_TEST_WAITED && !w->proven) {
		if (w->reported)
			plan_note(s, HA_LOG_INFO, "commits wait for a standby again rule=X281");
		/* The commits until now may be on no standby. */
		if (s->m->sync.primary_flush_lsn < s->v->sql->flush_lsn)
			s->m->sync.primary_flush_lsn = s->v->sql->flush_lsn;
		w->proven = w->setting_read = true;
		w->reported = false;
		w->alone_since_ms = w->wal_switches = 0;
		plan_wake(s, s->v->now_ms + TEST_SOON_MS);
	}
}

void commit_wait_remember(struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	const struct commit_test *test = &s->v->commit_test;
	struct ha_commit_wait *w = &s->m->sync.wait;
	if (s->pg_there && !sql->valid)
		return;
	/* The crash of a backend keeps the postmaster, but ends the agent's connection. */
	if (!s->primary || s->sync == SYNC_OFF || sql->synchronous_standby_names[0] == '\0' ||
		w->generation != s->v->generation || w->connected_at_ms != sql->connected_at_ms)
		commit_wait_forget(s);
	w->spoiled &= s->primary && s->sync != SYNC_OFF;
	if (test->began_ms < w->since_ms || test->ended_ms <= w->taken_ms)
		return;
	/* The result needs a flush LSN that was read after it. */
	if (sql->asked_at_ms > test->ended_ms)
		take_result(s, test);
	else
		plan_wake(s, s->v->now_ms + 1);
}

/* A standby that reported a false LSN and has disconnected has left that LSN in its slot. */
static uint64_t false_slot_lsn(const struct pg_sql *sql)
{
	uint64_t highest = 0;
	for (unsigned i = 0; i < sql->slot_count; i++) {
		const struct pg_slot *slot = &sql->slots[i];
		if (!slot->logical && !slot->active && slot->restart_lsn > sql->flush_lsn &&
			slot->restart_lsn > highest)
			highest = slot->restart_lsn;
	}
	return highest;
}

/* Changes whenever another replication connection could have reported an LSN. */
static uint64_t sign_of_standbys(const struct pg_sql *sql)
{
	uint64_t sign = hash_add_str(HASH_START, sql->synchronous_standby_names);
	for (unsigned i = 0; i < sql->walsender_count; i++) {
		if (!str_eq(sql->walsenders[i].sync_state, "async"))
			sign = hash_add(sign, (uint64_t)sql->walsenders[i].pid);
	}
	return hash_add(sign, false_slot_lsn(sql));
}

/* Until a commit has waited, a busy checkpointer is the likelier cause, which no switch helps. So
 * the switches then follow each other at doubling intervals. */
static bool switches_wal(const struct step *s)
{
	const struct ha_commit_wait *w = &s->m->sync.wait;
	if (!w->reported || w->setting_read)
		return w->reported && w->wal_switches < WAL_SWITCHES_MAX;
	return w->wal_switches == 0 ||
	       (s->v->now_ms - w->alone_since_ms) >> w->wal_switches >= RELOAD_MS;
}

static void report(struct step *s, const struct sync_state *st)
{
	struct ha_commit_wait *w = &s->m->sync.wait;
	bool promised = w->setting_read || !qset_empty(&st->voters);
	if (w->reported || w->alone_since_ms == 0 ||
		(!promised && s->v->now_ms - w->alone_since_ms < RELOAD_MS))
		return;
	w->reported = true;
	plan_note(s, HA_LOG_WARNING,
		"commits do not wait for a standby in spite of synchronous_standby_names, because %sa standby has reported an LSN that it does not have: /sync names no standby until they wait again rule=%s",
		w->setting_read ? ""
				: "the checkpointer has not read that setting yet, or because ",
		w->setting_read ? "X281" : "X280");
}

static void order_test(struct step *s, bool thorough)
{
	struct ha_commit_wait *w = &s->m->sync.wait;
	bool test_switches = switches_wal(s);
	struct ha_action *a = plan_add(s, HA_TEST_COMMIT);
	a->test_commit.thorough = thorough;
	a->test_commit.switch_wal = test_switches;
	w->wal_switches += test_switches;
	w->asked_ms = s->v->now_ms;
	/* Its end rules the checkpointer out as the cause. */
	if (!w->setting_read && w->wal_switches == WAL_SWITCHES_MAX - 1 && test_switches)
		plan_add(s, HA_CHECKPOINT);
	w->is_open = thorough;
	w->sign = sign_of_standbys(s->v->sql);
}

bool commit_wait_can_end(const struct step *s)
{
	const struct pg_sql *sql = s->v->sql;
	struct ssn ssn;
	int connected = 0;
	for (unsigned i = 0; i < sql->walsender_count; i++)
		connected += !str_eq(sql->walsenders[i].sync_state, "async");
	return ssn_parse(sql->synchronous_standby_names, &ssn) && connected >= ssn.n;
}

void commit_wait_step(struct step *s, const struct sync_state *st)
{
	struct ha_commit_wait *w = &s->m->sync.wait;
	const struct pg_sql *sql = s->v->sql;
	report(s, st);
	w->spoiled &= !qset_empty(&st->voters) || s->m->sync.unknown;
	bool result_waits = s->v->commit_test.began_ms >= w->since_ms &&
			    s->v->commit_test.ended_ms > w->taken_ms;
	if (sql->synchronous_standby_names[0] == '\0' || result_waits || s->v->task != TASK_NONE)
		return;
	if (s->v->commit_test.runs) {
		if (!w->proven)
			plan_wake(s, s->v->now_ms + TEST_LATER_MS);
		return;
	}
	bool doubt = !w->proven || w->is_open || w->sign != sign_of_standbys(sql);
	/* Without its standbys a test commit would hang, so that needs a reason. */
	if (!commit_wait_can_end(s) &&
		!(doubt && (w->alone_since_ms != 0 || false_slot_lsn(sql) != 0)))
		return;
	if (!doubt) {
		/* An idle primary writes no WAL for this. */
		if (sql->next_xid != w->next_xid && s->v->now_ms - w->asked_ms >= ROUTINE_MS)
			order_test(s, false);
		return;
	}
	bool lasts = w->alone_since_ms != 0 && s->v->now_ms - w->alone_since_ms >= RELOAD_MS;
	int64_t due_ms = w->asked_ms + (lasts || w->is_open ? TEST_LATER_MS : TEST_SOON_MS);
	if (s->v->now_ms >= due_ms)
		order_test(s, true);
	else
		plan_wake(s, due_ms);
}

bool commit_wait_admits_standbys(const struct step *s, bool has_voters)
{
	const struct ha_commit_wait *w = &s->m->sync.wait;
	/* Standbys that /sync names already were admitted before a restart or a promotion. */
	return !w->spoiled && (w->proven || (has_voters && w->alone_since_ms == 0));
}

bool sync_needs_restart(struct step *s)
{
	struct ha_commit_wait *w = &s->m->sync.wait;
	if (!s->primary || !s->has_lock || s->paused || !w->setting_read ||
		w->wal_switches < WAL_SWITCHES_MAX || w->taken_ms < w->asked_ms || w->is_open ||
		(w->restarted_ms != 0 && s->v->now_ms - w->restarted_ms < RESTART_AGAIN_MS))
		return false;
	w->restarted_ms = s->v->now_ms;
	return true;
}

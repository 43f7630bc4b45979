/* The decisions of a restore (X150 to X153), one row for each, and the schedule of backups. */
#include "common/dcs/restore_key.h"
#include "tests/unit/lib/ha_fixture.h"
#include "worker/ha/cluster_ops/restore.h"

#define ID	 77
#define TIMELINE 5
#define NO_STEP	 RESTORE_STEP_COUNT

enum twist {
	PLAIN = 0,
	COPY = 1 << 0,
	FAILED = 1 << 1, /* the preparation, or the promotion */
	PROMOTED = 1 << 2,
	TAKEN = 1 << 3, /* another member has used that timeline ID */
	KEYS = 1 << 4,
	MARKED = 1 << 5,
	UNKNOWN = 1 << 6,
	NEW_LEADER = 1 << 7,
	PAUSED = 1 << 8,
	NO_FOLLOW = 1 << 9,
	TO_LATEST = 1 << 10, /* otherwise to an LSN */
	NEW_TIMELINE = 1 << 11,
	STOPPED = 1 << 12, /* by the restore */
	STANDBY_LEADER = 1 << 13,
};

static const struct row {
	const char *name;
	enum restore_phase phase;
	const char *member, *leader; /* "a" is under test */
	char pg;
	unsigned twists;
	const char *reason;
	enum restore_step task;
	enum restore_phase written;
} rows[] = {
	{ "serves while it prepares", RESTORE_PREPARING, "a", "a", 'P', PLAIN, "no action", NO_STEP,
		RESTORE_NONE },
	{ "no copy to lead with", RESTORE_PREPARING, "a", "a", 'P', FAILED, "no action", NO_STEP,
		RESTORE_ABORTED },
	{ "a replica needs no copy", RESTORE_PREPARING, "b", "b", 'R', FAILED, "no action", NO_STEP,
		RESTORE_NONE },
	{ "the primary stops", RESTORE_SWITCHING, "a", "a", 'P', PLAIN, "stopping",
		RESTORE_STEP_STOP, RESTORE_NONE },
	{ "so does another one", RESTORE_SWITCHING, "b", "a", 'P', PLAIN, "stopping",
		RESTORE_STEP_STOP, RESTORE_NONE },
	{ "also for latest", RESTORE_SWITCHING, "a", "a", 'P', TO_LATEST, "stopping",
		RESTORE_STEP_STOP, RESTORE_NONE },
	{ "but not on a later timeline", RESTORE_SWITCHING, "a", "a", 'P', TO_LATEST | NEW_TIMELINE,
		"no action", NO_STEP, RESTORE_ABORTED },
	{ "nor as another leader", RESTORE_SWITCHING, "b", "a", 'P', TO_LATEST, "no action",
		NO_STEP, RESTORE_ABORTED },
	{ "which aborts before the question", RESTORE_PREPARING, "b", "a", 'P', TO_LATEST,
		"no action", NO_STEP, RESTORE_ABORTED },
	{ "the former leader stays a standby", RESTORE_SWITCHING, "a", "b", 'R',
		TO_LATEST | NEW_LEADER, "going back", NO_STEP, RESTORE_ABORTED },
	{ "an LSN outlasts a failover", RESTORE_SWITCHING, "b", "a", 'P', NEW_TIMELINE, "stopping",
		RESTORE_STEP_STOP, RESTORE_NONE },
	{ "no primary stops in maintenance mode", RESTORE_SWITCHING, "b", "a", 'P', PAUSED,
		"no action", NO_STEP, RESTORE_ABORTED },
	{ "an abort starts the primary", RESTORE_ABORTED, "a", "a", 'D', STOPPED | MARKED,
		"starting PostgreSQL", NO_STEP, RESTORE_NONE },
	{ "also in maintenance mode", RESTORE_ABORTED, "a", "a", 'D', STOPPED | MARKED | PAUSED,
		"starting PostgreSQL", NO_STEP, RESTORE_NONE },
	{ "a former leader releases the key", RESTORE_SWITCHING, "b", "a", 'D', PLAIN, "released",
		NO_STEP, RESTORE_NONE },
	{ "no leader race", RESTORE_SWITCHING, "b", "", 'R', PLAIN, "waiting for the switch",
		NO_STEP, RESTORE_NONE },
	{ "the member has left", RESTORE_SWITCHING, "z", "", 'R', PLAIN, "going back", NO_STEP,
		RESTORE_ABORTED },
	{ "not beside another leader", RESTORE_SWITCHING, "a", "b", 'd', PLAIN,
		"waiting for the leader key", NO_STEP, RESTORE_NONE },
	{ "promotes under the key", RESTORE_SWITCHING, "a", "a", 'D', PLAIN, "ending the recovery",
		RESTORE_STEP_PROMOTE, RESTORE_NONE },
	{ "a failed promotion", RESTORE_SWITCHING, "a", "a", 'D', FAILED, "going back", NO_STEP,
		RESTORE_ABORTED },
	{ "a timeline ID in use", RESTORE_SWITCHING, "a", "a", 'D', PROMOTED | TAKEN, "going back",
		NO_STEP, RESTORE_ABORTED },
	{ "maintenance mode", RESTORE_SWITCHING, "a", "a", 'D', PROMOTED | PAUSED, "going back",
		NO_STEP, RESTORE_ABORTED },
	{ "decides", RESTORE_SWITCHING, "a", "a", 'D', PROMOTED, "making the restored", NO_STEP,
		RESTORE_RESTORED },
	{ "old data is set aside", RESTORE_RESTORED, "a", "a", 'D', COPY, "aside",
		RESTORE_STEP_SET_ASIDE, RESTORE_NONE },
	{ "the keys come first", RESTORE_RESTORED, "a", "a", 'E', COPY, "rewriting",
		RESTORE_STEP_KEYS, RESTORE_NONE },
	{ "then the data", RESTORE_RESTORED, "a", "a", 'E', COPY | KEYS, "into place",
		RESTORE_STEP_ACTIVATE, RESTORE_NONE },
	{ "old data never leads", RESTORE_RESTORED, "b", "", 'R', PLAIN, "stopping",
		RESTORE_STEP_STOP, RESTORE_NONE },
	{ "nor is it rewound", RESTORE_RESTORED, "b", "b", 'D', NEW_LEADER, "aside",
		RESTORE_STEP_SET_ASIDE, RESTORE_NONE },
	{ "also after a later attempt", RESTORE_ABORTED, "b", "", 'D', PLAIN, "aside",
		RESTORE_STEP_SET_ASIDE, RESTORE_NONE },
	{ "nor started before its mark is read", RESTORE_RESTORED, "b", "", 'D', UNKNOWN,
		"checking", NO_STEP, RESTORE_NONE },
	{ "a copy waits for the leader", RESTORE_RESTORED, "b", "b", 'E', COPY,
		"waiting for a leader", NO_STEP, RESTORE_NONE },
	{ "so does a clone", RESTORE_RESTORED, "b", "b", 'E', PLAIN, "waiting for a leader",
		NO_STEP, RESTORE_NONE },
	{ "follows", RESTORE_RESTORED, "b", "b", 'E', COPY | NEW_LEADER, "into place",
		RESTORE_STEP_FOLLOW, RESTORE_NONE },
	{ "a copy that cannot", RESTORE_RESTORED, "b", "b", 'E', COPY | NEW_LEADER | NO_FOLLOW,
		"giving up", RESTORE_STEP_DISCARD, RESTORE_NONE },
	{ "is cloned", RESTORE_RESTORED, "b", "b", 'E', NEW_LEADER, "trying to bootstrap", NO_STEP,
		RESTORE_NONE },
	{ "also from a standby leader", RESTORE_RESTORED, "b", "b", 'E',
		NEW_LEADER | STANDBY_LEADER, "trying to bootstrap", NO_STEP, RESTORE_NONE },
	{ "a marked copy may lag", RESTORE_RESTORED, "b", "b", 'R', MARKED, "no action", NO_STEP,
		RESTORE_NONE },
};

static void describe(struct fx *f, const struct row *r)
{
	struct restore *key = &f->c.restore;
	struct restore_facts *facts = &f->v.restore;
	bool decided = r->phase >= RESTORE_RESTORED;
	*key = (struct restore){ .phase = r->phase,
		.id = ID + (r->phase == RESTORE_ABORTED),
		.version = 1,
		.system_id = FX_SYSID,
		.timeline = 1,
		.data_id = decided ? ID : 0,
		.data_timeline = decided ? TIMELINE : 0 };
	FX_SET(key->target, r->twists & TO_LATEST ? "latest" : "0/3000000");
	FX_SET(key->member, r->member);
	FX_SET(key->data_member, r->member);
	fx_pg(f, r->pg);
	fx_leader(f, r->leader);
	fx_lock(f, str_eq(r->leader, "a") ? LOCK_HELD : LOCK_NONE);
	f->set.pause = f->m.cycle.was_paused = r->twists & PAUSED;
	f->set.primary_outage_timeout_ms = 1;
	f->sql.timeline = r->twists & NEW_TIMELINE ? 2 : 1;
	f->m.leader.stopped_by = r->twists & STOPPED ? TASK_RESTORE : TASK_NONE;
	f->c.status_timeline = r->twists & TAKEN ? TIMELINE : 0;
	if (r->twists & NEW_LEADER) {
		f->members[1].timeline = TIMELINE;
		FX_SET(f->members[1].role,
			r->twists & STANDBY_LEADER ? "standby_leader" : "primary");
	}
	*facts = (struct restore_facts){ .known = !(r->twists & UNKNOWN),
		.mark = r->twists & MARKED ? ID : 0,
		.copy_id = r->twists & COPY ? ID : 0,
		.promoted_to = TIMELINE,
		.steps.phase_since_ms = FX_NOW };
	facts->steps.of[RESTORE_STEP_PREPARE].outcome = r->twists & FAILED ? STEP_FAILED : STEP_OK;
	facts->steps.of[RESTORE_STEP_PROMOTE].outcome = r->twists & PROMOTED ? STEP_OK
							: r->twists & FAILED ? STEP_FAILED
									     : STEP_NOT_RUN;
	facts->steps.of[RESTORE_STEP_KEYS].outcome = r->twists & KEYS ? STEP_OK : STEP_NOT_RUN;
	facts->steps.of[RESTORE_STEP_FOLLOW].outcome =
		r->twists & NO_FOLLOW ? STEP_FAILED : STEP_NOT_RUN;
}

static void test_rows(void **state)
{
	(void)state;
	for (const struct row *r = rows; r < rows + ARRAY_LEN(rows); r++) {
		struct fx *f = fx_new();
		enum restore_step task = NO_STEP;
		enum restore_phase written = RESTORE_NONE;
		describe(f, r);
		fx_run(f);
		for (const struct ha_action *a = f->actions; a < f->actions + f->action_count;
			a++) {
			if (a->kind == HA_TASK_START && a->task.kind == TASK_RESTORE)
				task = a->task.op_step;
			if (a->kind == HA_RESTORE_PHASE)
				written = a->op.phase;
		}
		if (strstr(f->plan.reason, r->reason) == NULL || task != r->task ||
			written != r->written || fx_find(f, HA_ACQUIRE) != NULL)
			fail_msg("%s: step %d, phase %s: %s", r->name, task,
				restore_phase_word(written), f->plan.reason);
		free(f);
	}
}

/* X152: a second restore would delete the only copy that can lead. */
static void test_activation_comes_before_the_next_restore(void **state)
{
	(void)state;
	struct fx *f = fx_new();
	describe(f, &(struct row){ .phase = RESTORE_RESTORED,
			    .member = "a",
			    .leader = "a",
			    .pg = 'E',
			    .twists = COPY | KEYS });
	f->c.restore.phase = RESTORE_PREPARING;
	f->c.restore.id = ID + 1;
	fx_run(f);
	fx_expect_task(f, TASK_RESTORE);
	assert_int_equal(fx_task(f)->task.op_step, RESTORE_STEP_ACTIVATE);
	free(f);
}

static void test_foreign_or_contradictory_key_is_no_restore(void **state)
{
	struct fx *f = fx_new();
	struct restore read;
	(void)state;
	describe(f,
		&(struct row){ .phase = RESTORE_RESTORED, .member = "a", .leader = "", .pg = 'D' });
	assert_non_null(restore_peek(&f->c));
	FX_SET(f->c.init, "7000000000000000001");
	assert_null(restore_peek(&f->c));
	json_t *value = restore_encode(&f->c.restore);
	restore_decode(value, &read);
	assert_int_equal(read.data_timeline, TIMELINE);
	json_object_del(value, "data_timeline");
	restore_decode(value, &read);
	assert_int_equal(read.phase, RESTORE_NONE);
	json_decref(value);
	free(f);
}

static void test_copy_of_an_earlier_attempt_is_not_ready(void **state)
{
	struct fx *f = fx_new();
	(void)state;
	describe(f, &(struct row){
			    .phase = RESTORE_PREPARING, .member = "a", .leader = "a", .pg = 'P' });
	f->v.restore.steps.id = ID - 1;
	assert_int_equal(restore_part_of(&f->v), RESTORE_PART_RESTORING);
	f->v.restore.steps.id = ID;
	assert_int_equal(restore_part_of(&f->v), RESTORE_PART_READY);
	free(f);
}

static void test_schedule(void **state)
{
	enum { HOUR = 3600, DAY = 24 * HOUR, START = 20000 * DAY + 2 * HOUR };
	struct backup_schedule b = { DAY, 7 * DAY, 2 * HOUR };
	(void)state;
	assert_true(backup_due(&b, 0, START - HOUR));
	assert_true(backup_due(&b, START - 5, START));
	assert_false(backup_due(&b, START + 5, START + DAY - 1));
	assert_true(backup_due(&b, START + 5, START + DAY));
	assert_true(START + 5 > backup_full_if_before(&b, START + 6 * DAY));
	assert_true(START + 5 <= backup_full_if_before(&b, START + 7 * DAY));
	b.interval_s = 0;
	assert_false(backup_due(&b, 0, START));
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_rows),
		cmocka_unit_test(test_activation_comes_before_the_next_restore),
		cmocka_unit_test(test_foreign_or_contradictory_key_is_no_restore),
		cmocka_unit_test(test_copy_of_an_earlier_attempt_is_not_ready),
		cmocka_unit_test(test_schedule) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}

/* worker/ha: a primary that hangs. Who is asked, what is done, and what keeps everybody's hands
 * off. */
#include "tests/unit/lib/ha_fixture.h"

static void nobody(struct fx *f)
{
	f->peer_count = 0;
}
static void no_members(struct fx *f)
{
	f->c.member_count = 1;
}
static void paused(struct fx *f)
{
	f->set.pause = true;
}
static void silent_only(struct fx *f)
{
	f->v.hung = false;
}
static void lag(struct fx *f)
{
	f->c.last_lsn = 1000 + 1048577;
}
static void tagged(struct fx *f)
{
	f->members[1].tags.nofailover = true;
}
static void tagged_in_answer(struct fx *f)
{
	f->peers[0].nofailover = true;
}
static void timeline(struct fx *f)
{
	f->set.check_timeline = true;
	f->peers[0].timeline = 0;
}
static void dead_end(struct fx *f)
{
	f->sql.timeline = 2;
	f->c.history_count = 1;
	f->history[0] = (struct history_row){ .timeline = 1, .lsn = 999 };
	FX_SET(f->history[0].time, "2026-01-01T00:00:00+00:00");
}
static void not_a_voter(struct fx *f)
{
	f->set.sync_mode = SYNC_PRIORITY;
	f->c.sync_key_exists = true;
	FX_SET(f->c.sync_leader, "a");
	FX_SET(f->voters[0], "c");
	f->c.sync_voter_count = 1;
}
static void quorum_short(struct fx *f)
{
	not_a_voter(f);
	f->set.sync_mode = SYNC_QUORUM;
	FX_SET(f->voters[1], "b");
	f->c.sync_voter_count = 2;
	f->c.sync_quorum = 1;
}
static void quorum(struct fx *f)
{
	quorum_short(f);
	fx_peer(f, "c", 900);
}
static void uncertain(struct fx *f)
{
	fx_lock(f, LOCK_UNCERTAIN);
}
static void store_away(struct fx *f)
{
	fx_lock(f, LOCK_UNCERTAIN);
	f->v.store = STORE_FAILING;
	f->v.gentle_at_ms = FX_NOW + 5000;
}
static void busy(struct fx *f)
{
	f->v.task = TASK_COPY_SLOTS;
}
static void new_worker(struct fx *f)
{
	f->v.state = PG_STATE_STARTING;
	f->v.role = PG_ROLE_UNINITIALIZED;
}
static void restart_hangs(struct fx *f)
{
	f->v.task = TASK_RESTART;
	f->v.proc = PG_PROC_STOPPING;
}
static void restart_asked(struct fx *f)
{
	f->v.request.restart = true;
}
static void cannot_die(struct fx *f)
{
	f->v.task = TASK_DEMOTE;
	f->m.demote.mode = DEMOTE_IMMEDIATE;
	f->v.proc = PG_PROC_FENCING;
	f->m.postgres.fencing_ms = FX_NOW - f->set.ttl_ms;
}
static void dies(struct fx *f)
{
	cannot_die(f);
	f->m.postgres.fencing_ms = FX_NOW - 100;
}
static void nothing(struct fx *f)
{
	(void)f;
}

struct row {
	const char *name;
	void (*more)(struct fx *f);
	const char *rule;
	bool killed, fenced;
	enum ha_verdict verdict;
	const char *words;
};

/* "a" leads and hangs, "b" has everything and answers. */
static const struct row rows[] = {
	{ "hands over", nothing, "X90", true, false, VERDICT_HOLD, "PostgreSQL hangs" },
	{ "a new worker finds it so", new_worker, "X90", true, false, VERDICT_HOLD, "hangs" },
	{ "before a restart", restart_asked, "X90", true, false, VERDICT_HOLD, "hangs" },
	{ "silent for another reason", silent_only, "E4", false, false, VERDICT_HOLD,
		"PostgreSQL does not answer. I am (a), the leader with the lock" },
	{ "nobody answers", nobody, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "nobody is there", no_members, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "pause", paused, "E4", false, false, VERDICT_HOLD, "PAUSE: PostgreSQL does not answer" },
	{ "lag", lag, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "nofailover", tagged, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "nofailover, just now", tagged_in_answer, "E4", false, false, VERDICT_HOLD,
		"does not answer" },
	{ "timeline", timeline, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "a branch that ended", dead_end, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "not a voter", not_a_voter, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "a vote is missing", quorum_short, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "votes enough", quorum, "X90", true, false, VERDICT_HOLD, "hangs" },
	{ "the store is silent", uncertain, "E4", false, false, VERDICT_HOLD, "does not answer" },
	{ "the store is away", store_away, "J2", false, false, VERDICT_HOLD, "" },
	{ "a task runs", busy, "H2", false, false, VERDICT_HOLD, "updated leader lock" },
	{ "a restart that hangs in the stop", restart_hangs, "H2", false, true, VERDICT_HOLD,
		"updated leader lock during restart" },
	{ "killed, not yet dead", dies, "H2", false, false, VERDICT_HOLD, "during demote" },
	{ "killed, and does not die", cannot_die, "X4", false, false, VERDICT_DROP,
		"letting the leader key expire" },
};

static void test_rows(void **state)
{
	(void)state;
	int bad = 0;
	for (unsigned i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
		const struct row *r = &rows[i];
		struct fx *f = fx_new();
		fx_as_leader(f);
		f->sql.valid = false;
		f->sql.failed_since_ms = FX_NOW - 8000;
		f->v.silent_since_ms = FX_NOW - 10000;
		f->v.hung = true;
		fx_peer(f, "b", 1000);
		r->more(f);
		fx_run(f);
		bool killed = false, fenced = false;
		for (unsigned k = 0; k < f->action_count; k++) {
			const struct ha_action *a = &f->actions[k];
			killed |= a->kind == HA_TASK_START && a->task.kind == TASK_DEMOTE &&
				  a->task.demote.mode == DEMOTE_IMMEDIATE && a->task.demote.kill;
			fenced |= a->kind == HA_FENCE;
			/* S2: the task releases the key, after the proof. */
			assert_int_not_equal(a->kind, HA_RELEASE);
		}
		if (strcmp(f->plan.rule, r->rule) != 0 || killed != r->killed ||
			fenced != r->fenced || f->plan.verdict != r->verdict ||
			strstr(f->plan.reason, r->words) == NULL) {
			print_error("row \"%s\": rule %s killed %d fenced %d verdict %d \"%s\"\n%s",
				r->name, f->plan.rule, killed, fenced, f->plan.verdict,
				f->plan.reason, f->notes);
			bad++;
		}
		free(f);
	}
	assert_int_equal(bad, 0);
}

/* Whoever comes later is found: the others are asked again, but not at each event. */
static void test_asked_again(void **state)
{
	(void)state;
	struct fx *f = fx_new();
	fx_as_leader(f);
	f->v.silent_since_ms = FX_NOW - 10000;
	f->v.hung = true;
	fx_run(f);
	assert_int_equal(f->stages, 1);
	assert_int_equal(f->plan.next_run_ms, FX_NOW + 2000);
	f->v.now_ms += 500;
	fx_run(f);
	assert_int_equal(f->stages, 0);
	f->v.now_ms += 1500;
	fx_peer(f, "b", 1000);
	fx_run(f);
	assert_string_equal(f->plan.rule, "X90");
	free(f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_rows),
		cmocka_unit_test(test_asked_again),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}

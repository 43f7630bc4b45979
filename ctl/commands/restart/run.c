/* See run.h. Each step is an ordinary restart or switchover of the REST API, which the member
 * finishes by itself. So the command can stop at any moment without leaving anything half done. */
#include "ctl/commands/restart/run.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/status/server_version.h"
#include "ctl/access/rest.h"
#include "ctl/commands/restart/survey.h"
#include "ctl/shared/bar.h"
#include "ctl/shared/refusal.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/interrupt.h"

#define POLL_MS	   250
#define SLOW_MS	   1000 /* between polls, once a wait has been reported */
#define REPORT_MS  3000 /* a shorter wait is not worth a line */
#define SETTLED_MS 3000
#define RESERVE_MS 4000
#define RENEW_MS   (ROLLING_RESERVATION_MS / 6)

static void turn(struct ctl *c, int64_t ms)
{
	struct err err = ERR_INIT;
	if (loop_turn(&c->loop, (int)ms, &err) != ERR_OK)
		fail("%s", err.text);
}

/* Returns false, for the caller to pass on. */
PRINTF(3, 4) static bool stop(struct rolling_run *r, const char *culprit, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(r->failure, sizeof(r->failure), fmt, ap);
	va_end(ap);
	put_copy(r->culprit, sizeof(r->culprit), culprit);
	return false;
}

/* ---- requests ---- */

struct post {
	struct answer answer;
	struct http_call *call; /* NULL = it has ended */
};

static void on_reply(const struct http_reply *reply, void *arg)
{
	struct post *p = arg;
	answer_take(&p->answer, reply);
	p->call = NULL;
}

static const char *text_of(const struct answer *a)
{
	return a->body != NULL ? a->body : "the member has no api_url";
}

static void tell_member(struct rolling_run *r, const struct rolling_member *m, const json_t *body,
	struct answer *out)
{
	json_auto_t *address = survey_address(m);
	struct post p = { .call = NULL };
	p.call = rest_post_start(r->c, address, ROLLING_PATH, body, RESERVE_MS, on_reply, &p);
	while (p.call != NULL)
		turn(r->c, POLL_MS);
	*out = p.answer;
}

static json_t *message(const struct rolling_run *r, const char *phase, const char *text)
{
	AUTO(buf) shown = BUF_INIT(4 * ROLLING_TEXT_BYTES);
	buf_add_shown(&shown, text);
	json_t *body =
		json_pack("{s:s,s:s,s:s}", "owner", r->owner, "phase", phase, "nosync", r->nosync);
	json_t *value = json_string(buf_str(&shown));
	json_object_set_new(body, "text", value != NULL ? value : json_string(phase));
	return body;
}

/* The first member that responds takes the lock, and the others find it taken by this run. */
bool rolling_reserve(struct rolling_run *r)
{
	json_auto_t *body = message(r, "running", r->step);
	char unconfirmed[ROLLING_TEXT_BYTES] = "";
	bool ok = true;
	r->renewed_ms = clock_boot_ms();
	for (unsigned i = 0; ok && i < r->now.count; i++) {
		const struct rolling_member *m = &r->now.members[i];
		struct answer a;
		if (!m->reports)
			continue;
		tell_member(r, m, body, &a);
		if (a.status == 409)
			ok = stop(r, "", "%s", text_of(&a));
		else if (a.status == 401 || a.status == 403)
			ok = stop(r, "", "%s denies access to its REST API: %ld, %s", m->name,
				a.status, text_of(&a));
		else if (a.status != 200)
			snprintf(unconfirmed, sizeof(unconfirmed), "%s: %s", m->name, text_of(&a));
		r->has_lock |= a.status == 200;
		answer_done(&a);
	}
	if (ok && !r->has_lock && unconfirmed[0] != '\0')
		return stop(
			r, "", "no member has confirmed the lock for this run; %s", unconfirmed);
	return ok;
}

void rolling_release(struct rolling_run *r, const char *phase, const char *text)
{
	json_auto_t *body = message(r, phase, text);
	for (unsigned i = 0; i < r->now.count; i++) {
		struct answer a = { .status = 0 };
		if (r->now.members[i].reports)
			tell_member(r, &r->now.members[i], body, &a);
		answer_done(&a);
	}
}

static bool may_go_on(struct rolling_run *r)
{
	if (interrupt_pending())
		return stop(r, "", "the command was interrupted");
	return clock_boot_ms() - r->renewed_ms < RENEW_MS || rolling_reserve(r);
}

/* False: the run has stopped before the response. The caller frees the answer in both cases. */
static bool post_and_wait(struct rolling_run *r, const json_t *address, const char *path,
	const json_t *body, struct answer *out)
{
	struct post p = { .call = NULL };
	bool ok = may_go_on(r);
	if (ok)
		p.call = rest_post_start(r->c, address, path, body, r->step_ms, on_reply, &p);
	bar_watch(r->c, address);
	while (p.call != NULL && (ok = may_go_on(r)))
		turn(r->c, POLL_MS);
	bar_end();
	if (p.call != NULL)
		http_cancel(p.call);
	*out = p.answer;
	return ok;
}

/* ---- waiting ---- */

bool rolling_survey(struct rolling_run *r, struct buf *out_error)
{
	r->now_is_stale = !survey_read(r->c, r->scope, &r->now, out_error);
	return !r->now_is_stale;
}

struct awaited {
	struct rolling_goal goal;
	const char *restarted, *old_start_time; /* NULL = no member has to have restarted */
	const char *old_leader;			/* of a switchover that has just finished */
	const struct rolling_step *next;	/* the step that follows this wait; may be NULL */
	int64_t unrequested_ms; /* since when old_leader runs without a request; 0 = it does not */
};

/* The new leader removes the request, and a DCS may show that before it shows the new leader. */
static bool switchover_failed(const struct rolling_run *r, struct awaited *w)
{
	const struct rolling_member *m = rolling_find(&r->now, w->old_leader);
	if (m == NULL || !str_eq(r->now.leader, m->name) || !m->running || m->busy ||
		!r->now.no_leader_change)
		w->unrequested_ms = 0;
	else if (w->unrequested_ms == 0)
		w->unrequested_ms = clock_boot_ms();
	return w->unrequested_ms != 0 && clock_boot_ms() - w->unrequested_ms >= SETTLED_MS;
}

/* False: the cluster has changed so that the plan no longer applies. */
static bool plan_applies(struct rolling_run *r, const struct awaited *w)
{
	const char *leader = r->now.leader;
	if (r->now.paused)
		return stop(r, "", "maintenance mode was turned on");
	if (leader[0] == '\0' || str_eq(leader, w->old_leader))
		return true;
	if (r->leader[0] == '\0')
		put_copy(r->leader, sizeof(r->leader), leader);
	return str_eq(leader, r->leader) ||
	       stop(r, "", "the leader has changed from %s to %s", r->leader, leader);
}

static bool has_arrived(
	struct rolling_run *r, struct awaited *w, struct buf *missing, const char **out_member)
{
	const struct rolling_member *leader = rolling_find(&r->now, r->leader);
	const struct rolling_member *m = rolling_find(&r->now, w->restarted);
	*out_member = r->leader;
	if (str_eq(r->now.leader, w->old_leader)) {
		*out_member = w->old_leader;
		buf_addf(missing, "the switchover from %s has not finished", w->old_leader);
		return false;
	}
	if (leader == NULL || !str_eq(r->now.leader, r->leader) || !leader->running) {
		buf_adds(missing, "the cluster has no running leader");
		return false;
	}
	if (w->goal.replayed == 0)
		w->goal.replayed = w->goal.received = leader->replayed;
	bool ready = rolling_is_ready(&r->now, &w->goal, missing, out_member);
	/* Under load no replica ever has the LSN of the same moment. */
	w->goal.received = leader->replayed;
	if (!ready)
		return false;
	if (m != NULL && str_eq(m->start_time, w->old_start_time)) {
		*out_member = m->name;
		buf_addf(missing, "PostgreSQL on %s has not restarted", m->name);
		return false;
	}
	return w->next == NULL ||
	       rolling_may_stop(&r->now, &r->first, &r->options, w->next, missing);
}

static bool wait_for(struct rolling_run *r, struct awaited w)
{
	AUTO(buf) missing = BUF_INIT(ROLLING_TEXT_BYTES * 16);
	AUTO(buf) told = BUF_INIT(ROLLING_TEXT_BYTES * 16);
	int64_t began_ms = clock_boot_ms();
	w.goal.first = &r->first;
	while (may_go_on(r)) {
		const char *member = "";
		buf_reset(&missing);
		if (rolling_survey(r, &missing)) {
			if (!plan_applies(r, &w))
				return false;
			if (switchover_failed(r, &w))
				return stop(r, w.old_leader,
					"the switchover has failed, and %s is still the leader",
					w.old_leader);
			if (has_arrived(r, &w, &missing, &member))
				return true;
		}
		int64_t waited_ms = clock_boot_ms() - began_ms;
		if (waited_ms >= r->step_ms)
			return stop(r, member, "after %lld s, %s", (long long)r->step_ms / 1000,
				buf_str(&missing));
		if (waited_ms >= REPORT_MS && !str_eq(buf_str(&told), buf_str(&missing))) {
			printf("  waiting: %s\n", buf_str(&missing));
			(void)fflush(stdout);
			buf_reset(&told);
			buf_adds(&told, buf_str(&missing));
		}
		/* Each renewal starts an HA cycle on the leader, which then reads the new tag. */
		if (w.goal.without != NULL)
			r->renewed_ms = 0;
		interrupt_sleep(r->c, waited_ms < REPORT_MS ? POLL_MS : SLOW_MS);
	}
	return false;
}

/* ---- the steps ---- */

static bool failed_request(
	struct rolling_run *r, const char *what, const char *name, const struct answer *a)
{
	if (a->status == 0)
		return stop(r, name,
			"%s did not respond to the %s, which may still be in progress: %s", name,
			what, text_of(a));
	return stop(r, name, "%s responded to the %s with status %ld: %s", name, what, a->status,
		text_of(a));
}

/* The role is a condition of the request, so a replica that has just been promoted refuses it. */
static bool request_restart(struct rolling_run *r, const struct rolling_member *m, bool leads)
{
	const char *role = !leads		    ? "replica"
			   : r->now.standby_cluster ? "standby_leader"
						    : "primary";
	json_auto_t *address = survey_address(m), *body = json_pack("{s:s}", "role", role);
	json_auto_t *before = refusal_report_before(r->c, address);
	struct answer a;
	struct refusal refusal = { address, clock_boot_ms(), body, &a, before };
	if (leads && r->start_timeout != NULL)
		json_object_set_new(body, "timeout", json_string(r->start_timeout));
	if (r->terminates)
		json_object_set_new(body, "terminate_transactions", json_true());
	bool ok = post_and_wait(r, address, "/restart", body, &a);
	/* A start that has outlasted the member's own wait goes on, and the next wait is for it. */
	if (ok && a.status != 200 && a.code != REPLY_STILL_STARTING) {
		AUTO(buf) ignored = BUF_INIT(ROLLING_TEXT_BYTES);
		ok = failed_request(r, "restart", m->name, &a);
		/* A failover cancels a restart, and is then the better reason. */
		if (!rolling_survey(r, &ignored) || plan_applies(r, &(struct awaited){ 0 }))
			refusal_explain(r->c, &refusal);
	}
	answer_done(&a);
	return ok;
}

static bool request_switchover(struct rolling_run *r, const struct rolling_member *leader)
{
	const struct rolling_member *next = rolling_candidate(&r->now, &r->options);
	json_auto_t *address = survey_address(leader);
	json_auto_t *body = json_pack("{s:s,s:s}", "leader", leader->name, "candidate", next->name);
	struct answer a;
	struct refusal refusal = { .member = address, .asked_ms = clock_boot_ms(), .answer = &a };
	if (r->terminates)
		json_object_set_new(body, "terminate_transactions", json_true());
	if (r->options.allow_slot_loss)
		json_object_set_new(body, "allow_slot_loss", json_true());
	printf("  switching over to %s\n", next->name);
	(void)fflush(stdout);
	bool ok = post_and_wait(r, address, "/switchover", body, &a);
	/* A long CHECKPOINT outlasts the member's own wait, and the next wait is for the
	 * switchover. */
	if (ok && a.status != 200 && a.code != REPLY_OUTCOME_UNKNOWN) {
		ok = failed_request(r, "switchover", leader->name, &a);
		refusal_explain_handover(r->c, &refusal, next->name);
	}
	r->leader[0] = '\0'; /* The next survey shows which member has taken over. */
	answer_done(&a);
	return ok;
}

/* A restart gives up its place as synchronous standby by itself, but waits only for /sync and for a
 * limited time. With the tag, the substitute is confirmed first, and the member is not chosen again
 * before it has caught up. */
static bool hand_off_sync(struct rolling_run *r, const struct rolling_step *step)
{
	const char *name = r->first.members[step->member].name;
	const struct rolling_member *m = rolling_find(&r->now, name);
	if (r->now.sync_mode == SYNC_OFF || m == NULL || !m->reports)
		return true;
	put_copy(r->nosync, sizeof(r->nosync), name);
	return rolling_reserve(r) &&
	       wait_for(r, (struct awaited){ .goal.without = name, .next = step });
}

/* A lower limit may have to wait for the primary; the final report lists it. */
static bool check_result(struct rolling_run *r, const char *name)
{
	const struct rolling_member *m = rolling_find(&r->now, name);
	AUTO(buf) left = BUF_INIT(ROLLING_TEXT_BYTES);
	if (m == NULL || !(rolling_is_outdated(&r->options, m) || m->raises || m->other))
		return true;
	(void)rolling_reasons(&r->options, m, &left);
	return stop(r, name, "%s has restarted, but this is still not in effect: %s", name,
		buf_str(&left));
}

static bool run_step(struct rolling_run *r, const struct rolling_step *step)
{
	const char *name = r->first.members[step->member].name;
	bool switches = step->kind == STEP_SWITCHOVER;
	if (!wait_for(r, (struct awaited){ .next = step }) ||
		(step->kind == STEP_REPLICA && !hand_off_sync(r, step)))
		return false;
	const struct rolling_member *found = rolling_find(&r->now, name);
	if (found == NULL)
		return stop(r, name, "%s has left the cluster", name);
	const struct rolling_member before = *found;
	if (switches ? !request_switchover(r, &before)
		     : !request_restart(r, &before, step->kind == STEP_LEADER_IN_PLACE))
		return false;
	if (!wait_for(r, (struct awaited){ .restarted = name,
				 .old_start_time = before.start_time,
				 .old_leader = switches ? name : NULL }))
		return false;
	if (r->nosync[0] != '\0') {
		r->nosync[0] = '\0';
		if (!rolling_reserve(r))
			return false;
	}
	return check_result(r, name);
}

void rolling_describe_step(const struct rolling_run *r, unsigned index, struct buf *out)
{
	const struct rolling_step *step = &r->plan.steps[index];
	const char *name = r->first.members[step->member].name;
	if (step->kind == STEP_SWITCHOVER)
		buf_addf(out, "switch over, which restarts %s as a replica", name);
	else if (step->kind == STEP_LEADER_IN_PLACE)
		buf_addf(out, "restart the leader %s in place", name);
	else
		buf_addf(out, "restart replica %s", name);
}

static void print_done(const struct rolling_run *r, const char *name, int64_t took_ms)
{
	const struct rolling_member *m = rolling_find(&r->now, name);
	char version[SERVER_VERSION_BYTES];
	if (m != NULL)
		printf("  done after %.1f s: %s is %s, on PostgreSQL %s\n", (double)took_ms / 1000,
			name, m->state, server_version_text(m->version, version));
}

bool rolling_run_steps(struct rolling_run *r)
{
	put_copy(r->leader, sizeof(r->leader), r->first.leader);
	for (; r->steps_done < r->plan.count; r->steps_done++) {
		const struct rolling_step *step = &r->plan.steps[r->steps_done];
		AUTO(buf) text = BUF_INIT(ROLLING_TEXT_BYTES);
		int64_t began_ms = clock_boot_ms();
		rolling_describe_step(r, r->steps_done, &text);
		snprintf(r->step, sizeof(r->step), "step %u of %u, %.256s", r->steps_done + 1,
			r->plan.count, buf_str(&text));
		printf("Step %u of %u: %s\n", r->steps_done + 1, r->plan.count, buf_str(&text));
		(void)fflush(stdout);
		if (!rolling_reserve(r) || !run_step(r, step))
			return false;
		print_done(r, r->first.members[step->member].name, clock_boot_ms() - began_ms);
	}
	return wait_for(r, (struct awaited){ .next = NULL });
}

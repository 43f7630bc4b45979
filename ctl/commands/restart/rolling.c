/* pgregentctl restart --rolling: the options, the plan as it is shown, and the final report. Part
 * of pgregentctl. */
#include <pwd.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/root.h"
#include "common/core/str.h"
#include "common/status/server_version.h"
#include "ctl/access/gather.h"
#include "ctl/access/groups.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/restart/plan.h"
#include "ctl/commands/restart/restart.h"
#include "ctl/commands/restart/run.h"
#include "ctl/commands/restart/survey.h"
#include "ctl/shared/choice.h"
#include "ctl/shared/group_prompt.h"
#include "ctl/shared/operations.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/interrupt.h"
#include "ctl/terminal/prompt.h"
#include "ctl/terminal/text.h"
#include "ctl/terminal/watch.h"

#define STEP_DEFAULT_S 600
#define STEP_MAX_S     86400
#define SETTLE_MS      15000 /* for members to apply a change that was made a moment ago */
#define VERSION_MS     3000  /* for a member to run postgres --version */
#define POLL_MS	       250
#define INDENT	       9
#define REPORT_BYTES   (LIMIT_MEMBERS * ROLLING_TEXT_BYTES)

/* ---- options ---- */

static void check_options(const struct args *a)
{
	static const char *const own[] = { "all", "step-timeout", "allow-fewer-standbys",
		"allow-slot-loss" };
	static const char *const conflicts[][2] = { { "rolling", "scheduled" },
		{ "rolling", "any" }, { "all", "pending" }, { "all", "pg-version" },
		{ "pending", "pg-version" } };
	for (size_t i = 0; i < ARRAY_LEN(own); i++) {
		if (args_has(a, own[i]) && !args_has(a, "rolling"))
			fail_usage("Option '--%s' needs '--rolling'.", own[i]);
	}
	for (size_t i = 0; i < ARRAY_LEN(conflicts); i++) {
		if (args_has(a, conflicts[i][0]) && args_has(a, conflicts[i][1]))
			fail_usage("A rolling restart cannot have both '--%s' and '--%s'.",
				conflicts[i][0], conflicts[i][1]);
	}
}

static void take_options(struct rolling_run *r, const struct args *a)
{
	const char *version = args_value(a, "pg-version");
	int64_t seconds = option_seconds(a, "step-timeout", STEP_MAX_S);
	if (version != NULL) {
		restart_check_version(version);
		r->options.older_than = server_version_of_text(version);
	}
	r->step_ms = (seconds != 0 ? seconds : STEP_DEFAULT_S) * 1000;
	r->start_timeout = args_value(a, "timeout");
	r->terminates = args_has(a, "terminate-transactions");
	r->options.all = args_has(a, "all");
	r->options.only_pending = args_has(a, "pending");
	r->options.allow_fewer_standbys = args_has(a, "allow-fewer-standbys");
	r->options.allow_slot_loss = args_has(a, "allow-slot-loss");
}

/* The last number tells apart two containers with the same host name and pid. */
static void name_owner(struct rolling_run *r)
{
	const struct passwd *user = getpwuid(root_caller_uid());
	char host[256] = "";
	(void)gethostname(host, sizeof(host) - 1);
	put_format(r->owner, sizeof(r->owner), "%.32s@%.48s (pid %d, run %06d)",
		user != NULL ? user->pw_name : "?", host, (int)getpid(),
		(int)(clock_wall_us() % 1000000));
}

/* ---- the plan ---- */

static bool has_config(struct rolling_run *r, const struct rolling_member *m, const json_t *config)
{
	json_auto_t *address = survey_address(m);
	json_auto_t *own = rest_get_json(r->c, address, "/config", VERSION_MS);
	return own == NULL || config == NULL || json_equal(own, config);
}

/* Right after edit-config, a member has yet to read the change, and to ask its server about it. */
static void survey_settled(struct rolling_run *r, const json_t *config)
{
	int64_t began_ms = clock_boot_ms();
	for (bool have_config = false;; interrupt_sleep(r->c, POLL_MS)) {
		AUTO(buf) error = BUF_INIT(GATHER_ERROR_BYTES);
		bool settled = have_config;
		if (!rolling_survey(r, &error))
			fail("%s", buf_str(&error));
		int64_t waited_ms = clock_boot_ms() - began_ms;
		have_config = true;
		for (unsigned i = 0; i < r->now.count; i++) {
			const struct rolling_member *m = &r->now.members[i];
			if (!m->reports || !m->running)
				continue;
			have_config = have_config && (settled || has_config(r, m, config));
			if (m->reloading || (m->installed == 0 && waited_ms < VERSION_MS))
				settled = false;
		}
		if (settled || waited_ms >= SETTLE_MS || r->now.run[0] != '\0')
			return;
	}
}

static void make_plan(struct rolling_run *r, const struct view *v)
{
	r->first = r->now;
	view_operations(v, &r->first.operations);
	if (r->first.run[0] != '\0')
		operations_add(
			&r->first.operations, PHASE_ROLLING, r->first.run, r->first.run_step);
	rolling_plan(&r->first, &r->options, &r->plan);
}

static void describe_plan(const struct rolling_run *r, struct buf *out)
{
	for (unsigned i = 0; i < r->plan.count; i++) {
		const struct rolling_step *step = &r->plan.steps[i];
		buf_addf(out, "  %u. ", i + 1);
		rolling_describe_step(r, i, out);
		buf_adds(out, " (");
		if (step->after_leader)
			buf_adds(out, "for the lowered limit");
		else if (!rolling_reasons(&r->options, &r->first.members[step->member], out))
			buf_adds(out, "--all");
		buf_adds(out, ")\n");
	}
}

PRINTF(2, 3) static void print_line(const char *label, const char *fmt, ...)
{
	AUTO_FREE char *text = NULL;
	va_list ap;
	va_start(ap, fmt);
	int len = vasprintf(&text, fmt, ap);
	va_end(ap);
	if (len < 0)
		fail("out of memory");
	text_paragraph(COLOUR_NONE, label, INDENT, text);
}

static void print_notes(const struct rolling_run *r)
{
	const struct rolling_cluster *c = &r->first;
	char version[SERVER_VERSION_BYTES], other[SERVER_VERSION_BYTES];
	int32_t newest = 0;
	for (unsigned i = 0; i < c->count; i++)
		newest = c->members[i].installed > newest ? c->members[i].installed : newest;
	if (r->plan.in_place_reason != NULL)
		print_line("Note:",
			"%s accepts no connections while it restarts. There is no switchover, because %s.",
			c->leader, r->plan.in_place_reason);
	for (unsigned i = 0; i < r->plan.count && r->options.allow_slot_loss; i++) {
		const struct rolling_member *m = &c->members[r->plan.steps[i].member];
		if (r->plan.steps[i].kind == STEP_SWITCHOVER && m->only_here[0] != '\0')
			print_line("Note:",
				"The switchover loses these logical replication slots: %s.",
				m->only_here);
	}
	for (unsigned i = 0; i < c->count && !r->options.only_pending; i++) {
		const struct rolling_member *m = &c->members[i];
		if (!rolling_is_selected(&r->options, m->name))
			continue;
		if (m->installed == 0 && !r->options.all && r->options.older_than == 0)
			print_line("Note:",
				"%s runs PostgreSQL %s, and does not report which version is installed. To update it, use --pg-version or --all.",
				m->name, server_version_text(m->version, version));
		else if (m->installed != 0 && m->installed < newest)
			print_line("Note:",
				"%s has only PostgreSQL %s installed; another node has %s.",
				m->name, server_version_text(m->installed, version),
				server_version_text(newest, other));
	}
}

/* ---- the end ---- */

static void refuse(struct rolling_run *r, const char *reason, const char *advice)
{
	rolling_release(r, "refused", reason);
	print_line("Refused:", "%s. Nothing was restarted.", reason);
	print_line("To do:", "%s", advice);
	r->c->status = 1;
}

static bool has_restarted(const struct rolling_run *r, const struct rolling_member *before)
{
	const struct rolling_member *m = rolling_find(&r->now, before->name);
	return m != NULL && m->running && before->running &&
	       !str_eq(m->start_time, before->start_time);
}

static void print_members(const struct rolling_run *r)
{
	char version[SERVER_VERSION_BYTES];
	print_line("State:", "%s%s%s.", r->now_is_stale ? "last known: " : "",
		r->now.leader[0] != '\0' ? "the leader is " : "the cluster has no leader",
		r->now.leader);
	for (unsigned i = 0; i < r->first.count; i++) {
		const struct rolling_member *before = &r->first.members[i];
		const struct rolling_member *m = rolling_find(&r->now, before->name);
		AUTO(buf) text = BUF_INIT(ROLLING_TEXT_BYTES * 2);
		AUTO(buf) left = BUF_INIT(ROLLING_TEXT_BYTES);
		buf_addf(&text, "%s: %s", before->name,
			m != NULL ? m->state : "has left the cluster");
		if (m != NULL && m->running)
			buf_addf(&text, ", PostgreSQL %s, %srestarted",
				server_version_text(m->version, version),
				has_restarted(r, before) ? "" : "not ");
		if (m != NULL && m->running && rolling_reasons(&r->options, m, &left))
			buf_addf(&text, "; needs a restart for %s", buf_str(&left));
		print_line("", "%s", buf_str(&text));
	}
}

/* With --all, nothing in the cluster shows which members are done. One that has restarted before
 * the leader may still have to lower a limit. */
static void add_remaining(const struct rolling_run *r, struct buf *out)
{
	for (unsigned i = 0; i < r->first.count; i++) {
		const struct rolling_member *m = &r->first.members[i];
		const struct rolling_member *now = rolling_find(&r->now, m->name);
		if (rolling_is_selected(&r->options, m->name) &&
			(!has_restarted(r, m) || now->pending[0] != '\0'))
			buf_addf(out, " %s", m->name);
	}
}

static void add_options(const struct rolling_run *r, struct buf *out)
{
	buf_adds(out, r->options.allow_fewer_standbys ? " --allow-fewer-standbys" : "");
	buf_adds(out, r->terminates ? " --terminate-transactions" : "");
	if (r->step_ms != STEP_DEFAULT_S * 1000)
		buf_addf(out, " --step-timeout %lld", (long long)r->step_ms / 1000);
	if (r->start_timeout != NULL)
		buf_addf(out, " --timeout '%s'", r->start_timeout);
}

static void report_stop(struct rolling_run *r)
{
	AUTO(buf) text = BUF_INIT(REPORT_BYTES);
	AUTO(buf) options = BUF_INIT(REPORT_BYTES);
	(void)rolling_survey(r, &text);
	rolling_release(r, "stopped", r->failure);
	print_line("Stopped:", "%s.", r->failure);
	print_members(r);
	buf_reset(&text);
	add_options(r, &options);
	if (r->options.all)
		add_remaining(r, &text);
	print_line("To do:",
		"A restart or switchover that has begun finishes by itself. Check the cluster with %s why%s%s.",
		r->c->prog, r->culprit[0] != '\0' ? " " : "", r->culprit);
	if (text.len > 0)
		print_line("", "Then continue with: %s restart %s --rolling --all%s%s", r->c->prog,
			r->scope, buf_str(&options), buf_str(&text));
	else if (!r->options.all)
		print_line("", "Then run this command again; it skips the members that are done.");
	r->c->status = 1;
}

/* Returns whether a selected member still needs a restart. */
static bool print_left_over(const struct rolling_run *r)
{
	bool any = false, lowers = false;
	for (unsigned i = 0; i < r->now.count; i++) {
		const struct rolling_member *m = &r->now.members[i];
		AUTO(buf) left = BUF_INIT(ROLLING_TEXT_BYTES);
		if (!rolling_is_selected(&r->options, m->name) ||
			!rolling_reasons(&r->options, m, &left))
			continue;
		print_line("Pending:", "%s still needs a restart for %s.", m->name, buf_str(&left));
		any = true;
		lowers |= m->lowers;
	}
	if (any)
		print_line("To do:", "%s",
			lowers ? "A standby can lower a limit only after it has replayed the primary's restart with that value. Run this command again after that."
			       : "Run this command again.");
	return any;
}

static void report_end(struct rolling_run *r)
{
	AUTO(buf) names = BUF_INIT(REPORT_BYTES);
	buf_adds(&names, "restarted");
	for (unsigned i = 0, count = 0; i < r->first.count; i++) {
		if (has_restarted(r, &r->first.members[i]))
			buf_addf(&names, "%s %s", count++ > 0 ? "," : "", r->first.members[i].name);
	}
	buf_addf(&names, "; the leader is %s", r->now.leader);
	rolling_release(r, "finished", buf_str(&names));
	r->c->status = print_left_over(r);
	printf("%s: %s\n", r->c->status == 0 ? "Success" : "Incomplete", buf_str(&names));
}

/* The prompt may have waited for hours, so the plan is made again under the reservation. */
static void carry_out(struct rolling_run *r, const char *shown)
{
	AUTO(buf) text = BUF_INIT(REPORT_BYTES);
	struct view v;
	source_read(r->c, r->scope, &v);
	interrupt_catch();
	put_copy(r->step, sizeof(r->step), "checking the members");
	bool reserved = rolling_reserve(r), surveyed = reserved && rolling_survey(r, &text);
	if (surveyed) {
		make_plan(r, &v);
		describe_plan(r, &text);
	}
	source_done(&v);
	if (!surveyed)
		refuse(r, reserved ? buf_str(&text) : r->failure,
			"Run this command again after that has changed.");
	else if (r->plan.refusal[0] != '\0')
		refuse(r, r->plan.refusal, r->plan.advice);
	else if (!str_eq(buf_str(&text), shown))
		refuse(r, "the cluster has changed since the plan was shown",
			"Run this command again.");
	else if (rolling_run_steps(r))
		report_end(r);
	else
		report_stop(r);
}

static void plan_and_ask(struct rolling_run *r, const struct args *a, const struct choice *ch)
{
	AUTO(buf) shown = BUF_INIT(REPORT_BYTES);
	bool all_report = true;
	survey_settled(r, ch->v.config);
	for (unsigned i = 0; i < r->now.count; i++)
		all_report &= r->now.members[i].reports || !r->now.members[i].running;
	if (!all_report) {
		restart_wait_settled(r->c, a);
		survey_settled(r, ch->v.config);
	}
	make_plan(r, &ch->v);
	if (r->plan.refusal[0] != '\0') {
		refuse(r, r->plan.refusal, r->plan.advice);
		return;
	}
	describe_plan(r, &shown);
	if (r->plan.count > 0)
		printf("Plan:\n%s", buf_str(&shown));
	print_notes(r);
	for (unsigned i = 0; i < r->plan.count; i++)
		operations_warn(&r->first.operations,
			(struct intent){ CMD_ROLLING,
				r->first.members[r->plan.steps[i].member].name, r->owner });
	if (r->plan.count == 0) {
		r->c->status = print_left_over(r);
		if (r->c->status == 0)
			printf("No member needs a restart. --all restarts them regardless.\n");
	} else if (ch->force || prompt_confirm("Are you sure you want to carry out this plan?")) {
		carry_out(r, buf_str(&shown));
	} else {
		fail("Aborted rolling restart");
	}
}

void restart_rolling(struct ctl *c, const struct args *a)
{
	static struct rolling_run r; /* large */
	static struct choice ch;
	check_options(a);
	r.c = c;
	take_options(&r, a);
	name_owner(&r);
	r.options.run = r.owner;
	group_prompt(c, a->words[0], args_has(a, "force"));
	choice_make(c, a, a->words + 1, a->word_count - 1, choice_role(a), false, &ch);
	r.scope = ch.v.scope;
	for (unsigned i = 0; i < ch.count; i++)
		r.options.selected[r.options.selected_count++] = member_str(ch.members[i], "name");
	plan_and_ask(&r, a, &ch);
	source_done(&ch.v);
}

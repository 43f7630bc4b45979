/* pg-upgrade: a major upgrade of PostgreSQL. The members do the work; this command checks, asks,
 * makes one request and reports, so it may be interrupted at any time. Part of pgregentctl. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "ctl/access/document.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/commands/pg_upgrade/leader.h"
#include "ctl/shared/follow.h"
#include "ctl/shared/held_work.h"
#include "ctl/shared/operations.h"
#include "ctl/shared/other_site.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/watch.h"
#include "ctl/terminal/when.h"

#define ROUTE		  "/pgregent/pg-upgrade"
#define SHOW_MS		  3000
#define CONFLICT_MS	  5000
#define CONFLICT_PAUSE_MS 200
#define ANALYSIS_MS	  30000
#define TIMEOUT_MIN_S	  600
#define TIMEOUT_FACTOR	  10

struct run {
	struct ctl *c;
	const struct args *a;
	struct view v;
	struct follower f;
	struct pg_upgrade u;
	unsigned errors, warnings;
	int64_t pause_ms, from;
};

static const json_t *members(const struct run *r)
{
	return json_object_get(r->v.doc, "members");
}

/* NULL unless the status is 200. */
static json_t *post(struct run *r, const json_t *member, const json_t *body, int64_t wait_ms,
	struct answer *out)
{
	rest_call(r->c, member, "POST", ROUTE, body, wait_ms, out);
	return answer_json_ok(out);
}

static const char *refusal(const struct answer *a)
{
	return a->status == 501 || a->status == 404
		       ? "it runs Patroni or an older pgregent, which cannot take part"
		       : a->body;
}

static void decode(const json_t *state, void *arg)
{
	struct run *r = arg;
	pgu_decode(json_object_get(state, "upgrade"), &r->u);
}

/* Returns the upgrade as the member has written it. The leader also writes /pg_upgrade within a
 * phase, for example when ANALYZE ends. The user's confirmation holds only as long as the upgrade
 * and its phase are the same. */
static struct pg_upgrade request(struct run *r, const json_t *member, const json_t *body)
{
	struct pg_upgrade confirmed = r->u, written;
	for (struct wait w = wait_begin(CONFLICT_MS, CONFLICT_PAUSE_MS);;) {
		struct answer a;
		json_auto_t *doc = post(r, member, body, FOLLOW_REQUEST_MS, &a);
		bool conflict = a.code == REPLY_CHANGED_MEANWHILE;
		buf_reset(&r->f.why);
		buf_add_shown(&r->f.why, refusal(&a));
		answer_done(&a);
		if (doc != NULL) {
			pgu_decode(json_object_get(doc, "upgrade"), &written);
			return written;
		}
		if (!conflict || !wait_more(&w))
			fail("%s: %s", member_str(member, "name"), buf_str(&r->f.why));
		if (!follow_read(&r->f))
			fail("Nothing was changed: no member responds");
		if (r->u.id != confirmed.id || r->u.phase != confirmed.phase)
			fail("Nothing was changed: the upgrade has changed meanwhile. `%s pg-upgrade` shows its phase",
				r->c->prog);
	}
}

static const json_t *leader(const struct run *r)
{
	const json_t *m = member_find(&r->v, r->v.leader);
	if (m == NULL)
		fail("Cluster %s has no leader", r->v.scope);
	return m;
}

static void confirm(const struct run *r, const char *question)
{
	if (!follow_agrees(&r->f, question))
		fail("Nothing was changed");
}

/* ---- reporting ---- */

static const char *phase_text(enum pgu_phase phase)
{
	static const char *const texts[PGU_PHASE_COUNT] = { [PGU_NONE] = "no major upgrade",
		[PGU_PREPARING] = "the leader makes the new data directory; the cluster serves",
		[PGU_UPGRADING] = "writes are paused, and the leader runs pg_upgrade",
		[PGU_UPGRADED] = "the new version is the cluster",
		[PGU_FINISHING] = "the kept replica follows",
		[PGU_FINISHED] = "each member removes its old data directory",
		[PGU_ABORTED] = "the old version is the cluster",
		[PGU_REVERTING] = "the new version stops, and the kept replica takes over",
		[PGU_REVERTED] =
			"the old version is the cluster, and the other members are cloned" };
	return texts[phase];
}

static void print_members(const struct run *r)
{
	static const char *const texts[PGU_PART_COUNT] = { [PGU_PART_NONE] = "has not reported",
		[PGU_PART_NO_PROGRAMS] = "lacks the programs of the new version",
		[PGU_PART_READY] = "is ready",
		[PGU_PART_REPLAYED] = "has replayed the shutdown checkpoint",
		[PGU_PART_OLD] = "still has the old version",
		[PGU_PART_KEPT] = "stays stopped on the old version",
		[PGU_PART_CLONING] = "takes a base backup",
		[PGU_PART_NEW] = "has the new version" };
	const char *name;
	json_t *word;
	json_object_foreach(json_object_get(r->f.state, "members"), name, word)
	{
		for (enum pgu_part part = PGU_PART_NONE; part < PGU_PART_COUNT; part++) {
			if (str_eq(json_string_value(word), pgu_part_word(part)))
				printf("  %s %s\n", name, texts[part]);
		}
	}
}

static void print_next_steps(const struct run *r)
{
	const struct pg_upgrade *u = &r->u;
	const char *work = u->keep_extensions ? "ANALYZE" : "ANALYZE and ALTER EXTENSION UPDATE";
	if (!u->analyzed)
		printf("Still running on the leader: %s.\n", work);
	else if (u->reason[0] == '\0')
		printf("Done in all databases: %s.\n", work);
	printf("Left to you:\n");
	if (u->keep_extensions)
		printf("  Run ALTER EXTENSION ... UPDATE where pg_available_extensions shows an update.\n");
	printf("  Take a new base backup: the old backups cannot replay the WAL of PostgreSQL %d.\n"
	       "  If pgregent manages the backups, the leader takes that one by itself.\n"
	       "  Then run `%s pg-upgrade --finish`.\n",
		(int)u->to, r->c->prog);
}

static void show(const void *arg)
{
	const struct run *r = arg;
	const struct pg_upgrade *u = &r->u;
	if (u->phase == PGU_NONE) {
		printf("Cluster %s has no major upgrade. Begin with --to VERSION --check.\n",
			r->v.scope);
		return;
	}
	printf("Upgrade from PostgreSQL %d to %d, phase %s: %s.\n", (int)u->from, (int)u->to,
		pgu_phase_word(u->phase), phase_text(u->phase));
	print_members(r);
	if (u->reason[0] != '\0')
		printf("%s: %s\n", pgu_is_new(u) ? "Note" : "Cause", u->reason);
	if (u->phase == PGU_UPGRADED)
		print_next_steps(r);
}

/* ---- waiting ---- */

static bool passes(struct run *r, const json_t *member, const char *check)
{
	struct answer a;
	rest_call(r->c, member, "GET", check, NULL, SHOW_MS, &a);
	answer_done(&a);
	return a.status == 200;
}

static bool is_superseded(const struct run *r)
{
	json_auto_t *report = other_site_report(r->c, r->v.scope);
	return other_site_supersedes(report);
}

/* A superseded site gets no primary, so there the kept replica only has to run. */
static bool kept_replica_serves(struct run *r)
{
	const json_t *m = member_find(&r->v, r->u.keep);
	return m == NULL || passes(r, m, "/primary") ||
	       (passes(r, m, "/health") && is_superseded(r));
}

static bool replicas_have_followed(const struct run *r)
{
	const char *name;
	json_t *word;
	json_object_foreach(json_object_get(r->f.state, "members"), name, word)
	{
		if (!str_eq(json_string_value(word), "new") &&
			!str_eq(json_string_value(word), "kept") &&
			!str_eq(json_string_value(word), "cloning"))
			return false;
	}
	return true;
}

static bool has_settled(struct run *r, int64_t unchanged_ms)
{
	switch (r->u.phase) {
	case PGU_UPGRADED:
		return replicas_have_followed(r) && (r->u.analyzed || unchanged_ms >= ANALYSIS_MS);
	case PGU_REVERTED: return kept_replica_serves(r);
	default: return pgu_ended(&r->u);
	}
}

struct goal {
	struct run *r;
	int64_t id;
	/* The member that is asked may not have seen the request yet, and then shows `before`. */
	enum pgu_phase before, printed;
};

static enum follow_step judge(void *arg, int64_t unchanged_ms)
{
	struct goal *goal = arg;
	struct run *r = goal->r;
	enum pgu_phase phase = r->u.phase;
	bool changed = phase != goal->printed;
	if (r->u.id != goal->id || (phase == goal->before && goal->printed == PGU_NONE))
		return FOLLOW_WAITS;
	if (changed) {
		char now[40];
		when_stamp(now, sizeof(now), 0);
		printf("%s %s: %s\n", now, pgu_phase_word(phase), phase_text(phase));
		(void)fflush(stdout);
		goal->printed = phase;
	}
	if (has_settled(r, changed ? 0 : unchanged_ms))
		return FOLLOW_DONE;
	/* The leader bounds these phases. */
	bool works = (phase == PGU_PREPARING || phase == PGU_UPGRADING) &&
		     json_object_get(json_object_get(r->f.state, "members"), r->u.leader) != NULL;
	return changed ? FOLLOW_CHANGED : works ? FOLLOW_WORKS : FOLLOW_WAITS;
}

static void follow(struct run *r, const struct pg_upgrade *written, enum pgu_phase before)
{
	follow_until(&r->f, judge, &(struct goal){ r, written->id, before, PGU_NONE });
}

/* ---- --to ---- */

static int64_t number_option(const struct run *r, const char *name)
{
	int64_t n = 0;
	const char *text = args_value(r->a, name);
	if (text != NULL && (!str_to_i64(text, &n) || n <= 0))
		fail_usage("Invalid value for '--%s': '%s' is not a positive integer.", name, text);
	return n;
}

/* NULL: the user has to choose. */
static const char *replica_to_keep(const struct run *r)
{
	const char *keep = args_value(r->a, "keep");
	if (keep == NULL)
		return json_path_str(r->f.state, "default_keep");
	return str_eq(keep, "none") && member_find(&r->v, keep) == NULL ? "" : keep;
}

static void print_finding(struct run *r, const char *member, const char *level, const char *text)
{
	printf("  %s: %s: %s\n", member, level, text);
	r->errors += str_eq(level, "error");
	r->warnings += str_eq(level, "warning");
}

static void print_check(struct run *r, const json_t *member, const struct answer *a)
{
	const char *name = member_str(member, "name");
	json_auto_t *doc = answer_json_ok(a);
	json_t *finding;
	size_t index;
	if (doc == NULL)
		print_finding(r, name, "error", refusal(a));
	if (json_path_str(doc, "bin_dir") != NULL)
		printf("  %s: the new programs are in %s\n", name, json_path_str(doc, "bin_dir"));
	json_array_foreach(json_object_get(doc, "findings"), index, finding)
	{
		print_finding(r, name, member_str(finding, "level"), member_str(finding, "text"));
	}
	if (json_is_integer(json_object_get(doc, "omitted")))
		printf("  %s: %lld less severe or similar findings are left out\n", name,
			(long long)json_path_int(doc, "omitted"));
	if (json_path_text(doc, "error") != NULL)
		print_finding(r, name, "error", json_path_text(doc, "error"));
	if (member_is_leader(member)) {
		r->pause_ms = json_path_int(doc, "pause_ms");
		r->from = json_path_int(doc, "from");
	}
	(void)fflush(stdout);
}

/* The other replicas may all be delayed ones, or only for reports. */
static void warn_of_last_standby(struct run *r, const char *keep)
{
	const json_t *kept = member_find(&r->v, keep);
	bool may_lead = false, may_be_synchronous = false;
	json_t *m;
	size_t index;
	if (kept == NULL || member_is_leader(kept))
		return;
	json_array_foreach(members(r), index, m)
	{
		if (m == kept || member_is_leader(m))
			continue;
		may_lead |= member_may_lead(m);
		may_be_synchronous |= !document_is_on(json_object_get(m, "tags"), "nosync");
	}
	if (!may_be_synchronous && !str_eq(member_str(kept, "role"), "replica"))
		print_finding(r, keep, "warning",
			"without this replica, no standby is synchronous and none can take over until --finish; --keep none avoids that, but leaves no way back");
	else if (!may_lead)
		print_finding(r, keep, "warning",
			"without this replica, no standby can take over until --finish; --keep none avoids that, but leaves no way back");
}

static void check(struct run *r, const json_t *body)
{
	const char *keep = json_path_str(body, "keep");
	json_t *member;
	size_t index;
	printf("Checking cluster %s for PostgreSQL %s:\n", r->v.scope, args_value(r->a, "to"));
	(void)fflush(stdout);
	struct answer *answers = calloc(json_array_size(members(r)) + 1, sizeof(*answers));
	if (answers == NULL)
		fail("out of memory");
	rest_call_each(r->c, members(r), "POST", ROUTE, body, 0, answers);
	json_array_foreach(members(r), index, member)
	{
		print_check(r, member, &answers[index]);
		answer_done(&answers[index]);
	}
	free(answers);
	if (keep == NULL)
		print_finding(r, r->v.scope, args_has(r->a, "check") ? "warning" : "error",
			"no replica can be spared to stay on the old version: choose --keep MEMBER for a way back, or --keep none for a standby");
	else
		warn_of_last_standby(r, keep);
	if (r->errors > 0)
		fail("The upgrade is not possible yet; nothing was changed");
	if (r->pause_ms > 0)
		printf("Writes will pause for about %.0f s.\n", (double)r->pause_ms / 1000 + 0.5);
	if (keep != NULL && keep[0] != '\0')
		printf("%s will stay stopped on PostgreSQL %d until --finish.\n", keep,
			(int)r->from);
	else if (keep != NULL)
		printf("No replica will stay on PostgreSQL %d, so --back will not be possible.\n",
			(int)r->from);
}

static void upgrade(struct run *r)
{
	char question[200];
	int64_t timeout_s = option_seconds(r->a, "timeout", INT32_MAX);
	json_auto_t *body = json_pack("{s:s,s:I,s:s*,s:s*,s:b,s:b,s:b,s:b}", "action", "check",
		"to", (json_int_t)number_option(r, "to"), "keep", replica_to_keep(r), "bin_dir",
		args_value(r->a, "bin-dir"), "skip_trial", args_has(r->a, "skip-trial"),
		"archive_ready", args_has(r->a, "archive-ready"), "keep_extensions",
		args_has(r->a, "keep-extensions"), "terminate_transactions",
		args_has(r->a, "terminate-transactions"));
	if (body == NULL)
		fail_usage("Invalid value for '--keep' or '--bin-dir': it is not UTF-8.");
	operations_ask(&r->v, CMD_PG_UPGRADE, NULL);
	const json_t *primary = leader(r);
	check(r, body);
	if (args_has(r->a, "check")) {
		printf("The upgrade is possible%s.\n",
			r->warnings > 0 ? ", with the warnings above" : "");
		return;
	}
	put_format(question, sizeof(question), "Upgrade to PostgreSQL %s now?",
		args_value(r->a, "to"));
	confirm(r, question);
	if (timeout_s == 0 && r->pause_ms > 0)
		timeout_s = TIMEOUT_MIN_S + TIMEOUT_FACTOR * r->pause_ms / 1000;
	if (timeout_s != 0)
		(void)json_object_set_new(body, "timeout", json_integer(timeout_s));
	(void)json_object_set_new(body, "action", json_string("start"));
	struct pg_upgrade written = request(r, primary, body);
	follow(r, &written, PGU_NONE);
	if (!pgu_is_new(&r->u))
		fail("The upgrade was aborted: %s", r->u.reason);
	printf("pg_upgrade took %.1f s.\n", (double)r->u.upgrade_ms / 1000);
	pg_upgrade_need_commit(r->c, &r->v, r->u.to);
	show(r);
}

/* ---- --back, --finish ---- */

static void print_loss(const struct run *r)
{
	char since[40];
	clock_iso8601(r->u.id * 1000, since, sizeof(since));
	printf("%s has the data of PostgreSQL %d as it was when writes paused for the upgrade of "
	       "%.19s%s.\nEVERY TRANSACTION that PostgreSQL %d has committed since then WILL BE "
	       "LOST.\nAll other members will replace their data with a base backup of %s.\n",
		r->u.keep, (int)r->u.from, since, since + strlen(since) - strlen("+00:00"),
		(int)r->u.to, r->u.keep);
	printf("All unlogged tables will be empty.\n");
	/* This is no refusal, because it may be the other members whose libraries have changed. */
	if (json_is_true(json_object_get(r->f.state, "kept_sorts_differently")))
		printf("%s sorts text differently from the leader. If its C library or ICU has changed since the upgrade, "
		       "its indexes on text NEED A REINDEX before the application writes; see docs/reference/os-upgrade.md.\n",
			r->u.keep);
	if (!r->u.no_subscriptions)
		printf("Subscriptions WILL BE DETACHED from their slots, because they could skip rows; " HELD_WORK_CURE
		       ".\n");
}

/* Only the leader's own response shows that it is not gone. */
static void ask_leader_first(struct run *r)
{
	for (size_t i = 0; i < json_array_size(members(r)); i++) {
		if (str_eq(member_str(json_array_get(members(r), i), "name"), r->u.leader))
			r->f.asked = i;
	}
	(void)follow_read(&r->f);
}

static void follow_back(struct run *r, struct pg_upgrade written, enum pgu_phase before)
{
	follow(r, &written, before);
	if (pgu_is_new(&r->u))
		fail("The new version is still the cluster: %s", r->u.reason);
	if (r->u.phase == PGU_REVERTED && is_superseded(r))
		printf("This site gets no primary, because the other site was promoted. The other members take their base backups after `%s demote-cluster`.\n",
			r->c->prog);
}

static void back(struct run *r)
{
	if (r->u.phase == PGU_UPGRADING)
		ask_leader_first(r);
	enum pgu_phase before = r->u.phase;
	bool loses = before == PGU_UPGRADED && r->u.keep[0] != '\0';
	if (before == PGU_REVERTING) {
		follow_back(r, r->u, PGU_NONE);
		return;
	}
	operations_ask(
		&r->v, before == PGU_UPGRADED ? CMD_PG_UPGRADE_BACK : CMD_PG_UPGRADE_ABORT, NULL);
	if (loses) {
		print_loss(r);
	} else if (json_is_true(json_object_get(r->f.state, "abort_loses_commits"))) {
		loses = true;
		printf("%s does not respond, and no replica has its shutdown checkpoint.\n"
		       "ITS LAST COMMITS MAY BE LOST, unless you start its agent instead.\n",
			r->u.leader);
	}
	if (loses)
		confirm(r, "Go back to the old version?");
	json_auto_t *body = json_pack("{s:s,s:b}", "action", "back", "lose_writes", loses);
	follow_back(r, request(r, json_array_get(members(r), r->f.asked), body), before);
}

/* At a superseded site, which elects no leader, a member with the new version ends the upgrade.
 * NULL at any other cluster. */
static const json_t *member_of_superseded_site(const struct run *r)
{
	const char *name;
	json_t *word;
	if (!pgu_is_new(&r->u) || pgu_ended(&r->u) || !is_superseded(r))
		return NULL;
	json_object_foreach(json_object_get(r->f.state, "members"), name, word)
	{
		const json_t *m = member_find(&r->v, name);
		const char *state = member_str(m, "state");
		if (str_eq(json_string_value(word), pgu_part_word(PGU_PART_NEW)) &&
			(str_eq(state, "running") || str_eq(state, "in archive recovery")))
			return m;
	}
	return NULL;
}

static void finish(struct run *r)
{
	json_auto_t *body = json_pack("{s:s}", "action", "finish");
	operations_ask(&r->v, CMD_PG_UPGRADE_FINISH, NULL);
	const json_t *stand_in = member_of_superseded_site(r);
	if (r->u.phase == PGU_UPGRADED) {
		pg_upgrade_warn_of_backup(r->c, stand_in != NULL ? stand_in : leader(r), r->u.to);
		confirm(r,
			"Remove the old version's data from all members? --back is not possible afterwards");
	}
	struct pg_upgrade written = stand_in != NULL ? request(r, stand_in, body)
				    : r->u.phase == PGU_FINISHING || r->u.phase == PGU_FINISHED
					    ? r->u
					    : request(r, leader(r), body);
	if (document_paused(r->v.config) && written.phase == PGU_FINISHING &&
		written.keep[0] != '\0')
		fail("%s stays on PostgreSQL %d while the cluster is in maintenance mode. The upgrade finishes by itself after `%s resume`",
			written.keep, (int)written.from, r->c->prog);
	follow(r, &written, PGU_UPGRADED);
}

static void check_options(const struct args *a)
{
	static const char *const of_to[] = { "check", "keep", "bin-dir", "timeout", "skip-trial",
		"archive-ready", "keep-extensions", "terminate-transactions" };
	if (args_has(a, "to") + args_has(a, "back") + args_has(a, "finish") > 1)
		fail_usage("Only one of --to, --back and --finish is allowed.");
	if (args_has(a, "format") &&
		(args_has(a, "to") || args_has(a, "back") || args_has(a, "finish")))
		fail_usage("Option '--format' is not for --to, --back or --finish.");
	for (unsigned i = 0; i < ARRAY_LEN(of_to); i++) {
		if (args_has(a, of_to[i]) && !args_has(a, "to"))
			fail_usage("Option '--%s' needs --to VERSION.", of_to[i]);
	}
}

void cmd_pg_upgrade(struct ctl *c, const struct args *a)
{
	static struct run r;
	r = (struct run){
		.c = c, .a = a, .f = { .route = ROUTE, .decode = decode, .show = show, .arg = &r }
	};
	check_options(a);
	follow_open(&r.f, c, a, "pg-upgrade", &r.v);
	if (args_has(a, "to"))
		upgrade(&r);
	else if (args_has(a, "back"))
		back(&r);
	else if (args_has(a, "finish"))
		finish(&r);
	else
		follow_print_state(&r.f);
	follow_close(&r.f);
	source_done(&r.v);
}

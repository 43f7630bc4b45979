/* POST /pgregent/pg-upgrade: check, start, show, finish or take back a major upgrade. A request
 * only writes /pg_upgrade; the HA rules of each member do the rest. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "worker/ha/cluster_ops/pg_upgrade.h"
#include "worker/requests/parts.h"
#include "worker/server/backup/backup.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/task/progress.h"

#define CHECK_MS	  3500000 /* pgregent-api waits an hour */
#define COMMIT_MS	  20000
#define GRACE_MS	  2000
#define TO_MIN		  15 /* older pg_upgrade lacks --no-sync, and demands equal ICU settings */
#define TO_MAX		  99
#define FROM_MIN	  12
#define TIMEOUT_DEFAULT_S 3600
#define TIMEOUT_MAX_S	  604800

struct pending {
	struct requests *rq;
	uint64_t id;
	struct pg_upgrade upgrade;
	struct lock_holder holder; /* of an upgrade that starts; id 0 = none */
};

static void refuse(struct requests *rq, uint64_t id, unsigned status, const char *why)
{
	event(rq->g, EVENT_PG_UPGRADE_REFUSED, .reason = why);
	requests_answer(rq, id, status, API_TEXT, why);
}

static struct pending *pending_new(struct requests *rq, uint64_t id, const struct pg_upgrade *u)
{
	struct pending *p = malloc(sizeof(*p));
	if (p != NULL)
		*p = (struct pending){ .rq = rq, .id = id, .upgrade = *u };
	else
		requests_answer(rq, id, 503, API_TEXT, "out of memory");
	return p;
}

static void on_written(const struct dcs_event *e, void *arg)
{
	AUTO_FREE struct pending *p = arg;
	json_auto_t *doc = json_pack("{s:o}", "upgrade", pgu_encode(&p->upgrade));
	store_answered(p->rq->store, e->outcome);
	if (p->holder.id != 0 && e->outcome != DCS_OK && e->outcome != DCS_UNKNOWN)
		lock_release(p->rq, &p->holder, NULL, NULL);
	if (e->outcome == DCS_OK)
		requests_answer_json(p->rq, p->id, doc);
	else if (e->outcome == DCS_CONFLICT)
		requests_refuse(p->rq, p->id, 409, REPLY_CHANGED_MEANWHILE,
			"the upgrade or the leader has changed meanwhile: try again");
	else
		refuse(p->rq, p->id, 503,
			"the DCS did not confirm the request: it may still take effect");
}

static void submit(struct requests *rq, uint64_t id, const struct pg_upgrade *u, bool leader_only)
{
	struct pending *p = pending_new(rq, id, u);
	if (p != NULL)
		pgu_write(rq->server, u, leader_only, on_written, p);
}

static void on_locked(void *arg, unsigned status, const char *why)
{
	struct pending *p = arg;
	if (status == 200) {
		pgu_write(p->rq->server, &p->upgrade, true, on_written, p);
		return;
	}
	event(p->rq->g, EVENT_PG_UPGRADE_REFUSED, .reason = why);
	requests_refuse_lock(p->rq, p->id, status, why);
	free(p);
}

static void submit_new(struct requests *rq, uint64_t id, const struct pg_upgrade *u)
{
	struct pending *p = pending_new(rq, id, u);
	if (p == NULL)
		return;
	p->holder = (struct lock_holder){ .kind = HOLDER_PG_UPGRADE, .id = u->id };
	memcpy(p->holder.name, u->leader, sizeof(p->holder.name));
	lock_take(rq, &p->holder, on_locked, p);
}

/* Only the shutdown checkpoint proves that a replica has every commit of a leader that is gone. The
 * leader's member key outlives it by up to ttl, so only the leader itself knows that it is there.
 */
static bool abort_loses_commits(const struct requests *rq)
{
	const struct cluster *c = rq->store->c;
	const struct pg_upgrade *u = pgu_peek(c);
	if (u == NULL || u->phase != PGU_UPGRADING || str_eq(u->leader, rq->g->welcome.name))
		return false;
	for (unsigned i = 0; i < c->member_count; i++) {
		if (c->members[i].pg_upgrade_id == u->id &&
			c->members[i].pg_upgrade_part == PGU_PART_REPLAYED)
			return false;
	}
	return true;
}

/* Only the leader knows. It reads the repository again only some time after a backup. */
static bool lacks_backup(const struct server *srv, const struct pg_upgrade *u)
{
	const struct backup *b = srv->backup;
	if (u == NULL || u->phase != PGU_UPGRADED || !backup_configured(srv) ||
		!backup_is_primary(srv))
		return false;
	bool taken = b->backup.id > u->id && b->backup.result != NULL && b->backup.error[0] == '\0';
	return !taken && b->seen.last_start_s <= u->id / 1000;
}

static void show(struct requests *rq, uint64_t id)
{
	const struct cluster *c = rq->store->c;
	const struct pg_upgrade *u = pgu_peek(c);
	json_t *parts = json_object();
	for (unsigned i = 0; u != NULL && !pgu_ended(u) && i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		enum pgu_part part = m->pg_upgrade_id == u->id ? m->pg_upgrade_part : PGU_PART_NONE;
		json_object_set_new(parts, m->name, json_string(pgu_part_word(part)));
	}
	json_auto_t *doc = json_pack("{s:o?,s:o,s:s?,s:b}", "upgrade",
		u != NULL ? pgu_encode(u) : NULL, "members", parts, "default_keep",
		pgu_default_keep(c), "abort_loses_commits", abort_loses_commits(rq));
	json_object_set_new(doc, "lacks_backup", json_boolean(lacks_backup(rq->server, u)));
	const struct member *kept = u != NULL ? cluster_member_peek(c, u->keep) : NULL;
	json_object_set_new(doc, "kept_sorts_differently",
		json_boolean(kept != NULL && kept->collation_differs));
	requests_answer_json(rq, id, doc);
}

/* The upgrade that the body describes. False: the request was refused. */
static bool describe(struct requests *rq, uint64_t id, const json_t *body, struct pg_upgrade *out)
{
	const struct server *srv = rq->server;
	const char *keep = json_path_str(body, "keep"), *dir = json_path_text(body, "bin_dir");
	const char *own = pgctx_programs_peek(&srv->pg, srv->pg.major);
	const json_t *timeout = json_object_get(body, "timeout");
	int64_t to = json_path_int(body, "to");
	int64_t timeout_s = timeout != NULL ? json_integer_value(timeout) : TIMEOUT_DEFAULT_S;
	char why[PGU_TEXT_BYTES] = "";
	*out = (struct pg_upgrade){ .phase = PGU_PREPARING,
		.version = rq->store->c->pg_upgrade.version,
		.id = clock_wall_us() / 1000,
		.from = srv->pg.major,
		.to = (int32_t)to,
		.terminate_transactions =
			json_is_true(json_object_get(body, "terminate_transactions")),
		.keep_extensions = json_is_true(json_object_get(body, "keep_extensions")) };
	if (srv->pg.major < FROM_MIN || srv->system_id[0] == '\0')
		snprintf(why, sizeof(why), "%s has no data directory of PostgreSQL %d or later",
			srv->pg.name, FROM_MIN);
	else if (to <= srv->pg.major || to < TO_MIN || to > TO_MAX)
		snprintf(why, sizeof(why),
			"to %lld: the data is of PostgreSQL %d, so a major version from %d on is allowed",
			(long long)to, srv->pg.major,
			srv->pg.major < TO_MIN ? TO_MIN : srv->pg.major + 1);
	else if (timeout_s < 1 || timeout_s > TIMEOUT_MAX_S)
		snprintf(why, sizeof(why), "timeout %lld: 1 to %d seconds are allowed",
			(long long)timeout_s, TIMEOUT_MAX_S);
	else if (dir != NULL && (dir[0] != '/' || !str_copy(out->new_bin_dir, LIMIT_PATH, dir)))
		snprintf(why, sizeof(why), "bin_dir %.100s: an absolute path is allowed", dir);
	else if (keep != NULL && !str_copy(out->keep, sizeof(out->keep), keep))
		snprintf(why, sizeof(why), "keep: the name of a member, or \"\", is allowed");
	if (why[0] != '\0') {
		refuse(rq, id, 400, why);
		return false;
	}
	out->timeout_ms = timeout_s * 1000;
	snprintf(out->old_bin_dir, LIMIT_PATH, "%s", own != NULL ? own : srv->pg.bin_dir);
	memcpy(out->leader, rq->store->c->leader, sizeof(out->leader));
	memcpy(out->old_system_id, srv->system_id, sizeof(out->old_system_id));
	pgu_inherit(out, rq->store->c);
	pgu_obstacle(rq->store->c, &rq->g->set, keep, why);
	if (why[0] == '\0' && rq->pg_upgrade_checks)
		snprintf(why, sizeof(why), "a check is still running on %s", srv->pg.name);
	if (why[0] != '\0')
		refuse(rq, id, 409, why);
	return why[0] == '\0';
}

static void on_checked(struct host *h, const struct host_reply *r, void *arg)
{
	AUTO_FREE struct pending *p = arg;
	json_auto_t *doc = pgu_response(r->data, r->data_len, r->text);
	(void)h;
	p->rq->pg_upgrade_checks = false;
	progress_expect_upgrade(p->rq->server, json_path_int(doc, PGU_FIELD_PAUSE_MS));
	if (step_outcome_of(doc) != STEP_OK)
		event(p->rq->g, EVENT_PG_UPGRADE_REFUSED,
			.reason = json_path_str(doc, STEP_FIELD_ERROR));
	requests_answer_json(p->rq, p->id, doc);
}

static void check(struct requests *rq, uint64_t id, const json_t *body)
{
	struct pg_upgrade u;
	struct pending *p = describe(rq, id, body, &u) ? pending_new(rq, id, &u) : NULL;
	if (p == NULL)
		return;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	json_auto_t *options = pgu_check_options(rq->server, &u, body);
	pgu_command(rq->server, PGU_JOB_CHECK, &u, options, &cmd);
	rq->pg_upgrade_checks = true;
	host_job(&rq->server->host, "pg-upgrade check", &cmd, "/",
		JOB_KEEP_STDOUT | JOB_DIES_WITH_US, CHECK_MS, GRACE_MS, on_checked, p);
}

static void on_committed(struct host *h, const struct host_reply *r, void *arg)
{
	AUTO_FREE struct pending *p = arg;
	json_auto_t *doc = pgu_response(r->data, r->data_len, r->text);
	(void)h;
	requests_answer_json(p->rq, p->id, doc);
}

static void try_commit(struct requests *rq, uint64_t id, const struct pg_upgrade *u)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	if (u == NULL || !backup_is_primary(rq->server) ||
		!str_eq(rq->server->system_id, u->new_system_id)) {
		requests_answer(
			rq, id, 409, API_TEXT, "it is not a running primary of the new version");
		return;
	}
	struct pending *p = pending_new(rq, id, u);
	if (p == NULL)
		return;
	pgu_command(rq->server, PGU_JOB_COMMIT, u, NULL, &cmd);
	host_job(&rq->server->host, "pg-upgrade commit", &cmd, "/",
		JOB_KEEP_STDOUT | JOB_DIES_WITH_US, COMMIT_MS, GRACE_MS, on_committed, p);
}

static void start(struct requests *rq, uint64_t id, const json_t *body)
{
	struct pg_upgrade u;
	if (json_path_str(body, "keep") == NULL)
		refuse(rq, id, 400, "keep is missing: the name of a replica, or \"\", is allowed");
	else if (!str_eq(rq->store->c->leader, rq->g->welcome.name))
		refuse(rq, id, 409, "this member is not the leader");
	else if (describe(rq, id, body, &u))
		submit_new(rq, id, &u);
}

static const char *why_not_back(const struct requests *rq, const json_t *body)
{
	const struct cluster *c = rq->store->c;
	const struct pg_upgrade *u = &c->pg_upgrade;
	if (u->phase == PGU_REVERTING)
		return "the cluster is going back already";
	if (u->phase != PGU_UPGRADED)
		return "there is no way back after --finish: restore a backup of the old version";
	if (pgu_way_back_lost(c) != NULL)
		return pgu_way_back_lost(c);
	if (!json_is_true(json_object_get(body, "lose_writes")))
		return "the new version is the cluster, so going back loses every write since the upgrade: confirm that";
	return NULL;
}

static void back(struct requests *rq, uint64_t id, const json_t *body, struct pg_upgrade u)
{
	const char *why = pgu_is_new(&u) ? why_not_back(rq, body) : NULL;
	bool loses = abort_loses_commits(rq);
	if (loses && !json_is_true(json_object_get(body, "lose_writes")))
		why = "no replica has the leader's shutdown checkpoint, so the last commits are lost if the leader is gone: send the request to the leader, or confirm that";
	if (why != NULL) {
		refuse(rq, id, 409, why);
		return;
	}
	u.phase = pgu_is_new(&u) ? PGU_REVERTING : PGU_ABORTED;
	snprintf(u.reason, sizeof(u.reason), "%s",
		loses ? PGU_LEADER_GIVEN_UP : "pgregentctl pg-upgrade --back was run");
	submit(rq, id, &u, false);
}

/* The kept replica is the only other copy of the data until the new version has a leader. A
 * superseded site gets no leader, and must end its upgrade before it can be demoted. */
static void finish(struct requests *rq, uint64_t id, struct pg_upgrade u)
{
	if (site_is_superseded(&rq->g->set, &rq->server->site.other) && pgu_is_new(&u) &&
		rq->server->probe.facts.valid && str_eq(rq->server->system_id, u.new_system_id)) {
		u.phase = PGU_FINISHED;
		submit(rq, id, &u, false);
		return;
	}
	if (u.phase != PGU_UPGRADED || !rq->server->probe.facts.valid ||
		rq->server->probe.facts.in_recovery ||
		!str_eq(rq->server->system_id, u.new_system_id)) {
		refuse(rq, id, 409,
			"this member is not the running primary of an upgrade in phase upgraded");
		return;
	}
	u.phase = PGU_FINISHING;
	submit(rq, id, &u, true);
}

void requests_pg_upgrade(struct requests *rq, uint64_t id, const json_t *body)
{
	const char *action = json_path_str(body, "action");
	const struct pg_upgrade *u = pgu_peek(rq->store->c);
	if (str_eq(action, "show"))
		show(rq, id);
	else if (rq->g->set.citus)
		refuse(rq, id, 409, "pg-upgrade is not supported in a Citus cluster");
	else if (str_eq(action, "check"))
		check(rq, id, body);
	else if (str_eq(action, "commit"))
		try_commit(rq, id, u);
	else if (str_eq(action, "start"))
		start(rq, id, body);
	else if (!str_eq(action, "back") && !str_eq(action, "finish"))
		requests_answer(rq, id, 400, API_TEXT,
			"action: show, check, start, commit, back or finish is allowed");
	else if (u == NULL || pgu_ended(u))
		refuse(rq, id, 409, "no major upgrade is in progress");
	else if (str_eq(action, "back"))
		back(rq, id, body, *u);
	else
		finish(rq, id, *u);
}

/* What api asked for: restart, reload, reinitialise, failsafe; facts_answer.c, config_change.c,
 * handover_request.c and local_socket.c have the rest. api has parsed the bodies; what needs the
 * store, other members or the state machine is here. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/ipc/api_contract.h"
#include "common/core/ipc/bigtail.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"
#include "worker/peers/peers.h"
#include "worker/requests/parts.h"
#include "worker/server/slots/slots.h"
#include "worker/server/task/task.h"

static void send_answer(struct requests *rq, uint64_t id, struct msg_api_answer m, const char *body)
{
	struct err err = ERR_INIT;
	size_t len = strlen(body);
	AUTO_FD fd = -1;
	if (rq->g->link.api_fd < 0)
		return;
	stale_publish(rq->g); /* whoever has the answer may look at once */
	if (len > BIGTAIL_FROM && bigtail_make(body, len, &fd, &err) != ERR_OK) {
		/* Whoever waits hears at least how it ended. */
		log_error("could not send the response to pgregent-api: %s", err.text);
		body = "";
		len = 0;
	}
	if (ipc_send(rq->g->link.api_fd, MSG_API_ANSWER, id, &m, fd >= 0 ? NULL : body,
		    fd >= 0 ? 0 : len, &fd, fd >= 0 ? 1 : 0, &err) != ERR_OK)
		log_warning("could not send the response to pgregent-api: %s", err.text);
}

void requests_answer(struct requests *rq, uint64_t id, unsigned status, enum api_content content,
	const char *body)
{
	send_answer(rq, id, (struct msg_api_answer){ status, content, .lsn = -1 }, body);
}

void requests_answer_json(struct requests *rq, uint64_t id, const json_t *doc)
{
	AUTO_FREE char *text = doc != NULL ? json_compact(doc) : NULL;
	requests_answer(rq, id, text != NULL ? 200 : 503, text != NULL ? API_JSON : API_TEXT,
		text != NULL ? text : "out of memory");
}

void requests_refuse(
	struct requests *rq, uint64_t id, unsigned status, enum reply_code code, const char *text)
{
	send_answer(rq, id, (struct msg_api_answer){ status, API_TEXT, .lsn = code }, text);
}

/* ---- restart, reinitialise ---- */

/* "16.2" is 160002, "9.6.3" is 90603. */
static int version_number(const char *text)
{
	int a = 0, b = 0, c = 0;
	int n = sscanf(text, "%4d.%2d.%2d", &a, &b, &c);
	return n == 3 ? a * 10000 + b * 100 + c : a >= 10 ? a * 10000 + b : a * 10000 + b * 100;
}

static bool matches(const struct requests *rq, const char *role, const char *version, bool pending)
{
	enum pg_role r =
		rq->server->pg.role == PG_ROLE_PROMOTED ? PG_ROLE_PRIMARY : rq->server->pg.role;
	if (role != NULL && role[0] != '\0' && strcmp(role, pg_role_word(r)) != 0)
		return false;
	/* A version that is not known is not proven to be an older one. */
	int running = rq->server->probe.facts.server_version;
	if (version != NULL && version[0] != '\0' &&
		(running == 0 || running >= version_number(version)))
		return false;
	return !pending || rq->server->pg.pending_restart != NULL;
}

bool requests_schedule_fits(const struct requests *rq)
{
	const struct scheduled_restart *s = &rq->scheduled;
	return matches(rq, s->role, s->postgres_version, s->restart_pending[0] != '\0');
}

static void keep_as_sent(const json_t *value, struct scheduled_restart *s)
{
	AUTO_FREE char *text =
		json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT | JSON_ENSURE_ASCII);
	if (text == NULL || !str_copy(s->restart_pending, sizeof(s->restart_pending), text))
		memcpy(s->restart_pending, "true", sizeof("true"));
}

/* api passes conditions on as text alone; one that is lost here would be a restart without it. */
static bool conditions_ok(const json_t *body)
{
	static const char *const keys[] = { "role", "postgres_version", "schedule" };
	for (unsigned i = 0; i < ARRAY_LEN(keys); i++) {
		const json_t *v = json_object_get(body, keys[i]);
		if (v != NULL && !json_is_string(v))
			return false;
	}
	return true;
}

static void schedule_restart(
	struct requests *rq, uint64_t id, const json_t *body, int64_t timeout_ms)
{
	const char *role = json_path_str(body, "role"),
		   *version = json_path_str(body, "postgres_version");
	const char *schedule = json_path_str(body, "schedule");
	bool no_zone = false;
	struct scheduled_restart *s = &rq->scheduled;
	if (s->set) {
		requests_answer(rq, id, 409, API_TEXT, "Another restart is already scheduled");
		return;
	}
	memset(s, 0, sizeof(*s));
	if (!decode_time(schedule, &s->at_wall_us, &no_zone) || no_zone ||
		!str_copy(s->schedule, sizeof(s->schedule), schedule) ||
		!str_copy(s->role, sizeof(s->role), role != NULL ? role : "") ||
		!str_copy(s->postgres_version, sizeof(s->postgres_version),
			version != NULL ? version : "")) {
		requests_answer(rq, id, 400, API_TEXT, "schedule cannot be used");
		return;
	}
	s->timeout_ms = timeout_ms;
	s->terminates = json_is_true(json_object_get(body, "terminate_transactions"));
	if (json_object_get(body, "restart_pending") != NULL)
		keep_as_sent(json_object_get(body, "restart_pending"), s);
	s->postmaster_start_us = rq->server->probe.facts.start_time_us;
	s->set = true;
	requests_answer(rq, id, 202, API_TEXT, "Restart scheduled");
	stale_member(rq->g);
	stale_page(rq->g);
	turn_want(rq->g, "restart scheduled");
}

/* The check for divergence only reads and is short, so it is no reason to refuse a request. */
static bool is_busy(const struct requests *rq)
{
	return rq->server->task != TASK_NONE && rq->server->task != TASK_REWIND_CHECK;
}

static void restart(struct requests *rq, uint64_t id, const json_t *body)
{
	const char *role = json_path_str(body, "role"),
		   *version = json_path_str(body, "postgres_version");
	bool pending = json_object_get(body, "restart_pending") != NULL;
	json_int_t timeout = json_path_int(body, "timeout");
	char text[120];
	/* Any number of seconds is allowed; one that its milliseconds cannot hold means no limit
	 * that anybody would see. */
	if (timeout < 0 || timeout > INT32_MAX)
		timeout = INT32_MAX;
	if (!conditions_ok(body)) {
		requests_answer(rq, id, 400, API_TEXT,
			"role, postgres_version and schedule must be strings");
		return;
	}
	if (json_path_str(body, "schedule") != NULL) {
		schedule_restart(rq, id, body, timeout * 1000);
		return;
	}
	if (!matches(rq, role, version, pending)) {
		requests_refuse(rq, id, 503, REPLY_CONDITIONS_UNMET,
			"restart conditions are not satisfied");
		return;
	}
	if (is_busy(rq)) {
		snprintf(text, sizeof(text), "%s already in progress",
			ha_task_word(rq->server->task));
		requests_refuse(rq, id, 503, REPLY_BUSY, text);
		return;
	}
	struct waiter *x = requests_wait(rq, id, API_RESTART);
	if (x == NULL)
		return;
	rq->asked.restart = true;
	rq->restart_terminates = json_is_true(json_object_get(body, "terminate_transactions"));
	rq->asked.restart_timeout_ms = timeout * 1000;
	turn_want(rq->g, "restart");
}

void requests_restart_done(struct requests *rq, bool ok, enum reply_code code, const char *text)
{
	for (unsigned i = 0; i < WAITERS_MAX; i++) {
		struct waiter *x = &rq->waiters[i];
		if (x->id == 0 || x->kind != API_RESTART)
			continue;
		uint64_t id = requests_release(x);
		if (ok)
			requests_answer(rq, id, 200, API_TEXT, "restarted successfully");
		else
			requests_refuse(rq, id, 503, code, text);
	}
}

/* A plan carries the task that was asked for: the request is done with. */
void requests_taken(struct requests *rq, enum ha_task task)
{
	if (task == TASK_RESTART)
		task_restart_terminates(rq->server,
			rq->asked.restart ? rq->restart_terminates : rq->scheduled.terminates);
	/* A schedule has its one chance, whatever comes of it. */
	if (task == TASK_RESTART && !rq->asked.restart)
		requests_drop_schedule(rq);
	if (task == TASK_RESTART)
		rq->asked.restart = false;
	if (task == TASK_REINIT) {
		rq->asked.reinit = false;
		for (unsigned i = 0; i < WAITERS_MAX; i++) {
			struct waiter *x = &rq->waiters[i];
			if (x->id != 0 && x->kind == API_REINITIALIZE) {
				requests_answer(rq, requests_release(x), 200, API_TEXT,
					"reinitialize started");
			}
		}
	}
}

void requests_refused(struct requests *rq, enum ha_task task, const char *why)
{
	enum api_kind kind = task == TASK_REINIT ? API_REINITIALIZE : API_RESTART;
	bool leads = str_eq(rq->store->c->leader, rq->g->welcome.name);
	enum reply_code code = task == TASK_REINIT && leads ? REPLY_IS_LEADER
			       : rq->server->task != TASK_NONE && !rq->asked.reinit_force
				       ? REPLY_BUSY
				       : REPLY_OTHER;
	if (task == TASK_REINIT)
		rq->asked.reinit = false;
	else
		rq->asked.restart = false;
	for (unsigned i = 0; i < WAITERS_MAX; i++) {
		struct waiter *x = &rq->waiters[i];
		if (x->id == 0 || x->kind != kind)
			continue;
		uint64_t id = requests_release(x);
		requests_refuse(rq, id, 503, code, why);
	}
}

static void reinitialize(struct requests *rq, uint64_t id, const json_t *body)
{
	bool force = json_truthy(json_object_get(body, "force"));
	char text[120];
	/* The start of a broken replica may never end: the rules decide whether it gives way. */
	bool broken = ha_repair_needed(rq->g->mem) || rq->g->mem->timeline.told;
	if (cluster_unlocked(rq->store->c) && !ha_reinit_needs_no_leader(&rq->g->set, rq->g->mem)) {
		requests_answer(
			rq, id, 503, API_TEXT, "Cluster has no leader, can not reinitialize");
	} else if (strcmp(rq->store->c->leader, rq->g->welcome.name) == 0) {
		requests_refuse(
			rq, id, 503, REPLY_IS_LEADER, "I am the leader, can not reinitialize");
	} else if (is_busy(rq) && !force && !broken) {
		snprintf(text, sizeof(text), "%s already in progress",
			ha_task_word(rq->server->task));
		requests_refuse(rq, id, 503, REPLY_BUSY, text);
	} else {
		requests_reinit_checked(
			rq, id, force, json_truthy(json_object_get(body, "from_leader")));
	}
}

/* ---- failsafe ---- */

static void failsafe(struct requests *rq, uint64_t id, const json_t *body)
{
	struct msg_api_answer m = { .status = 200, .content = API_TEXT, .lsn = -1 };
	struct failsafe_word word;
	const char *text = "Accepted";
	struct err err = ERR_INIT;
	/* On the way to be the primary the same holds: no word is given any more (S18). */
	bool leads = (rq->server->pg.state == PG_STATE_RUNNING &&
			     (rq->server->pg.role == PG_ROLE_PRIMARY ||
				     rq->server->pg.role == PG_ROLE_PROMOTED)) ||
		     rq->server->task == TASK_PROMOTE ||
		     keeper_lease_until_ms(&rq->store->keeper) > clock_boot_ms();
	if (!rq->g->set.failsafe_mode) {
		requests_answer(rq, id, 502, API_PAGE, "failsafe mode is off");
		return;
	}
	if (peers_is_for_another(rq->g, body)) {
		requests_answer(rq, id, 500, API_TEXT, "Another member has this address now");
		return;
	}
	if (leads) {
		requests_answer(rq, id, 500, API_TEXT, "Running as a leader");
		return;
	}
	if (failsafe_word_read(body, rq->g->set.ttl_ms, &word, &err) != ERR_OK) {
		requests_answer(rq, id, 400, API_PAGE, err.text);
		return;
	}
	store_take_word(rq->store, &word);
	slots_said_leader(rq->server, word.slots);
	if (rq->g->mem->wal.lsn != 0)
		m.lsn = (int64_t)rq->g->mem->wal.lsn;
	if (ipc_send(rq->g->link.api_fd, MSG_API_ANSWER, id, &m, text, strlen(text), NULL, 0,
		    &err) != ERR_OK)
		log_warning("could not send the response to pgregent-api: %s", err.text);
	stale_page(rq->g);
}

/* Patroni says OK to what it does not act on; who asks for held queries must not believe that they
 * are. */
static void citus(struct requests *rq, uint64_t id, const json_t *body)
{
	if (rq->server->citus != NULL)
		citus_request(rq->server->citus, id, body);
	else
		requests_answer(rq, id, 501, API_TEXT,
			"this member is not a coordinator: it has no section citus");
}

void requests_drop_schedule(struct requests *rq)
{
	memset(&rq->scheduled, 0, sizeof(rq->scheduled));
}

void requests_init(struct requests *rq)
{
	status_init(&rq->status, &rq->g->loop, requests_on_status, rq);
}

void requests_settings(struct requests *rq)
{
	pgctx_params_local(&rq->server->pg, &rq->status.conn, "2000");
}

/* A long body comes in a descriptor. */
static json_t *read_body(const struct ipc_msg *m, struct err *err)
{
	AUTO(buf) text = BUF_INIT(3 * API_CONFIG_BODY_MAX); /* escaped as ASCII */
	if (m->fd_count == 0)
		return m->tail_len > 0 ? json_read(m->tail, m->tail_len, err) : json_object();
	if (bigtail_read(m->fds[0], &text, err) != ERR_OK)
		return NULL;
	return json_read(buf_str(&text), text.len, err);
}

void requests_message(struct requests *rq, const struct ipc_msg *m)
{
	struct err err = ERR_INIT;
	if (m->type == MSG_API_STATE) {
		const struct msg_api_state *s = m->payload;
		if (ipc_str_ok(s->text, sizeof(s->text)) && s->text[0] != '\0')
			log_error("api: %s%s", s->text,
				s->listening ? "; keeping the previous address and certificate"
					     : "");
		if (s->listening && !rq->ready_sent) {
			rq->ready_sent = true;
			link_notify(rq->g, "READY=1");
		}
		return;
	}
	if (m->type != MSG_API_REQ || m->id == 0) /* 0 is a waiter's free slot */
		return;
	const struct msg_api_req *q = m->payload;
	if (q->kind == API_PG_FACTS) {
		requests_ask_facts(rq, m->id);
		return;
	}
	json_auto_t *body = read_body(m, &err);
	if (!json_is_object(body)) {
		requests_answer(rq, m->id, 400, API_PAGE, "body is not a JSON object");
		return;
	}
	/* A word for failsafe mode needs no store: it is asked for while there is none (X13). */
	if (!rq->store->fresh && q->kind != API_FAILSAFE && q->kind != API_RELOAD &&
		q->kind != API_STATUS_LOCAL && q->kind != API_POOLER && q->kind != API_UPGRADE) {
		requests_answer(rq, m->id, 503, API_TEXT, "the DCS has not been read yet");
		return;
	}
	requests_admit(rq, m->id, q, body);
}

void requests_dispatch(
	struct requests *rq, uint64_t id, const struct msg_api_req *q, const json_t *body)
{
	switch (q->kind) {
	case API_CONFIG_PATCH:
	case API_CONFIG_PUT: requests_change_config(rq, id, q, body); break;
	case API_SWITCHOVER:
	case API_FAILOVER: requests_handover(rq, id, (enum api_kind)q->kind, body); break;
	case API_SWITCHOVER_DELETE: requests_handover_delete(rq, id); break;
	case API_RESTART: restart(rq, id, body); break;
	case API_RESTART_DELETE:
		requests_answer(rq, id, rq->scheduled.set ? 200 : 404, API_TEXT,
			rq->scheduled.set ? "scheduled restart deleted"
					  : "no restarts are scheduled");
		requests_drop_schedule(rq);
		stale_member(rq->g);
		stale_page(rq->g);
		break;
	case API_ROLLING: requests_rolling(rq, id, body); break;
	case API_RELOAD:
		rq->up->reload(rq->arg);
		requests_answer(rq, id, 202, API_TEXT, "reload scheduled");
		break;
	case API_REINITIALIZE: reinitialize(rq, id, body); break;
	case API_PG_UPGRADE: requests_pg_upgrade(rq, id, body); break;
	case API_BACKUP: requests_backup(rq, id, body); break;
	case API_RESTORE: requests_restore(rq, id, body); break;
	case API_FAILSAFE: failsafe(rq, id, body); break;
	case API_POOLER: pooler_request(rq->server->pooler, id, body); break;
	case API_SIGTERM: requests_answer(rq, id, 202, API_TEXT, "shutdown scheduled"); break;
	case API_CITUS: citus(rq, id, body); break;
	case API_STATUS_LOCAL: local_status(rq, id); break;
	case API_UPGRADE: local_upgrade(rq, id); break;
	default: requests_answer(rq, id, 501, API_TEXT, "not supported yet"); break;
	}
}

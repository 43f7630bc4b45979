/* On the coordinator's leader: runs the steps of worker/ha/citus/citus_coordinator.h, and responds
 * to the workers' requests. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/citus/parts.h"

#define REQUESTS_MAX   64
#define TIMEOUT_MAX_S  3600
#define ADD_PRIMARY_MS 3600000 /* Citus copies the definitions of all distributed objects to it */

static const char session_options[] = " -c client_min_messages=error";

struct request {
	uint64_t id; /* 0 = free */
	int group;
	struct citus_notice notice;
	uint64_t read; /* the number of the read that decides on it; 0 = it was taken */
};

struct coordinator {
	struct citus *ct;
	bool active;
	uint64_t first_read; /* earlier ones are from before this member was the primary */
	bool groups_known;
	char groups_failure[200];
	struct group_list list;
	struct citus_coordinator rules;
	struct citus_step step; /* that runs; WAIT = none */
	bool interrupted;
	struct pgc sql;
	struct loop_timer timer;
	struct request requests[REQUESTS_MAX];
};

static void advance(struct coordinator *c);

/* ---- requests ---- */

static void respond(struct coordinator *c, struct request *r, unsigned status, const char *text)
{
	uint64_t id = r->id;
	r->id = 0;
	c->ct->in.respond(id, status, text, c->ct->in.arg);
}

static bool take_notice(struct coordinator *c, struct request *r)
{
	if (!citus_take_notice(&c->rules, &c->list.all, r->group, &r->notice, clock_boot_ms()))
		return false;
	log_info("Citus worker announces %s group=%d member=%s", citus_event_word(r->notice.event),
		r->group, r->notice.leader);
	r->read = 0;
	if (r->notice.event != CITUS_BEFORE_DEMOTE)
		respond(c, r, 200, "OK");
	return true;
}

/* In the order of their arrival, in which their ids grow. */
static void take_requests(struct coordinator *c)
{
	for (;;) {
		struct request *first = NULL;
		for (struct request *r = c->requests; r < c->requests + REQUESTS_MAX; r++) {
			if (r->id != 0 && r->read != 0 && r->read <= c->ct->reader.ended &&
				(first == NULL || r->id < first->id))
				first = r;
		}
		if (first == NULL)
			return;
		if (c->groups_failure[0] != '\0')
			respond(c, first, 503,
				"the coordinator cannot read the groups from the DCS");
		else if (!take_notice(c, first))
			respond(c, first, 503, "the sender is not the leader of that worker group");
	}
}

static void respond_to_holds(struct coordinator *c)
{
	for (struct request *r = c->requests; r < c->requests + REQUESTS_MAX; r++) {
		const char *text = "OK";
		if (r->id == 0 || r->read != 0)
			continue;
		enum citus_hold hold = citus_hold_of(&c->rules, r->group, &text);
		if (hold != CITUS_HOLD_PENDING)
			respond(c, r, hold == CITUS_HOLD_OK ? 200 : 503, text);
	}
}

static bool read_seconds(const json_t *body, const char *key, int64_t *out_ms)
{
	double seconds = json_number_value(json_object_get(body, key));
	if (!(seconds >= 0.001 && seconds <= TIMEOUT_MAX_S))
		return false;
	*out_ms = (int64_t)(seconds * 1000);
	return true;
}

/* NULL, or what is wrong with the body. */
static const char *read_request(const json_t *body, struct request *out)
{
	const json_t *group = json_object_get(body, "group");
	const char *leader = json_path_text(body, "leader");
	out->notice.event = citus_event_of_word(json_path_str(body, "type"));
	if (out->notice.event == CITUS_NO_EVENT)
		return "type: before_demote, before_promote or after_promote is allowed";
	if (json_integer_value(group) < 1 || json_integer_value(group) > INT32_MAX)
		return "group: the number of a worker group is required";
	out->group = (int)json_integer_value(group);
	if (leader == NULL || !str_copy(out->notice.leader, sizeof(out->notice.leader), leader))
		return "leader: the name of a member is required";
	if (!read_seconds(body, "timeout", &out->notice.timeout_ms) ||
		!read_seconds(body, "cooldown", &out->notice.cooldown_ms))
		return "timeout, cooldown: more than 0 and at most 3600 seconds are allowed";
	return NULL;
}

void citus_request(struct citus *ct, uint64_t id, const json_t *body)
{
	struct coordinator *c = ct->coordinator;
	struct request asked = { .id = id, .read = ct->reader.begun + 1 }, *r = NULL;
	const char *wrong = read_request(body, &asked);
	if (wrong != NULL || c == NULL || !c->active) {
		ct->in.respond(id, wrong != NULL ? 400 : 503,
			wrong != NULL ? wrong : "this member is not the primary of the coordinator",
			ct->in.arg);
		return;
	}
	bool overtakes = false;
	for (unsigned i = 0; i < REQUESTS_MAX; i++) {
		if (c->requests[i].id == 0)
			r = &c->requests[i];
		else
			overtakes |=
				c->requests[i].read != 0 && c->requests[i].group == asked.group;
	}
	if (r == NULL) {
		ct->in.respond(id, 503, "too many requests are waiting", ct->in.arg);
		return;
	}
	*r = asked;
	/* Clients wait for after_promote, whose sender was usually confirmed a moment ago. */
	if (!overtakes && c->groups_known && reader_is_fresh(ct) && take_notice(c, r))
		advance(c);
	reader_ask(ct);
}

/* ---- steps ---- */

static void record(struct coordinator *c, const struct citus_step *step, const char *failure)
{
	struct worker_base *g = c->ct->in.g;
	const struct citus_transaction *tx = &c->rules.tx;
	int64_t held_ms = clock_boot_ms() - tx->held_ms;
	bool commits = failure == NULL && step->kind == CITUS_COMMIT;
	AUTO(buf) text = BUF_INIT(4 * CITUS_HOST_BYTES + 100);
	if (commits && tx->held_ms != 0)
		event(g, EVENT_CITUS_QUERIES_RESUMED, .group = step->group, .duration_ms = held_ms);
	else if (tx->held_ms != 0 && (failure != NULL || step->kind == CITUS_ROLLBACK))
		event(g, EVENT_CITUS_HOLD_ABANDONED, .group = step->group, .duration_ms = held_ms,
			.reason = failure != NULL ? failure : "it has no new primary (rule X182)");
	if (commits)
		statement_describe(
			&(struct citus_change){
				.kind = CITUS_UPDATE, .primary = true, .address = tx->address },
			&text);
	else if (failure == NULL && step->kind == CITUS_CHANGE && step->change.kind != CITUS_UPDATE)
		statement_describe(&step->change, &text);
	if (text.len > 0)
		event(g, EVENT_CITUS_NODE_CHANGED, .group = step->group, .reason = buf_str(&text));
	const struct citus_group_state *s = citus_state_peek(&c->rules, step->group);
	const char *before = step->kind == CITUS_LOAD ? c->rules.load_failure
			     : s != NULL	      ? s->failure
						      : "";
	if (failure != NULL && failure[0] != '\0' && !str_eq(failure, before))
		log_warning("could not update pg_dist_node: %s; trying again group=%d", failure,
			step->group);
}

static void end_step(struct coordinator *c, const char *failure)
{
	struct citus_step step = c->step;
	c->step.kind = CITUS_WAIT;
	c->interrupted = false;
	record(c, &step, failure);
	citus_done(&c->rules, &step, failure, &c->ct->in.g->set, clock_boot_ms());
	if (failure != NULL)
		pgc_close(&c->sql);
}

static void on_result(
	struct pgc *conn, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct coordinator *c = arg;
	const char *failure = f == PGC_OK	? NULL
			      : c->interrupted	? ""
			      : text[0] != '\0' ? text
						: "no response";
	(void)conn;
	if (c->step.kind == CITUS_LOAD && failure == NULL &&
		!statement_take_rows(res, &c->rules.table))
		failure = "pg_dist_node has more than 2048 rows, or a name over 255 bytes";
	_Static_assert(CITUS_ROWS_MAX == 2048 && CITUS_HOST_BYTES == 256, "the message above");
	if (c->step.kind != CITUS_WAIT)
		end_step(c, failure);
	advance(c);
}

/* The transaction is gone with its connection. */
static void on_idle_lost(void *arg)
{
	struct coordinator *c = arg;
	if (!c->rules.tx.open)
		return;
	c->step = (struct citus_step){ .kind = CITUS_COMMIT, .group = c->rules.tx.group };
	end_step(c, "the connection to PostgreSQL was lost");
	advance(c);
}

static void run_step(struct coordinator *c)
{
	const struct citus_setup *in = &c->ct->in;
	const struct citus_step *step = &c->step;
	struct err err = ERR_INIT;
	AUTO(buf) sql = BUF_INIT(4096);
	bool adds_primary = step->change.kind == CITUS_ADD && step->change.primary;
	int64_t timeout_ms = adds_primary ? ADD_PRIMARY_MS : step->cooldown_ms + in->g->set.ttl_ms;
	statement_text(step, &sql);
	if (step->kind == CITUS_LOAD)
		pgctx_params_database(in->pg, &c->sql, in->g->set.citus_database, session_options);
	c->sql.in_transaction = c->rules.tx.open && step->kind != CITUS_BEGIN;
	if (sql.failed || pgc_exec(&c->sql, buf_str(&sql), NULL, 0, step->at_ms + timeout_ms,
				  on_result, c, &err) != ERR_OK)
		end_step(c, "out of memory");
}

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	advance(arg);
}

static void advance(struct coordinator *c)
{
	struct worker_base *g = c->ct->in.g;
	int64_t now_ms = clock_boot_ms(), at_ms = 0;
	if (!c->active || !c->groups_known)
		return;
	if (!pgc_busy(&c->sql)) {
		bool held = c->rules.tx.held_ms != 0;
		c->step = citus_next(&c->rules, &c->list.all, &g->set, now_ms);
		at_ms = c->step.kind == CITUS_WAIT ? c->step.at_ms : now_ms + g->set.loop_wait_ms;
		if (c->step.kind != CITUS_WAIT)
			run_step(c);
		if (!held && c->rules.tx.held_ms != 0) {
			log_info("holding the queries to a Citus worker group=%d rule=X181",
				c->rules.tx.group);
			reader_ask(c->ct);
		}
	} else if (!c->interrupted) {
		at_ms = citus_interrupt_at_ms(&c->rules, &c->list.all, &c->step);
		c->interrupted = at_ms != 0 && now_ms >= at_ms;
		if (c->interrupted) {
			log_info(
				"interrupting a change of pg_dist_node, because a primary has to be changed first group=%d rule=X183",
				c->step.group);
			pgc_close(&c->sql);
		}
	}
	if (at_ms > now_ms)
		loop_timer_set(&g->loop, &c->timer, at_ms, on_timer, c);
	respond_to_holds(c);
}

/* ---- life ---- */

void coordinator_take_read(struct citus *ct)
{
	struct coordinator *c = ct->coordinator;
	struct err err = ERR_INIT;
	if (!c->active || ct->reader.ended < c->first_read)
		return;
	snprintf(c->groups_failure, sizeof(c->groups_failure), "%s", ct->reader.failure);
	if (c->groups_failure[0] == '\0' &&
		group_list_take(&c->list, ct->reader.last, ct->in.pg, &err) != ERR_OK)
		snprintf(c->groups_failure, sizeof(c->groups_failure), "%.190s", err.text);
	if (c->groups_failure[0] == '\0') {
		c->groups_known = true;
		citus_refresh(&c->rules);
	}
	take_requests(c);
	advance(c);
}

static void stand_down(struct coordinator *c)
{
	static const char why[] = "this member is no longer the primary of the coordinator";
	pgc_close(&c->sql);
	loop_timer_stop(&c->ct->in.g->loop, &c->timer);
	c->step.kind = CITUS_WAIT;
	c->groups_known = c->interrupted = false;
	c->groups_failure[0] = '\0';
	memset(&c->rules, 0, sizeof(c->rules));
	for (struct request *r = c->requests; r < c->requests + REQUESTS_MAX; r++) {
		if (r->id != 0)
			respond(c, r, 503, why);
	}
}

void coordinator_follow(struct citus *ct)
{
	struct coordinator *c = ct->coordinator;
	bool active = citus_leads(ct) && citus_serves(ct);
	if (active == c->active)
		return;
	c->active = active;
	if (active) {
		c->first_read = ct->reader.begun + 1;
		reader_ask(ct);
	} else {
		stand_down(c);
	}
}

bool coordinator_holds(const struct citus *ct)
{
	return ct->coordinator != NULL && ct->coordinator->rules.tx.holds;
}

void coordinator_troubles(const struct citus *ct, struct citus_troubles *out)
{
	const struct coordinator *c = ct->coordinator;
	const struct citus_coordinator *rules = &c->rules;
	if (c->groups_failure[0] != '\0')
		out->unreadable = c->groups_failure;
	if (rules->load_failure[0] != '\0')
		out->update_failure = rules->load_failure;
	for (unsigned i = 0; i < rules->state_count; i++) {
		const struct citus_group_state *s = &rules->states[i];
		if (out->update_failure == NULL && s->failure[0] != '\0') {
			out->update_failure = s->failure;
			out->failed_group = s->id;
		}
		if (rules->tx.held_ms != 0 && rules->tx.group == s->id) {
			out->held_for = s->notice.leader;
			out->held_group = s->id;
		}
	}
}

enum err_code coordinator_start(struct citus *ct, struct err *err)
{
	struct coordinator *c = calloc(1, sizeof(*c));
	if (c == NULL)
		return err_set(err, ERR_NOMEM, 0, "citus");
	c->ct = ct;
	pgc_init(&c->sql, &ct->in.g->loop, "citus");
	c->sql.on_idle_lost = on_idle_lost;
	c->sql.on_idle_lost_arg = c;
	ct->coordinator = c;
	return ERR_OK;
}

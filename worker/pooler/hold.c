/* See hold.h. A hold consists of rounds, in each of which all poolers are asked at once. The first
 * round only finds the members that respond, so that no client waits for one that is down. Worker
 * process. */
#include "worker/pooler/hold.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/peers/peers.h"
#include "worker/pooler/parts.h"
#include "worker/postgres/client/state_query.h"

#define REQUEST_MS    1500
#define ROUND_WAIT_MS 100 /* a member responds earlier when its pools are drained */
#define LOCAL_POLL_MS 1
#define NEXT_ROUND_MS 5
#define RENEW_MS      (PAUSE_MS / 5)
#define SQL_MS	      1000
#define TERMINATED_MS 1000 /* for terminated backends to exit */
#define URGENT_MS     5000 /* the longest drain for a manual failover or the end of the agent */

/* A pooler may also report connections to another server, so the role has to match as well. */
#define OF_POOLERS                                                                                 \
	" FROM pg_stat_activity a JOIN json_to_recordset($1::json) AS p(pid int, \"user\" text)"   \
	" ON a.pid = p.pid AND a.usename = p.\"user\""

static const char transactions_sql[] =
	"SELECT a.pid, usename, datname, application_name, state,"
	" coalesce((extract(epoch FROM clock_timestamp() - xact_start) * 1000)::bigint, "
	"0)" OF_POOLERS " ORDER BY 6 DESC";
enum { COL_PID, COL_USER, COL_DATABASE, COL_APPLICATION, COL_STATE, COL_AGE_MS };
static const char terminate_sql[] = "SELECT pg_terminate_backend(a.pid)" OF_POOLERS;

enum hold_phase { HOLD_IDLE, HOLD_CHECKING, HOLD_DRAINING, HOLD_HELD };

struct hold_member {
	struct hold *hold;
	char name[LIMIT_NAME], url[LIMIT_URL + 20];
	struct http_call *call;
	bool left_out;
	char silence[200]; /* why it was not ready in the last round; "" = it was */
};

struct hold {
	struct pooler *pooler;
	enum hold_phase phase;
	enum hold_policy policy;
	struct co *waiter;
	uint32_t ticket;
	struct stop_notice notice;
	int64_t drain_began_ms, drain_until_ms, local_until_ms;
	bool terminated, local_ready, query_outdated;
	struct hold_member members[LIMIT_MEMBERS];
	unsigned count, responses_due;
	json_t *backends; /* that the poolers have reported in this round */
	struct pgc sql;
	struct loop_timer timer;
	char refusal[REFUSAL_BYTES];
};

static void begin_round(struct loop *l, void *arg);

static void after(struct hold *h, int64_t ms, loop_timer_fn fn)
{
	loop_timer_set(&h->pooler->g->loop, &h->timer, clock_boot_ms() + ms, fn, h);
}

/* A reboot of a node of pgregent init is to end no transaction, so it takes all the time it has. */
static int64_t drain_limit_ms(const struct pooler *pl)
{
	bool reboots = pl->shutting_down && json_is_true(json_path(pl->g->tree, "raft.managed"));
	return reboots ? URGENT_MS : pl->set.drain_ms;
}

/* ---- requests to the other members ---- */

static struct http_call *post(
	struct hold_member *m, const char *action, int64_t wait_ms, http_done_fn done)
{
	const struct hold *h = m->hold;
	json_auto_t *doc = json_pack("{s:s,s:I,s:s,s:I,s:I}", "action", action, "id",
		(json_int_t)h->notice.id, "member", h->notice.member, "postmaster_start_us",
		(json_int_t)h->notice.started_us, "wait_ms", (json_int_t)wait_ms);
	AUTO_FREE char *body = json_compact(doc);
	struct http_request request = { .method = "POST",
		.url = m->url,
		.body = body,
		.body_len = body != NULL ? strlen(body) : 0,
		.content_type = "application/json",
		.deadline_ms = clock_boot_ms() + REQUEST_MS,
		.resolve_first = h->phase == HOLD_CHECKING };
	peers_access(h->pooler->g->tree, &request);
	return http_send(h->pooler->g->http, &request, done, NULL, m);
}

static void ignore_response(const struct http_reply *r, void *arg)
{
	(void)r;
	(void)arg;
}

static void add_member(struct hold *h, const struct member *m)
{
	struct hold_member *added = &h->members[h->count];
	const char *authority = strstr(m->api_url, "://");
	if (authority == NULL || h->count == LIMIT_MEMBERS)
		return;
	*added = (struct hold_member){ .hold = h };
	memcpy(added->name, m->name, sizeof(added->name));
	snprintf(added->url, sizeof(added->url), "%.*s/pgregent/pooler",
		(int)((size_t)(authority + 3 - m->api_url) + strcspn(authority + 3, "/")),
		m->api_url);
	h->count++;
}

static bool has_pooler(const struct pooler *pl, const struct member *m)
{
	return m->has_pooler && !str_eq(m->name, pl->g->welcome.name);
}

/* ---- the outcome ---- */

static void leave_out(struct hold_member *m)
{
	m->left_out = true;
	event(m->hold->pooler->g, EVENT_POOLER_NOT_PAUSED, .member = m->name, .reason = m->silence);
}

static void renew(struct loop *l, void *arg)
{
	struct hold *h = arg;
	(void)l;
	h->notice.until_ms = clock_boot_ms() + PAUSE_MS;
	notices_take(h->pooler, &h->notice);
	for (unsigned i = 0; i < h->count; i++)
		(void)post(&h->members[i], "pause", 0, ignore_response);
	after(h, RENEW_MS, renew);
}

static void succeed(struct hold *h)
{
	for (unsigned i = 0; i < h->count; i++) {
		if (!h->members[i].left_out && h->members[i].silence[0] != '\0')
			leave_out(&h->members[i]);
	}
	if (!h->local_ready)
		event(h->pooler->g, EVENT_POOLER_NOT_PAUSED, .member = h->notice.member,
			.reason = "PgBouncer did not pause in time");
	h->phase = HOLD_HELD;
	after(h, 0, renew);
	co_wake(h->waiter, h->ticket, true, "");
}

static void fail(struct hold *h, const char *why)
{
	utf8_copy(h->refusal, sizeof(h->refusal), why);
	utf8_repair(h->refusal, '?'); /* it names a role and a database, and is stored as JSON */
	hold_end(h->pooler);
	co_wake(h->waiter, h->ticket, false, h->refusal);
}

static int64_t age_ms(const PGresult *rows, int row)
{
	return strtoll(PQgetvalue(rows, row, COL_AGE_MS), NULL, 10);
}

/* The text of the statement is left out, because it may hold a secret. */
static void describe_transaction(const PGresult *rows, int row, struct buf *out)
{
	const char *application = PQgetvalue(rows, row, COL_APPLICATION);
	buf_addf(out, "pid %s, user ", PQgetvalue(rows, row, COL_PID));
	buf_add_shown(out, PQgetvalue(rows, row, COL_USER));
	buf_adds(out, ", database ");
	buf_add_shown(out, PQgetvalue(rows, row, COL_DATABASE));
	buf_adds(out, application[0] != '\0' ? ", application " : "");
	buf_add_shown(out, application);
	buf_addf(out, ", %s, open for %.1f s", PQgetvalue(rows, row, COL_STATE),
		(double)age_ms(rows, row) / 1000);
}

static void refuse(struct hold *h, const PGresult *rows)
{
	AUTO(buf) text = BUF_INIT(2048);
	if (h->pooler->shutting_down)
		buf_adds(&text, "the agent is shutting down, and a transaction is still open: ");
	else
		buf_addf(&text,
			"a transaction through the pooler lasts longer than drain_timeout (%lld s): ",
			(long long)h->pooler->set.drain_ms / 1000);
	describe_transaction(rows, 0, &text);
	if (PQntuples(rows) > 1)
		buf_addf(&text, "; %d more are open", PQntuples(rows) - 1);
	fail(h, buf_str(&text));
}

/* ---- draining ---- */

static bool all_ready(const struct hold *h)
{
	bool ready = h->local_ready;
	for (unsigned i = 0; i < h->count; i++)
		ready = ready && (h->members[i].left_out || h->members[i].silence[0] == '\0');
	return ready;
}

/* The supervisor and the service manager limit the time for the end of the agent, and a manual
 * failover is ordered for a primary that is in trouble. */
static bool is_late(const struct hold *h)
{
	const struct pooler *pl = h->pooler;
	int64_t now_ms = clock_boot_ms();
	bool urgent =
		pl->shutting_down || (h->policy == HOLD_PROCEED && pl->pg->role != PG_ROLE_REPLICA);
	return now_ms >= h->drain_until_ms || (urgent && now_ms >= h->drain_began_ms + URGENT_MS);
}

static bool query(struct hold *h, const char *sql, pgc_fn fn)
{
	struct err err = ERR_INIT;
	AUTO_FREE char *backends = json_compact(h->backends);
	const char *args[] = { backends };
	pgctx_params_local(h->pooler->pg, &h->sql, "1000");
	return backends != NULL &&
	       pgc_exec(&h->sql, sql, args, 1, clock_boot_ms() + SQL_MS, fn, h, &err) == ERR_OK;
}

static bool is_outdated(struct hold *h)
{
	bool outdated = h->query_outdated;
	h->query_outdated = false;
	return outdated;
}

static void on_terminated(
	struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	(void)c;
	(void)f;
	(void)res;
	(void)text;
	if (!is_outdated(arg))
		after(arg, NEXT_ROUND_MS, begin_round);
}

static void terminate(struct hold *h, const PGresult *rows)
{
	AUTO(buf) text = BUF_INIT(2048);
	describe_transaction(rows, 0, &text);
	event(h->pooler->g, EVENT_TRANSACTIONS_TERMINATED, .count = PQntuples(rows),
		.reason = buf_str(&text));
	h->terminated = true;
	h->drain_until_ms = clock_boot_ms() + TERMINATED_MS;
	if (!query(h, terminate_sql, on_terminated))
		succeed(h);
}

static void judge_unknown(struct hold *h, const char *cause)
{
	char text[sizeof(h->refusal)];
	snprintf(
		text, sizeof(text), "could not look up the transactions of the poolers: %s", cause);
	if (h->policy != HOLD_REFUSE)
		succeed(h);
	else if (is_late(h))
		fail(h, text);
	else
		after(h, NEXT_ROUND_MS, begin_round);
}

/* A transaction that is older than the limit already is not waited for. */
static void on_transactions(
	struct pgc *c, enum pgc_failure f, PGresult *rows, const char *text, void *arg)
{
	struct hold *h = arg;
	(void)c;
	if (is_outdated(h))
		return;
	if (f != PGC_OK) {
		judge_unknown(h, text);
		return;
	}
	int count = PQntuples(rows);
	int64_t limit_ms = drain_limit_ms(h->pooler);
	bool late = is_late(h);
	bool some_old = count > 0 && age_ms(rows, 0) >= limit_ms;
	bool all_old = count == 0 || age_ms(rows, count - 1) >= limit_ms;
	if (h->policy == HOLD_REFUSE && count > 0 && (some_old || late))
		refuse(h, rows);
	else if (!late && (!all_old || !all_ready(h) || (h->terminated && count > 0)))
		after(h, NEXT_ROUND_MS, begin_round);
	else if (h->policy == HOLD_TERMINATE && count > 0 && !h->terminated)
		terminate(h, rows);
	else
		succeed(h);
}

static void end_round(struct hold *h)
{
	if (json_array_size(h->backends) > 0) {
		if (!query(h, transactions_sql, on_transactions))
			judge_unknown(h, "the connection is busy");
	} else if (all_ready(h) || is_late(h)) {
		succeed(h);
	} else {
		after(h, NEXT_ROUND_MS, begin_round);
	}
}

static void responded(struct hold *h)
{
	if (--h->responses_due > 0)
		return;
	if (h->phase == HOLD_DRAINING) {
		end_round(h);
		return;
	}
	h->phase = HOLD_DRAINING;
	h->drain_began_ms = clock_boot_ms();
	h->drain_until_ms = h->drain_began_ms + drain_limit_ms(h->pooler);
	begin_round(NULL, h);
}

static void on_response(const struct http_reply *r, void *arg)
{
	struct hold_member *m = arg;
	struct hold *h = m->hold;
	json_auto_t *state = r->status == 200 ? json_read(r->body, r->len, NULL) : NULL;
	bool ready = h->phase == HOLD_CHECKING || json_is_true(json_object_get(state, "ready"));
	m->call = NULL;
	if (r->status == 0)
		utf8_copy(m->silence, sizeof(m->silence), r->text);
	else if (r->status != 200)
		snprintf(m->silence, sizeof(m->silence), "its REST API responds with status %ld",
			r->status);
	else
		utf8_copy(m->silence, sizeof(m->silence),
			ready ? "" : "PgBouncer did not pause in time");
	/* Status 503 means that its worker is being restarted, which takes a moment. */
	if (h->phase == HOLD_CHECKING && r->status != 200 && r->status != 503)
		leave_out(m);
	if (h->phase == HOLD_DRAINING && json_is_array(json_object_get(state, "backends")))
		json_array_extend(h->backends, json_object_get(state, "backends"));
	responded(h);
}

static void poll_local(struct loop *l, void *arg)
{
	struct hold *h = arg;
	json_auto_t *state = notices_state(h->pooler);
	json_t *backends = json_object_get(state, "backends");
	(void)l;
	h->local_ready = json_is_true(json_object_get(state, "ready"));
	if ((!h->local_ready || json_array_size(backends) > 0) &&
		clock_boot_ms() < h->local_until_ms) {
		after(h, LOCAL_POLL_MS, poll_local);
		return;
	}
	json_array_extend(h->backends, backends);
	responded(h);
}

static void begin_round(struct loop *l, void *arg)
{
	struct hold *h = arg;
	bool drains = h->phase == HOLD_DRAINING;
	(void)l;
	json_array_clear(h->backends);
	h->responses_due = 1;
	for (unsigned i = 0; i < h->count; i++) {
		struct hold_member *m = &h->members[i];
		if (m->left_out)
			continue;
		m->call = post(m, drains ? "pause" : "check", ROUND_WAIT_MS, on_response);
		h->responses_due++;
	}
	h->notice.until_ms = clock_boot_ms() + PAUSE_MS;
	h->local_until_ms = drains ? clock_boot_ms() + ROUND_WAIT_MS : 0;
	if (drains)
		notices_take(h->pooler, &h->notice);
	after(h, 0, poll_local);
}

/* ---- beginning and end ---- */

bool pooler_anywhere(const struct pooler *pl)
{
	const struct cluster *c = pl->store->c;
	for (unsigned i = 0; i < c->member_count; i++) {
		if (has_pooler(pl, &c->members[i]))
			return true;
	}
	return pooler_runs(pl);
}

static struct hold *hold_of(struct pooler *pl)
{
	if (pl->hold == NULL && (pl->hold = calloc(1, sizeof(*pl->hold))) != NULL) {
		pl->hold->pooler = pl;
		pl->hold->backends = json_array();
		pgc_init(&pl->hold->sql, &pl->g->loop, "pooler");
	}
	return pl->hold;
}

void co_hold(struct co *co, struct pooler *pl, enum hold_policy policy)
{
	const struct cluster *c = pl->store->c;
	const struct pg_sql *facts = &pl->pg->probe->facts;
	uint32_t ticket = co_ticket(co);
	hold_end(pl);
	if (pl->hold != NULL)
		pl->hold->refusal[0] = '\0';
	struct hold *h = pooler_anywhere(pl) ? hold_of(pl) : NULL;
	if (h == NULL) {
		co_wake(co, ticket, true, "");
		return;
	}
	h->phase = HOLD_CHECKING;
	h->policy = policy;
	h->waiter = co;
	h->ticket = ticket;
	h->terminated = false;
	h->notice = (struct stop_notice){ .id = clock_wall_us(),
		.started_us = facts->valid ? facts->start_time_us : 0 };
	memcpy(h->notice.member, pl->g->welcome.name, sizeof(h->notice.member));
	h->count = 0;
	for (unsigned i = 0; i < c->member_count; i++) {
		if (has_pooler(pl, &c->members[i]))
			add_member(h, &c->members[i]);
	}
	begin_round(NULL, h);
}

void hold_end(struct pooler *pl)
{
	struct hold *h = pl->hold;
	if (h == NULL || h->phase == HOLD_IDLE)
		return;
	h->phase = HOLD_IDLE;
	loop_timer_stop(&pl->g->loop, &h->timer);
	h->query_outdated = pgc_busy(&h->sql);
	pgc_close(&h->sql);
	h->notice.withdrawn = true;
	notices_take(pl, &h->notice);
	for (unsigned i = 0; i < h->count; i++) {
		struct hold_member *m = &h->members[i];
		if (m->call != NULL)
			http_cancel(m->call);
		m->call = NULL;
		(void)post(m, "resume", 0, ignore_response);
	}
}

const char *hold_refusal(const struct pooler *pl)
{
	return pl->hold != NULL ? pl->hold->refusal : "";
}

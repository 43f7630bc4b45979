/* Before a reinitialization deletes the data directory, a replication login to the source has to
 * succeed, and the source must have the history file of its timeline. Worker process. Nothing here
 * touches the local server or its data. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/ha/base/upstream.h"
#include "worker/postgres/operations/identify.h"
#include "worker/requests/parts.h"
#include "worker/server/task/task.h"

#define LOGIN_MS    5000
#define ALL_MS	    15000 /* the REST API waits 30 s, and the rules read the DCS afterwards */
#define SOURCES_MAX 8

struct reinit_check {
	struct co co;
	struct requests *rq;
	struct pgc conn;
	uint64_t id; /* of the request */
	bool force, from_leader;
	bool lacks_history; /* the source that was asked last */
	struct pg_target sources[SOURCES_MAX];
	unsigned source_count, at;
	int64_t until_ms;
};

/* A bare name is looked up in PATH by the supervisor, and is not checked here. */
static bool lacks_basebackup(const struct pgctx *p, bool from_leader, char out[static LIMIT_PATH])
{
	for (size_t i = 0; !from_leader && i < json_array_size(pgctx_replica_methods(p)); i++) {
		if (!str_eq(json_string_value(json_array_get(pgctx_replica_methods(p), i)),
			    "basebackup"))
			return false;
	}
	return pgctx_program(p, "pg_basebackup", out, LIMIT_PATH) && out[0] == '/' &&
	       access(out, X_OK) < 0;
}

/* A method with no_leader works without a replication connection. */
static bool needs_login(const struct pgctx *p, bool from_leader)
{
	const json_t *methods = pgctx_replica_methods(p);
	for (size_t i = 0; !from_leader && i < json_array_size(methods); i++) {
		const char *name = json_string_value(json_array_get(methods, i));
		if (name != NULL && !str_eq(name, "basebackup") &&
			json_truthy(json_object_get(json_object_get(p->pg, name), "no_leader")))
			return false;
	}
	return true;
}

static void add_source(struct reinit_check *c, const char *name)
{
	if (c->source_count < SOURCES_MAX &&
		task_target_of(c->rq->server, name, &c->sources[c->source_count]))
		c->source_count++;
}

/* The members among which clone_source() of worker/ha chooses. One that works is enough, because a
 * failed base backup is repeated from another. */
static void list_sources(struct reinit_check *c)
{
	const struct cluster *cluster = c->rq->store->c;
	c->source_count = 0;
	if (cluster_unlocked(cluster)) {
		add_source(c, HA_TARGET_REMOTE);
		return;
	}
	for (unsigned i = 0; !c->from_leader && i < cluster->member_count; i++) {
		const struct member *m = &cluster->members[i];
		if (m->tags.clonefrom && str_eq(m->state, "running") && !upstream_is_broken(m) &&
			!str_eq(m->name, c->rq->g->welcome.name) &&
			!str_eq(m->name, cluster->leader))
			add_source(c, m->name);
	}
	if (c->source_count == 0)
		add_source(c, cluster->leader);
}

static void log_in(struct reinit_check *c)
{
	if (identify_configure(&c->rq->server->pg, &c->conn, &c->sources[c->at]))
		co_sql(&c->co, &c->conn, "IDENTIFY_SYSTEM", NULL, 0, LOGIN_MS);
	else
		co_wake(&c->co, co_ticket(&c->co), false, "connection parameters are too long");
}

/* What would make the copy fail although the login works. NULL: nothing. */
static const char *obstacle_of_source(const struct reinit_check *c)
{
	const struct cluster *cluster = c->rq->store->c;
	const struct member *source = cluster_member_peek(cluster, c->sources[c->at].name);
	const struct member *self = cluster_member_peek(cluster, c->rq->g->welcome.name);
	if (source != NULL && self != NULL && str_eq(source->conn_url, self->conn_url))
		return "its postgresql.connect_address is the same as this member's";
	if (PQntuples(c->co.res) == 1 && !str_eq(PQgetvalue(c->co.res, 0, 0), cluster->init))
		return "the server at its postgresql.connect_address belongs to another cluster";
	return NULL;
}

/* After IDENTIFY_SYSTEM. pg_basebackup fails without the history file, and this member may have the
 * only copy of it. Returns false if the timeline has none. */
static bool ask_for_history(struct reinit_check *c)
{
	char sql[64];
	int64_t timeline = 0;
	if (PQntuples(c->co.res) != 1 || PQnfields(c->co.res) < 2 ||
		!str_to_i64(PQgetvalue(c->co.res, 0, 1), &timeline) || timeline <= 1)
		return false;
	snprintf(sql, sizeof(sql), "TIMELINE_HISTORY %lld", (long long)timeline);
	co_sql(&c->co, &c->conn, sql, NULL, 0, LOGIN_MS);
	return true;
}

static void check_step(struct co *co)
{
	struct reinit_check *c = (struct reinit_check *)co;
	const char *obstacle = NULL;
	CO_BEGIN(co);
	for (c->at = 0;; c->at++) {
		log_in(c);
		CO_WAIT(co);
		c->lacks_history = false;
		obstacle = co->ok ? obstacle_of_source(c) : co->note;
		if (obstacle == NULL && ask_for_history(c)) {
			CO_WAIT(co);
			c->lacks_history = !co->ok && str_eq(co->sqlstate, "58P01");
			obstacle = co->ok ? NULL : co->note;
		}
		if (obstacle == NULL)
			CO_RETURN(co, true, "the source can be copied");
		if (c->at + 1 == c->source_count || clock_boot_ms() + LOGIN_MS > c->until_ms)
			CO_RETURN(co, false, "%s", obstacle);
	}
	CO_END(co);
}

static void pass_on(struct requests *rq, uint64_t id, bool force, bool from_leader)
{
	if (requests_wait(rq, id, API_REINITIALIZE) == NULL)
		return;
	rq->asked.reinit = true;
	rq->asked.reinit_force = force;
	rq->asked.reinit_from_leader = from_leader;
	turn_want(rq->g, "reinitialize");
}

static void on_checked(struct co *co, void *arg)
{
	struct reinit_check *c = arg;
	char text[sizeof(co->result_text) + LIMIT_NAME + 256];
	pgc_close(&c->conn); /* the base backup needs the WAL sender */
	if (co->result_ok) {
		pass_on(c->rq, c->id, c->force, c->from_leader);
		return;
	}
	if (c->lacks_history)
		snprintf(text, sizeof(text),
			"%s has lost its timeline history file, can not reinitialize; the data directory is untouched: %s. First copy it there from pg_wal of another member, or from the WAL archive",
			c->sources[c->at].name, co->result_text);
	else
		snprintf(text, sizeof(text),
			"could not open a replication connection to %s, can not reinitialize; the data directory is untouched: %s",
			c->sources[c->at].name, co->result_text);
	log_warning("%s", text);
	requests_answer(c->rq, c->id, 503, API_TEXT, text);
}

void requests_reinit_checked(struct requests *rq, uint64_t id, bool force, bool from_leader)
{
	if (rq->reinit_check == NULL &&
		(rq->reinit_check = calloc(1, sizeof(*rq->reinit_check))) != NULL)
		pgc_init(&rq->reinit_check->conn, &rq->g->loop, "reinit check");
	struct reinit_check *c = rq->reinit_check;
	if (c == NULL || co_busy(&c->co)) {
		requests_refuse(rq, id, 503, c == NULL ? REPLY_OTHER : REPLY_BUSY,
			c == NULL ? "out of memory" : "reinitialize already in progress");
		return;
	}
	char program[LIMIT_PATH], text[LIMIT_PATH + 100];
	if (lacks_basebackup(&rq->server->pg, from_leader, program)) {
		snprintf(text, sizeof(text),
			"%s is not installed, can not reinitialize; the data directory is untouched",
			program);
		requests_answer(rq, id, 503, API_TEXT, text);
		return;
	}
	c->rq = rq;
	c->id = id;
	c->force = force;
	c->from_leader = from_leader;
	c->until_ms = clock_boot_ms() + ALL_MS;
	list_sources(c);
	/* The rules refuse an uninitialized cluster, and a leader without an address, by name. */
	if (c->source_count == 0 || !cluster_init_valid(rq->store->c) ||
		!needs_login(&rq->server->pg, from_leader))
		pass_on(rq, id, force, from_leader);
	else
		co_start(&c->co, &rq->server->host, check_step, on_checked, c);
}

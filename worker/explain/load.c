/* The connections, the commits a second and the size of the data in a member's report. They come
 * from the samples of vitals.c and from the check of the databases, so this file sends no query.
 * Worker process. */
#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/explain/explain.h"
#include "worker/server/health/database_check.h"

/* A session reports its commits only once a second, so a shorter span would give an unsteady rate.
 * Another member's page causes a sample every 4 s, and each of those should end a span. */
#define SPAN_MIN_MS 3500

enum { COLUMN_COMMITS = 0, COLUMN_RESET_TIME = 2 }; /* of "transactions" in activity_query */

static int64_t column(const json_t *row, size_t index)
{
	return json_integer_value(json_array_get(row, index));
}

/* Returns -1 if a counter was reset. Each database is compared with itself, because the sum of all
 * counters would jump when a database is dropped. A new name is skipped once, because a renamed
 * database keeps its count. */
static int64_t commits_between(const json_t *before, json_t *now)
{
	int64_t sum = 0;
	const char *database;
	json_t *row;
	json_object_foreach(now, database, row)
	{
		const json_t *old = json_object_get(before, database);
		if (old == NULL)
			continue;
		if (column(row, COLUMN_COMMITS) < column(old, COLUMN_COMMITS) ||
			column(row, COLUMN_RESET_TIME) != column(old, COLUMN_RESET_TIME))
			return -1;
		sum += column(row, COLUMN_COMMITS) - column(old, COLUMN_COMMITS);
	}
	return sum;
}

void load_count_commits(struct explain *ex, const json_t *before, const json_t *now)
{
	struct vitals *v = &ex->vitals;
	struct commit_rate *r = &v->commits;
	int64_t now_ms = clock_boot_ms();
	if (now == NULL || ex->server->probe.facts.in_recovery) {
		*r = (struct commit_rate){ 0 };
		return;
	}
	/* A crash of a backend resets the counters, and replaces the checkpointer. */
	bool continues = r->began_ms != 0 && v->checkpointer_generation == v->generation &&
			 v->checkpointer_pid == json_path_int(now, "checkpointer");
	int64_t added = continues ? commits_between(json_object_get(before, "transactions"),
					    json_object_get(now, "transactions"))
				  : -1;
	if (added < 0)
		*r = (struct commit_rate){ .began_ms = now_ms };
	else if (now_ms - r->began_ms < SPAN_MIN_MS)
		r->count += added;
	else
		*r = (struct commit_rate){ .began_ms = now_ms,
			.last_count = r->count + added,
			.last_span_ms = now_ms - r->began_ms };
}

static json_t *connections_of(const struct vitals *v, int64_t now_ms)
{
	if (v->sample == NULL)
		return NULL;
	return json_pack("{s:I,s:I,s:I}", "count", (json_int_t)json_path_int(v->sample, "clients"),
		"limit", (json_int_t)json_path_int(v->sample, "client_limit"), "age_ms",
		(json_int_t)(now_ms - v->sampled_ms));
}

static json_t *commits_of(const struct commit_rate *r, int64_t now_ms)
{
	if (r->last_span_ms == 0)
		return NULL;
	return json_pack("{s:I,s:I,s:I}", "per_s",
		(json_int_t)((r->last_count * 1000 + r->last_span_ms / 2) / r->last_span_ms),
		"span_ms", (json_int_t)r->last_span_ms, "age_ms",
		(json_int_t)(now_ms - r->began_ms));
}

static json_t *data_of(const struct data_size *size, int64_t now_ms)
{
	if (size->databases == 0)
		return NULL;
	return json_pack("{s:I,s:i,s:I}", "bytes", (json_int_t)size->bytes, "databases",
		size->databases, "age_ms", (json_int_t)(now_ms - size->read_ms));
}

json_t *load_describe(const struct explain *ex)
{
	const struct server *srv = ex->server;
	const struct vitals *v = &ex->vitals;
	int64_t now_ms = clock_boot_ms();
	/* The samples of a postmaster stay until the next one has been sampled. */
	bool current = srv->probe.facts.valid && v->generation == srv->host.pg.generation &&
		       v->checkpointer_generation == v->generation;
	return json_pack("{s:o?,s:o?,s:o?}", "connections",
		current ? connections_of(v, now_ms) : NULL, "commits",
		current ? commits_of(&v->commits, now_ms) : NULL, "data",
		data_of(&srv->database_check->size, now_ms));
}

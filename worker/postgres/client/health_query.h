/* The status query of health checks: one prepared statement on a connection of its own, so that a
 * check costs PostgreSQL no planning and the worker none of its other facts. Worker process. */
#pragma once
#include "common/core/buf.h"
#include "worker/postgres/client/connection.h"

/* What a status document says of PostgreSQL. 0 = null. */
struct pg_status {
	bool in_recovery, replay_paused, receiver_streaming, has_restore_command;
	int32_t server_version;
	int64_t timeline, start_time_us, replay_time_us;
	uint64_t flush_lsn; /* primary */
	uint64_t replay_lsn, receive_lsn, written_lsn, latest_end_lsn;
	const char *replication_json; /* borrowed; NULL = no WAL sender */
};

struct status_query;
/* s is borrowed, and NULL unless f is PGC_OK. */
typedef void (*status_fn)(
	struct status_query *q, enum pgc_failure f, const struct pg_status *s, void *arg);

/* Owned by the worker's process struct. */
struct status_query {
	struct pgc conn;
	int32_t major; /* of the question under way */
	int64_t deadline_ms;
	bool preparing;
	bool list; /* of WAL senders: the last answer had some */
	status_fn fn;
	void *arg;
};

void status_init(struct status_query *q, struct loop *loop, status_fn fn, void *arg);
/* Ask now; fn is called once, never from within. False: a question is under way, or no memory. */
MUST_USE bool status_ask(struct status_query *q, int32_t major, int64_t deadline_ms);
/* One row of it; *out borrows from res. False: not the expected shape. */
MUST_USE bool status_read(const PGresult *res, struct pg_status *out);

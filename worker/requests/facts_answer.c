/* The facts of PostgreSQL that api asks for (api_contract.h, PG_FACTS): by the status query, a
 * statement made for it; what that cannot tell comes from the fact query. Both are sent after the
 * question came. Worker process. */
#include <stdio.h>
#include <string.h>

#include "common/core/buf.h"
#include "common/core/clock.h"
#include "common/core/iso8601.h"
#include "common/ext/json.h"
#include "worker/requests/parts.h"
#include "worker/server/observe.h"

#define FACTS_MS 3000

static void time_text(int64_t us, char *out, size_t len)
{
	clock_iso8601(us, out, len);
	char *t = strchr(out, 'T');
	if (t != NULL)
		*t = ' ';
}

/* What holds from one probe to the next, unlike a position: an answer that must not wait for
 * PostgreSQL has it from the page. */
void requests_lasting_facts(const struct requests *rq, json_t *out)
{
	const struct pg_sql *f = &rq->server->probe.facts;
	char start[40];
	if (!f->valid || f->start_time_us == 0)
		return;
	time_text(f->start_time_us, start, sizeof(start));
	json_object_set_new(out, "postmaster_start_time", json_string(start));
	json_object_set_new(out, "server_version", json_integer(f->server_version));
	if (observe_timeline(rq->server) != 0)
		json_object_set_new(out, "timeline", json_integer((json_int_t)f->timeline));
}

static void add_value(struct buf *out, json_t *take)
{
	AUTO_FREE char *text = take != NULL ? json_python(take) : NULL;
	json_decref(take);
	if (text != NULL)
		buf_adds(out, text);
	else
		out->failed = true;
}

static void add_xlog(struct buf *out, const struct pg_status *s)
{
	char text[40];
	if (!s->in_recovery) {
		buf_addf(out, "{\"location\": %lld}", (long long)s->flush_lsn);
		return;
	}
	uint64_t received = s->written_lsn != 0	  ? s->written_lsn
			    : s->receive_lsn != 0 ? s->receive_lsn
						  : s->replay_lsn;
	buf_addf(out,
		"{\"received_location\": %lld, \"replayed_location\": %lld, "
		"\"replayed_timestamp\": ",
		(long long)received, (long long)s->replay_lsn);
	if (s->replay_time_us != 0) {
		time_text(s->replay_time_us, text, sizeof(text));
		buf_addf(out, "\"%s\"", text);
	} else {
		buf_adds(out, "null");
	}
	buf_addf(out, ", \"paused\": %s}", s->replay_paused ? "true" : "false");
}

static void add_replication(struct buf *out, const struct requests *rq, const struct pg_status *s)
{
	char note[HA_NOTE_LEN];
	ha_replication_note(rq->g->mem, note);
	if (s->in_recovery && note[0] != '\0') {
		buf_adds(out, ", \"replication_state\": ");
		add_value(out, json_string(note));
	} else if (s->in_recovery && s->receiver_streaming) {
		buf_adds(out, ", \"replication_state\": \"streaming\"");
	} else if (s->in_recovery && s->has_restore_command) {
		buf_adds(out, ", \"replication_state\": \"in archive recovery\"");
	}
	if (s->latest_end_lsn != 0)
		buf_addf(out, ", \"latest_end_lsn\": %lld", (long long)s->latest_end_lsn);
	if (s->replication_json != NULL) {
		json_t *r = json_read_repaired(s->replication_json);
		if (json_array_size(r) > 0) {
			buf_adds(out, ", \"replication\": ");
			add_value(out, json_incref(r));
		}
		json_decref(r);
	}
}

/* Written by hand: a health check waits for it, and a tree of JSON costs as much as asking. */
static void answer(struct requests *rq, uint64_t id, const struct pg_status *s)
{
	AUTO(buf) out = BUF_INIT(LIMIT_API_ANSWER);
	char start[40],
		timeline[24] = "null"; /* not known, without a receiver that said it: never 0 */
	time_text(s->start_time_us, start, sizeof(start));
	if (s->timeline != 0)
		snprintf(timeline, sizeof(timeline), "%lld", (long long)s->timeline);
	buf_addf(&out,
		"{\"in_recovery\": %s, \"postmaster_start_time\": \"%s\", \"server_version\": %d, "
		"\"xlog\": ",
		s->in_recovery ? "true" : "false", start, s->server_version);
	add_xlog(&out, s);
	buf_addf(&out, ", \"timeline\": %s", timeline);
	add_replication(&out, rq, s);
	buf_adds(&out, "}");
	requests_answer(rq, id, out.failed ? 503 : 200, API_JSON, out.failed ? "" : buf_str(&out));
}

/* ---- the fact query ---- */

static void ask_probe(struct requests *rq, uint64_t id)
{
	struct waiter *x = requests_wait(rq, id, API_PG_FACTS);
	if (x == NULL)
		return;
	requests_limit(x, FACTS_MS);
	requests_arm(rq);
	probe_ask(&rq->server->probe);
}

/* PostgreSQL may have started on another port or with another version since the last session. */
static bool ask_status(struct requests *rq)
{
	int32_t major = rq->server->probe.major;
	if (rq->status.conn.state == PGC_CLOSED || rq->status.major != major)
		requests_settings(rq);
	return status_ask(&rq->status, major, clock_boot_ms() + FACTS_MS);
}

void requests_facts(struct requests *rq)
{
	const struct pg_sql *f = &rq->server->probe.facts;
	const struct pg_status s = { .in_recovery = f->in_recovery,
		.replay_paused = f->replay_paused,
		.receiver_streaming = f->receiver_streaming,
		.has_restore_command = f->has_restore_command,
		.server_version = f->server_version,
		.timeline = observe_timeline(rq->server),
		.start_time_us = f->start_time_us,
		.replay_time_us = f->replay_time_us,
		.flush_lsn = f->flush_lsn,
		.replay_lsn = f->replay_lsn,
		.receive_lsn = f->receive_lsn,
		.written_lsn = f->written_lsn,
		.latest_end_lsn = f->latest_end_lsn,
		.replication_json = f->replication_json };
	for (unsigned i = 0; i < WAITERS_MAX; i++) {
		struct waiter *x = &rq->waiters[i];
		if (x->id == 0 || x->kind != API_PG_FACTS)
			continue;
		/* The statement must have been sent after the request came. An LSN that is too low
		 * would be a vote for a member that lacks commits (S5). */
		if (f->valid && (f->asked_at_ms < x->since_ms || f->wal_end_unknown))
			continue;
		uint64_t id = requests_release(x);
		if (f->valid)
			answer(rq, id, &s);
		else
			requests_answer(rq, id, 503, API_TEXT, "");
	}
	/* The status query has its connection before the first check needs it: a login takes longer
	 * than a role question waits. */
	if (f->valid && rq->status.conn.state == PGC_CLOSED && ask_status(rq))
		rq->status_id = 0;
}

/* ---- the status query ---- */

/* The timeline of a standby that does not stream takes more than one statement
 * (worker/postgres/client/state_query.c), and other members elect by it. */
static bool told_by_status(bool in_recovery, bool streaming)
{
	return !in_recovery || streaming;
}

void requests_on_status(
	struct status_query *q, enum pgc_failure f, const struct pg_status *s, void *arg)
{
	struct requests *rq = arg;
	uint64_t id = rq->status_id;
	(void)q;
	rq->status_id = 0;
	if (id == 0)
		return; /* nobody asked */
	if (f == PGC_OK && told_by_status(s->in_recovery, s->receiver_streaming)) {
		struct pg_status known = *s;
		/* A receiver that has heard nothing yet does not know its timeline. */
		if (s->in_recovery && (s->latest_end_lsn == 0 || s->timeline == 0))
			known.timeline = observe_timeline(rq->server);
		answer(rq, id, &known);
	} else if (f == PGC_TIMEOUT || rq->server->probe.generation == 0)
		requests_answer(rq, id, 503, API_TEXT, "");
	else
		ask_probe(rq, id); /* its connection may be the last one that PostgreSQL has */
}

void requests_ask_facts(struct requests *rq, uint64_t id)
{
	const struct pg_sql *f = &rq->server->probe.facts;
	if (rq->server->probe.generation == 0 || rq->server->probe.conn.params.count == 0) {
		requests_answer(rq, id, 503, API_TEXT, "");
		return;
	}
	bool status = f->valid && told_by_status(f->in_recovery, f->receiver_streaming);
	if (status && ask_status(rq))
		rq->status_id = id;
	else
		ask_probe(rq, id);
}

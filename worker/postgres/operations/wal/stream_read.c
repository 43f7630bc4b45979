/* See stream_read.h. Worker process. */
#include "worker/postgres/operations/wal/stream_read.h"

#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/core/str.h"

#define SQL_MS	       5000
#define SEGMENT_MAX_MB 1024

void stream_read(struct co *co, struct pgc *repl, int64_t timeline, uint64_t lsn)
{
	char sql[96], from[20];
	str_from_lsn(lsn, from);
	snprintf(sql, sizeof(sql), "START_REPLICATION %s TIMELINE %" PRId64, from, timeline);
	co_sql(co, repl, sql, NULL, 0, SQL_MS);
}

/* At the end of a timeline, the server sends two columns about the next one instead. */
const char *stream_read_hex_peek(const struct co *co)
{
	return co->ok && PQntuples(co->res) == 1 && PQnfields(co->res) == 1
		       ? PQgetvalue(co->res, 0, 0)
		       : NULL;
}

bool stream_read_was_removed(const struct co *co)
{
	return !co->ok && !co->cancelled && str_eq(co->sqlstate, "58P01");
}

/* The value is like "16MB" or "1GB". 0: it is something else. */
static uint64_t shown_segment_bytes(const struct co *co)
{
	char *unit = NULL;
	if (!co->ok || PQntuples(co->res) != 1)
		return 0;
	uint64_t count = strtoull(PQgetvalue(co->res, 0, 0), &unit, 10);
	if (count > SEGMENT_MAX_MB)
		return 0;
	return str_eq(unit, "MB") ? count << 20 : str_eq(unit, "GB") ? count << 30 : 0;
}

/* The segment in which a timeline begins belongs to that timeline. */
static void ask_for_segment(struct seq_oldest_segment *s)
{
	uint64_t start = s->asked * s->segment_bytes;
	stream_read(&s->search, s->repl,
		identify_timeline_at(&s->identify, start + s->segment_bytes - 1), start);
}

/* A binary search. It begins at its lower end, because the server usually has that segment. */
static void search_step(struct co *co)
{
	struct seq_oldest_segment *s =
		(struct seq_oldest_segment *)((char *)co -
					      offsetof(struct seq_oldest_segment, search));
	CO_BEGIN(co);
	s->low = s->asked = s->after_lsn / s->segment_bytes;
	s->high = (s->identify.lsn - 1) / s->segment_bytes;
	if (s->low >= s->high)
		CO_RETURN(co, true, "no segment begins after that LSN");
	for (; s->low <= s->high; s->asked = s->low + (s->high - s->low) / 2) {
		ask_for_segment(s);
		CO_WAIT(co);
		if (stream_read_was_removed(co)) {
			s->low = s->asked + 1;
			continue;
		}
		if (co->cancelled || stream_read_hex_peek(co) == NULL)
			CO_RETURN(co, false, "START_REPLICATION: %s", co->ok ? "no WAL" : co->note);
		if (s->asked * s->segment_bytes <= s->after_lsn)
			CO_RETURN(co, true, "the server has the segment of that LSN");
		str_copy_or_empty(s->head, sizeof(s->head), stream_read_hex_peek(co));
		s->high = s->asked - 1;
	}
	CO_RETURN(co, s->head[0] != '\0', "its latest WAL segment is missing");
	CO_END(co);
}

void seq_oldest_segment_step(struct co *co)
{
	struct seq_oldest_segment *s = (struct seq_oldest_segment *)co;
	CO_BEGIN(co);
	s->head[0] = '\0';
	s->identify = (struct seq_identify){ .p = s->p, .conn = s->repl, .member = s->member };
	co_call(co, &s->identify.co, seq_identify_step);
	CO_WAIT(co);
	if (co->ok && s->segment_bytes == 0) {
		co_sql(co, s->repl, "SHOW wal_segment_size", NULL, 0, SQL_MS);
		CO_WAIT(co);
		s->segment_bytes = shown_segment_bytes(co);
		if (co->ok && s->segment_bytes == 0)
			co_say(co, "unexpected value of wal_segment_size");
	}
	if (co->ok && s->segment_bytes != 0) {
		co_call(co, &s->search, search_step);
		CO_WAIT(co);
	}
	buf_done(&s->identify.history);
	CO_RETURN(co, co->ok && s->segment_bytes != 0, "%s", co->note);
	CO_END(co);
}

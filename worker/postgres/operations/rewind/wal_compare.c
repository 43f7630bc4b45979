/* Are our last records the leader's? See wal_compare.h. */
#include "worker/postgres/operations/rewind/wal_compare.h"

#include <errno.h>
#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "common/core/log.h"
#include "common/core/str.h"
#include "worker/postgres/operations/rewind/branch.h"
#include "worker/postgres/operations/wal/stream_read.h"

#define LOOK_MS	   5000
#define PAGE_BYTES 8192
_Static_assert(SAMEWAL_BYTES <= PGC_WAL_BYTES, "the stream must deliver a whole window");

bool samewal_window(uint32_t timeline, uint32_t segment, uint64_t from, uint64_t to, bool last,
	struct wal_window *out)
{
	if (segment < 1024 * 1024 || from >= to)
		return false;
	uint64_t number = (last ? to - 1 : from) / segment;
	uint64_t first = number * segment, after = first + segment;
	uint64_t per_file = 0x100000000ull / segment;
	from = from > first ? from : first;
	to = to < after ? to : after;
	if (last && to - from > SAMEWAL_BYTES)
		from = to - SAMEWAL_BYTES;
	else if (to - from > SAMEWAL_BYTES)
		to = from + SAMEWAL_BYTES;
	out->lsn = from;
	out->offset = (int64_t)(from - first);
	out->length = (int64_t)(to - from);
	snprintf(out->path, sizeof(out->path), "pg_wal/%08X%08X%08X", timeline,
		(unsigned)(number / per_file), (unsigned)(number % per_file));
	return true;
}

/* What we have there, as PostgreSQL's encode() writes it. False: nothing that could differ. After a
 * switch of segments the rest of the old one is empty. */
static bool take_ours(struct seq_same_wal *s)
{
	const struct buf *b = &s->co.data;
	bool any = false;
	if (!s->co.ok || b->len > SAMEWAL_BYTES)
		return false;
	for (size_t i = 0; i < b->len; i++) {
		snprintf(s->ours + 2 * i, 3, "%02x", (unsigned char)b->data[i]);
		any |= b->data[i] != 0;
	}
	return any;
}

/* The stream may deliver more than was read here. */
static void compare(struct seq_same_wal *s, const char *theirs)
{
	size_t len = strlen(s->ours);
	if (strlen(theirs) >= len)
		s->result = strncmp(theirs, s->ours, len) == 0 ? SAMEWAL_SAME : SAMEWAL_OTHER;
}

static void read_leaders_file(struct seq_same_wal *s)
{
	const char *args[] = { s->path, s->offset, s->length };
	co_sql(&s->ask, &s->p->remote,
		"SELECT pg_catalog.encode(pg_catalog.pg_read_binary_file($1, $2::bigint, "
		"$3::bigint, true), 'hex')",
		args, 3, LOOK_MS);
}

/* Compares s->ours with the leader's bytes. The result stays if the leader has removed them. */
static void ask_leader_step(struct co *co)
{
	struct seq_same_wal *s =
		(struct seq_same_wal *)((char *)co - offsetof(struct seq_same_wal, ask));
	CO_BEGIN(co);
	if (!s->repl_only) {
		read_leaders_file(s);
		CO_WAIT(co);
		if (co->ok && PQntuples(co->res) == 1 && !PQgetisnull(co->res, 0, 0))
			compare(s, PQgetvalue(co->res, 0, 0));
		/* Class 42 is a missing privilege or function, which would be missing at every
		 * attempt. */
		if (co->ok || co->cancelled || !str_starts(co->sqlstate, "42"))
			CO_RETURN(co, co->ok, "%s", co->note);
		log_debug(
			"could not read the leader's WAL with the role of pg_rewind: %s", co->note);
	}
	if (s->repl == NULL)
		CO_RETURN(co, true, "not compared");
	stream_read(co, s->repl, s->asked_timeline, s->asked_lsn);
	CO_WAIT(co);
	if (stream_read_hex_peek(co) != NULL)
		compare(s, stream_read_hex_peek(co));
	CO_RETURN(co, co->ok || stream_read_was_removed(co), "%s", co->note);
	CO_END(co);
}

static bool local_read_failed(const struct co *co)
{
	return !co->ok && co->sys_errno != ENOENT;
}

/* Requests the local bytes of this look from that timeline's file. False: there are none. */
static bool read_ours(struct seq_same_wal *s, uint32_t timeline)
{
	struct wal_window w;
	if ((s->look == 0 && s->begin == 0) ||
		!samewal_window(timeline, s->segment, s->begin, s->end, s->look == 1, &w))
		return false;
	s->asked_timeline = timeline;
	s->asked_lsn = w.lsn;
	memcpy(s->path, w.path, sizeof(s->path));
	snprintf(s->offset, sizeof(s->offset), "%" PRId64, w.offset);
	snprintf(s->length, sizeof(s->length), "%" PRId64, w.length);
	co_read(&s->co, s->path, w.offset, w.length, LOOK_MS);
	return true;
}

/* The segment in which a timeline ends is also stored under the next timeline's ID. A server that
 * replayed it from there may have anything in the file with the old ID, and a promotion renames
 * that file to .partial. */
static uint32_t owner_of_segment(const struct seq_same_wal *s)
{
	uint64_t lsn = s->look == 1 ? s->end - 1 : s->begin;
	uint64_t last_byte = (lsn / s->segment + 1) * s->segment - 1;
	return (uint32_t)branch_timeline_at(s->history, s->latest_timeline, last_byte);
}

static uint64_t middle_page(const struct seq_same_wal *s)
{
	return (s->written + s->empty) / 2 / PAGE_BYTES * PAGE_BYTES;
}

/* WAL from the archive usually ends with a switch of segments, and the rest of that segment is
 * empty on every server. This moves the end back to the last byte that was written. */
static void skip_empty_end_step(struct co *co)
{
	struct seq_same_wal *s =
		(struct seq_same_wal *)((char *)co - offsetof(struct seq_same_wal, search));
	struct wal_window w;
	CO_BEGIN(co);
	s->empty = s->end;
	s->written = s->end - s->segment - PAGE_BYTES;
	while (s->empty - s->written > PAGE_BYTES &&
		samewal_window(s->timeline, s->segment, middle_page(s), s->empty, false, &w)) {
		co_read(co, w.path, w.offset, PAGE_BYTES, LOOK_MS);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, !local_read_failed(co), "%s", co->note);
		size_t used = co->data.len;
		while (used > 0 && co->data.data[used - 1] == 0)
			used--;
		if (used == 0) {
			s->empty = middle_page(s);
		} else {
			s->written = middle_page(s);
			s->end = s->written + used;
		}
	}
	CO_RETURN(co, true, "done");
	CO_END(co);
}

void seq_same_wal_step(struct co *co)
{
	struct seq_same_wal *s = (struct seq_same_wal *)co;
	CO_BEGIN(co);
	s->result = SAMEWAL_UNKNOWN;
	if (s->in_recovery && s->segment != 0 && s->end > s->segment && s->end % s->segment == 0) {
		co_call(co, &s->search, skip_empty_end_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "pg_wal: %s", co->note);
	}
	for (s->look = 0; s->look < 2 && s->result != SAMEWAL_OTHER; s->look++) {
		s->result = SAMEWAL_UNKNOWN; /* the end decides */
		if (!read_ours(s, s->timeline))
			continue;
		CO_WAIT(co);
		if (local_read_failed(co))
			CO_RETURN(co, false, "%s: %s", s->path, co->note);
		if (!take_ours(s))
			continue;
		co_call(co, &s->ask, ask_leader_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
		if (s->result == SAMEWAL_SAME || owner_of_segment(s) <= s->timeline ||
			!read_ours(s, owner_of_segment(s)))
			continue;
		CO_WAIT(co);
		if (local_read_failed(co))
			CO_RETURN(co, false, "%s: %s", s->path, co->note);
		if (co->ok && s->in_recovery && !s->wrote_end) {
			s->result = SAMEWAL_UNKNOWN;
			continue;
		}
		co_call(co, &s->ask, ask_leader_step);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	CO_END(co);
}

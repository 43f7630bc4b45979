/* See written_end.h. Worker process. */
#include "worker/postgres/operations/wal/written_end.h"

#include <string.h>

#include "common/core/clock.h"

#define FILES_MS 30000
/* The scan delays the recovery. After this time it skips to the last segment, where a power cut
 * loses WAL, and so misses damage in between. */
#define SCAN_MS 2000

static bool take_answer(const struct co *co, void *out, size_t size)
{
	if (!co->ok || co->data.len != size)
		return false;
	memcpy(out, co->data.data, size);
	return true;
}

/* No record before the redo LSN can precede one after it, which rules out recycled pages. */
static struct files_wal_scan scan_from(const struct pg_control *c, uint64_t lsn)
{
	return (struct files_wal_scan){ .end = lsn,
		.last_start = c->checkpoint_redo < lsn ? c->checkpoint_redo : 0,
		.timeline = c->checkpoint_tli,
		.end_timeline = c->checkpoint_tli,
		.segment_bytes = c->wal_segment_size };
}

static bool take_last_segment(struct seq_written_end *s)
{
	struct files_wal_last last;
	if (!take_answer(&s->co, &last, sizeof(last)) || last.end < s->scan.end)
		return false;
	s->scan.end = last.end;
	s->scan.end_timeline = last.timeline;
	return true;
}

void seq_written_end_step(struct co *co)
{
	struct seq_written_end *s = (struct seq_written_end *)co;
	const struct pg_control *c = s->control;
	CO_BEGIN(co);
	s->end = (struct wal_position){ 0 };
	s->until_ms = clock_boot_ms() + SCAN_MS;
	if (s->from.lsn == 0)
		s->from = (struct wal_position){ pg_control_timeline(c), c->checkpoint_redo };
	s->scan = scan_from(c, s->from.lsn);
	while (!s->scan.finished && clock_boot_ms() < s->until_ms) {
		co_files(co, FILES_WAL_SCAN, 0, 0, 0, &s->scan, sizeof(s->scan), FILES_MS);
		CO_WAIT(co);
		if (!take_answer(co, &s->scan, sizeof(s->scan)))
			CO_RETURN(co, false, "%s", co->note);
	}
	if (!s->scan.finished) {
		co_files(co, FILES_WAL_LAST, 0, 0, (uint64_t)s->from.timeline, NULL, 0, FILES_MS);
		CO_WAIT(co);
		if (!take_last_segment(s))
			CO_RETURN(co, false, "no last segment: %s", co->note);
	}
	if (s->scan.end_timeline != s->from.timeline)
		CO_RETURN(co, false, "no record on timeline %lld", (long long)s->from.timeline);
	s->scan.timeline = s->scan.end_timeline;
	co_files(co, FILES_WAL_WRITTEN, 0, 0, 0, &s->scan, sizeof(s->scan), FILES_MS);
	CO_WAIT(co);
	if (!take_answer(co, &s->written, sizeof(s->written)))
		CO_RETURN(co, false, "%s", co->note);
	/* Encrypted WAL looks damaged at once. The last checkpoint's records tell the two apart. */
	if (s->scan.end == s->from.lsn &&
		(s->received_lsn == 0 || s->written.lsn < s->received_lsn)) {
		s->scan = scan_from(c, c->checkpoint_redo);
		co_files(co, FILES_WAL_SCAN, 0, 0, 0, &s->scan, sizeof(s->scan), FILES_MS);
		CO_WAIT(co);
		if (!take_answer(co, &s->scan, sizeof(s->scan)) ||
			s->scan.end == c->checkpoint_redo)
			CO_RETURN(co, false, "no record of the last checkpoint is readable");
	}
	s->end = (struct wal_position){ s->from.timeline, s->written.lsn };
	CO_END(co);
}

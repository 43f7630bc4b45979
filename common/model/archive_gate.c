/* See archive_gate.h. */
#include "common/model/archive_gate.h"

#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/model/history.h"

#define TIMELINE_DIGITS 8
#define SEGMENT_DIGITS	24

struct wal_file wal_file_parse(const char *name, uint32_t segment_size)
{
	struct wal_file f = { .name = name };
	size_t digits = strspn(name, "0123456789ABCDEF");
	unsigned timeline = 0, high = 0, low = 0;
	if (digits == TIMELINE_DIGITS && str_eq(name + digits, ".history") &&
		sscanf(name, "%8X", &timeline) == 1)
		f.kind = WAL_FILE_HISTORY;
	else if (digits == SEGMENT_DIGITS && sscanf(name, "%8X%8X%8X", &timeline, &high, &low) == 3)
		f.kind = name[digits] == '\0' ? WAL_FILE_SEGMENT : WAL_FILE_NOTE;
	f.timeline = timeline;
	if (f.kind == WAL_FILE_SEGMENT && segment_size != 0)
		f.end = ((uint64_t)high << 32) + ((uint64_t)low + 1) * segment_size;
	return f;
}

static struct history_reader reader_of(const char *text)
{
	return (struct history_reader){ .text = text, .len = strlen(text) };
}

/* A restore can begin a timeline before the point at which its parent began, so in a history file a
 * later row can shorten an earlier timeline. In /history such a row stands for a skipped ID. */
enum history_place leader_history_place(
	const struct leader_history *h, int64_t timeline, uint64_t end)
{
	struct history_reader reader = reader_of(h->rows);
	int64_t first = 0, last = 0;
	uint64_t begins = 0, ends = 0;
	bool found = false;
	if (h->timeline == 0 || timeline > h->timeline)
		return timeline <= h->reserved || h->timeline == 0 ? HISTORY_UNKNOWN
								   : HISTORY_OUTSIDE;
	if (timeline == h->timeline)
		return HISTORY_INSIDE;
	for (struct history_row row; history_next_row(&reader, &row); last = row.timeline) {
		first = first != 0 ? first : row.timeline;
		if (row.timeline < timeline && row.lsn > begins)
			begins = row.lsn;
		if (row.timeline == timeline || (found && h->exact && row.lsn < ends))
			ends = row.lsn;
		found |= row.timeline == timeline;
	}
	if (found)
		return end <= ends && (h->exact || ends > begins) ? HISTORY_INSIDE
								  : HISTORY_OUTSIDE;
	if (timeline < first)
		return HISTORY_INSIDE;
	return h->exact || timeline < last ? HISTORY_OUTSIDE : HISTORY_UNKNOWN;
}

bool leader_history_agrees(const struct leader_history *h, int64_t timeline, const char *text)
{
	struct history_reader known = reader_of(h->rows), file = reader_of(text);
	struct history_row row, own;
	uint64_t reached = 0;
	bool more = history_next_row(&file, &own);
	if (!more)
		return timeline == 1;
	while (history_next_row(&known, &row) && row.timeline < timeline) {
		for (; more && own.timeline < row.timeline; more = history_next_row(&file, &own))
			reached = own.lsn > reached ? own.lsn : reached;
		bool listed = more && own.timeline == row.timeline;
		if (listed ? own.lsn != row.lsn : h->exact || row.lsn > reached)
			return false;
	}
	return true;
}

/* The primary's pg_wal is the history, apart from what it received past the end of a timeline. */
static enum push_verdict judge_leader(const struct leader_history *h, const struct wal_file *f)
{
	if (f->timeline > h->timeline)
		return PUSH_UNDECIDED;
	bool outside = f->kind == WAL_FILE_SEGMENT &&
		       leader_history_place(h, f->timeline, f->end) == HISTORY_OUTSIDE;
	return outside ? PUSH_DROP : PUSH_QUEUE;
}

/* A member that does not lead never drops a file: pg_rewind may need it, and the member may yet
 * become the leader. */
enum push_verdict archive_judge_push(
	const struct leader_history *h, const struct wal_file *f, int64_t wrote, bool agrees)
{
	if (h->role == ARCHIVE_LEADS)
		return judge_leader(h, f);
	enum push_verdict no = h->role == ARCHIVE_HOLDS_KEY ? PUSH_UNDECIDED : PUSH_REFUSE;
	if (wrote == 0 || f->timeline > wrote)
		return no;
	/* No successor is known, as while the DCS is unreachable. /history may be behind. */
	if (wrote >= h->timeline && h->role != ARCHIVE_ANOTHER_LEADS)
		return agrees || wrote > h->timeline || f->timeline < wrote ? PUSH_QUEUE : no;
	/* The successor has not published yet where this timeline ends. */
	if (f->timeline >= h->timeline)
		return PUSH_UNDECIDED;
	enum history_place place = leader_history_place(h, f->timeline, f->end);
	if (place == HISTORY_UNKNOWN)
		return PUSH_UNDECIDED;
	return place == HISTORY_INSIDE && agrees ? PUSH_ALONE : no;
}

bool archive_is_false(const char *false_from, const char *name)
{
	return strncmp(name, false_from, TIMELINE_DIGITS) == 0 && strcmp(name, false_from) >= 0;
}

/* The segment in which a timeline ends is outside: a former primary's copy would lead the standby
 * past the switch point, and the next timeline begins with a copy of the part that counts. */
bool archive_may_fetch_segment(const struct leader_history *h, const struct wal_file *f)
{
	if (archive_is_false(h->false_from, f->name) ||
		(h->unwritten_from != NULL && archive_is_false(h->unwritten_from, f->name)))
		return false;
	return leader_history_place(h, f->timeline, f->end) == HISTORY_INSIDE;
}

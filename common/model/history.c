/* Timeline history. See history.h. */
#include "common/model/history.h"

#include <ctype.h>
#include <string.h>

#include "common/core/str.h"
#include "common/core/utf8.h"

#define FIELD_MAX 24 /* a timeline ID or an LSN as text */

static void trim(const char **p, size_t *n)
{
	while (*n > 0 && isspace((unsigned char)(*p)[0])) {
		(*p)++;
		(*n)--;
	}
	while (*n > 0 && isspace((unsigned char)(*p)[*n - 1]))
		(*n)--;
}

/* A reason longer than its field keeps its beginning: it is words for a human, and cut between
 * characters. */
static void copy_reason(struct history_row *row, const char *p, size_t n)
{
	n = utf8_fit(p, n, sizeof(row->reason) - 1);
	if (!str_copy_n(row->reason, sizeof(row->reason), p, n))
		row->reason[0] = '\0';
	utf8_repair(row->reason, '?'); /* it can hold the name of a restore point */
}

/* Copies the field at *p, which ends at white space, and moves *p to the end of the field. */
static bool take_field(const char **p, const char *end, char out[static FIELD_MAX])
{
	while (*p < end && isspace((unsigned char)**p))
		(*p)++;
	const char *start = *p;
	while (*p < end && !isspace((unsigned char)**p))
		(*p)++;
	return str_copy_n(out, FIELD_MAX, start, (size_t)(*p - start));
}

static bool parse_line(const char *p, size_t n, struct history_row *row, bool *out_three_fields)
{
	trim(&p, &n);
	const char *line = p, *end = p + n;
	char id[FIELD_MAX], lsn[FIELD_MAX];
	memset(row, 0, sizeof(*row));
	if (!take_field(&p, end, id) || !str_to_i64(id, &row->timeline) || row->timeline <= 0 ||
		row->timeline > UINT32_MAX || !take_field(&p, end, lsn) ||
		!str_to_lsn(lsn, &row->lsn))
		return false;
	const char *tab = line + strlen(id), *reason = p < end ? p + 1 : end;
	*out_three_fields = *tab == '\t' && tab + 1 + strlen(lsn) == p && p < end && *p == '\t' &&
			    memchr(reason, '\t', (size_t)(end - reason)) == NULL;
	copy_reason(row, reason, (size_t)(end - reason));
	return true;
}

bool history_next_row(struct history_reader *r, struct history_row *out)
{
	while (r->at < r->len) {
		const char *line = r->text + r->at;
		const char *newline = memchr(line, '\n', r->len - r->at);
		size_t n = newline != NULL ? (size_t)(newline - line) : r->len - r->at;
		r->at += n + 1;
		if (parse_line(line, n, out, &r->three_fields))
			return true;
	}
	return false;
}

static void put_row(
	struct history_row *out, unsigned max, unsigned *count, const struct history_row *row)
{
	if (*count == max) {
		memmove(out, out + 1, (max - 1) * sizeof(*out));
		(*count)--;
	}
	out[(*count)++] = *row;
}

unsigned history_parse(const char *text, size_t len, struct history_row *rows, unsigned max)
{
	struct history_reader reader = { .text = text, .len = len };
	struct history_row row;
	unsigned count = 0;
	while (max > 0 && history_next_row(&reader, &row)) {
		if (reader.three_fields)
			put_row(rows, max, &count, &row);
	}
	return count;
}

uint64_t history_left_at(const struct history_row *rows, unsigned count, int64_t tli)
{
	for (unsigned i = 0; i < count; i++) {
		if (rows[i].timeline == tli)
			return rows[i].lsn;
		if (rows[i].timeline > tli)
			return rows[i > 0 ? i - 1 : 0].lsn;
	}
	return 0;
}

/* The next row of some length; NULL = there is none. */
static const struct history_row *next_real(
	const struct history_row *rows, unsigned count, unsigned *at, uint64_t from)
{
	while (*at < count) {
		const struct history_row *r = &rows[(*at)++];
		if (r->lsn > from)
			return r;
	}
	return NULL;
}

uint64_t history_fork(const struct history_row *a, unsigned a_count, const struct history_row *b,
	unsigned b_count)
{
	unsigned i = 0, k = 0;
	uint64_t common = 0;
	if (a_count == 0 || b_count == 0)
		return 0;
	/* One of them may have been cut. */
	while (i < a_count && a[i].timeline < b[0].timeline)
		i++;
	while (k < b_count && b[k].timeline < a[0].timeline)
		k++;
	for (;;) {
		const struct history_row *x = next_real(a, a_count, &i, common);
		const struct history_row *y = next_real(b, b_count, &k, common);
		if (x == NULL && y == NULL)
			return 0;
		if (x == NULL || y == NULL || x->timeline != y->timeline)
			return common;
		if (x->lsn != y->lsn)
			return x->lsn < y->lsn ? x->lsn : y->lsn;
		common = x->lsn;
	}
}

uint64_t history_parting(const struct history_row *a, unsigned a_count, int64_t a_tli,
	const struct history_row *b, unsigned b_count, int64_t b_tli)
{
	unsigned i = 0, k = 0;
	uint64_t common = 0;
	for (;;) {
		const struct history_row *x = next_real(a, a_count, &i, common);
		const struct history_row *y = next_real(b, b_count, &k, common);
		int64_t on = x != NULL && x->timeline < a_tli ? x->timeline : a_tli;
		int64_t other = y != NULL && y->timeline < b_tli ? y->timeline : b_tli;
		if (on != other)
			return common;
		uint64_t end = on < a_tli ? x->lsn : UINT64_MAX;
		uint64_t other_end = other < b_tli ? y->lsn : UINT64_MAX;
		if (end != other_end || end == UINT64_MAX)
			return end < other_end ? end : other_end;
		common = end;
	}
}

static const struct history_row *row_of(const struct history_row *rows, unsigned count, int64_t tli)
{
	for (unsigned i = 0; i < count; i++) {
		if (rows[i].timeline == tli)
			return &rows[i];
	}
	return NULL;
}

unsigned history_fill(const struct history_row *rows, unsigned count, int64_t tli,
	const struct history_row *known, unsigned known_count, struct history_row *out,
	unsigned max)
{
	unsigned n = 0;
	for (unsigned i = 0; i < count && max > 0; i++) {
		int64_t next = i + 1 < count ? rows[i + 1].timeline : tli;
		uint64_t end = rows[i].lsn;
		uint64_t left = history_left_at(known, known_count, rows[i].timeline);
		put_row(out, max, &n, &rows[i]);
		int64_t first = next - rows[i].timeline > max ? next - max : rows[i].timeline + 1;
		for (int64_t k = first; k < next; k++) {
			const struct history_row *old = row_of(known, known_count, k);
			struct history_row row = { .timeline = k };
			if (old != NULL)
				row = *old;
			/* What it ended at when others led does not count: nobody leads on from
			 * there. */
			if (old == NULL || old->lsn > end)
				row.lsn = left != 0 && left < end ? left : end;
			put_row(out, max, &n, &row);
		}
	}
	return n;
}

/* PostgreSQL copies the note to every later history file, and appends the rows after it. */
int64_t history_last_restore(const char *history, int64_t latest)
{
	const char *note = NULL;
	struct history_row row;
	for (const char *at = history; (at = strstr(at, RESTORE_NOTE_START)) != NULL; at++)
		note = at;
	if (note == NULL)
		return 0;
	struct history_reader reader = { .text = note, .len = strlen(note) };
	return history_next_row(&reader, &row) ? row.timeline : latest;
}

/* Timeline history: the text of <tli>.history files and of TIMELINE_HISTORY answers. Pure. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/model/cluster.h"

/* Begins a comment in the history file of a timeline that pgregentctl restore has begun. */
#define RESTORE_NOTE_START "# pgregent restore "

/* Set text and len, and leave the rest zero. text need not end in a zero. */
struct history_reader {
	const char *text;
	size_t len, at;
	bool three_fields; /* the last row had exactly three fields, with one tab between them */
};
/* Reads the next line that PostgreSQL takes as a row: a timeline ID, an LSN and an optional reason,
 * separated by white space. Other lines are skipped. False at the end of the text. */
bool history_next_row(struct history_reader *r, struct history_row *out);

/* Lines "parent timeline <tab> LSN <tab> reason" to rows, ascending as in the file; time and
 * new_leader stay empty. Lines without three fields are passed over (comments, the end of a torn
 * file). Of more than max rows the newest are kept. Returns the number of rows. text need not end
 * in a zero. */
unsigned history_parse(const char *text, size_t len, struct history_row *rows, unsigned max);

/* The timeline that the last pgregentctl restore began in the history of `latest`; 0 = none. */
int64_t history_last_restore(const char *history, int64_t latest);

/* A promotion passes over numbers that others took before. A history tells of them by rows of no
 * length: they end where the row before ended, or earlier. */

/* Where the records of timeline tli left this history: at its own row, or, when it was passed over
 * without one, where the row before ended. 0 = they did not. If the older rows were cut off,
 * returns the end of the first row: an earlier timeline has ended there at the latest. */
uint64_t history_left_at(const struct history_row *rows, unsigned count, int64_t tli);
/* Where two histories part, both of a timeline of the same number; 0 = nowhere, as far as both
 * reach back. */
uint64_t history_fork(const struct history_row *a, unsigned a_count, const struct history_row *b,
	unsigned b_count);
/* Up to where two timelines are one, each with the rows of its history from the first timeline on;
 * UINT64_MAX = they are the same, 0 = they have nothing in common. */
uint64_t history_parting(const struct history_row *a, unsigned a_count, int64_t a_tli,
	const struct history_row *b, unsigned b_count, int64_t b_tli);
/* The rows of timeline tli with those that were passed over, as far as `known` (the history of the
 * cluster until now) or the gaps tell of them; at most max, the newest. */
unsigned history_fill(const struct history_row *rows, unsigned count, int64_t tli,
	const struct history_row *known, unsigned known_count, struct history_row *out,
	unsigned max);

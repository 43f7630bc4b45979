/* The recent events of this member, and the beginnings and ends of its conditions. Recording uses
 * only memory and the log, so it cannot delay a lease renewal. Worker process. */
#pragma once
#include "common/core/log.h"
#include "common/status/catalogue.h"

struct worker_base;

/* The saved journal has to fit into one message to pgregent-files. */
#define JOURNAL_BYTES	 (48 * 1024)
#define JOURNAL_ROWS	 512
#define JOURNAL_WARNINGS 32 /* different log lines whose repetitions are left out */

enum journal_kind { JOURNAL_EVENT, JOURNAL_BEGAN, JOURNAL_ENDED };

struct journal {
	struct journal_row {
		enum entry_id id;
		char *json; /* owned */
	} rows[JOURNAL_ROWS];
	unsigned count;
	size_t bytes;
	int64_t last_us; /* times grow strictly, so that a time identifies a row */
	bool unsaved;
	bool writes_log; /* the line that is being logged comes from the journal itself */
	struct {
		uint64_t hash;
		int64_t at_ms;
	} warnings[JOURNAL_WARNINGS];
};

/* Logs and records: event(g, EVENT_MEMBER_LEFT, .member = name). */
#define event(g, id, ...) journal_event(g, id, &(struct fields){ __VA_ARGS__ })
void journal_event(struct worker_base *g, enum entry_id id, const struct fields *values);

/* The entry's fields with secrets masked; a new reference. */
json_t *journal_fields(const struct worker_base *g, enum entry_id id, const struct fields *values);
void journal_add(struct worker_base *g, enum entry_id id, enum journal_kind kind, json_t *fields);
/* Records a warning or error that the worker logs outside of the catalogue. */
void journal_take_log_line(const struct log_record *r, void *g);
/* Something else that is saved with the journal has changed. */
void journal_want_saved(struct worker_base *g);

/* The elements of a JSON array, oldest first. The journal counts as saved afterwards. */
void journal_write(struct worker_base *g, struct buf *out);
/* Puts the rows of an earlier worker before the present ones. Other values are skipped. */
void journal_restore(struct worker_base *g, const json_t *rows);
/* The rows with their messages; a new array. */
json_t *journal_describe(const struct worker_base *g);
void journal_done(struct journal *j);

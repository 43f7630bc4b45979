/* See journal.h. Worker process. */
#include "worker/base/journal.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/secrets.h"
#include "common/core/clock.h"
#include "common/core/hash.h"
#include "common/ext/json.h"
#include "common/status/advice.h"
#include "common/status/status.h"
#include "worker/base/base.h"

#define WARNING_AGAIN_MS 600000

static void remove_row(struct journal *j, unsigned index)
{
	j->bytes -= strlen(j->rows[index].json) + 1;
	free(j->rows[index].json);
	j->count--;
	memmove(&j->rows[index], &j->rows[index + 1], (j->count - index) * sizeof(j->rows[0]));
}

/* The entry that takes the most space loses its oldest row. So an operation that fails every few
 * seconds for a day does not push out the failover that came before. */
static void evict(struct journal *j)
{
	size_t used[ENTRY_COUNT] = { 0 };
	enum entry_id largest = j->rows[0].id;
	for (unsigned i = 0; i < j->count; i++) {
		used[j->rows[i].id] += strlen(j->rows[i].json);
		if (used[j->rows[i].id] > used[largest])
			largest = j->rows[i].id;
	}
	unsigned oldest = 0;
	while (j->rows[oldest].id != largest)
		oldest++;
	remove_row(j, oldest);
}

static void append_take(struct journal *j, enum entry_id id, char *json)
{
	size_t size = json != NULL ? strlen(json) + 1 : 0;
	if (size == 0 || size > JOURNAL_BYTES / 4) {
		free(json);
		return;
	}
	while (j->count == JOURNAL_ROWS || j->bytes + size > JOURNAL_BYTES)
		evict(j);
	j->rows[j->count++] = (struct journal_row){ id, json };
	j->bytes += size;
}

json_t *journal_fields(const struct worker_base *g, enum entry_id id, const struct fields *values)
{
	/* Only these two fields hold text that another program or the configuration supplied. They
	 * are masked before they are cut, because half a password would not be recognized. */
	AUTO(buf) reason = BUF_INIT(4 * ENTRY_TEXT_BYTES);
	AUTO(buf) setting = BUF_INIT(4 * ENTRY_TEXT_BYTES);
	struct fields masked = *values;
	if (values->reason != NULL)
		secrets_mask(g->tree, values->reason, &reason);
	if (values->setting != NULL)
		secrets_mask(g->tree, values->setting, &setting);
	masked.reason = buf_str(&reason);
	masked.setting = buf_str(&setting);
	return entry_fields(id, &masked);
}

static void write_log(
	struct worker_base *g, const struct entry *e, enum journal_kind kind, const json_t *fields)
{
	static const enum log_level levels[] = {
		[LEVEL_INFO] = LOG_INFO, [LEVEL_WARNING] = LOG_WARNING, [LEVEL_CRITICAL] = LOG_ERROR
	};
	AUTO(buf) message = BUF_INIT(ENTRY_TEXT_BYTES);
	AUTO(buf) hint = BUF_INIT(ENTRY_TEXT_BYTES);
	const char *key = e->is_condition ? "condition" : "event";
	entry_render(e->message, fields, g->welcome.name, g->welcome.scope, &message);
	entry_render(advice_hint(e), fields, g->welcome.name, g->welcome.scope, &hint);
	g->journal.writes_log = true;
	if (kind == JOURNAL_ENDED)
		log_info("resolved condition=%s", e->name);
	else if ((e->flags & RULE_LOGS) == 0)
		log_line(levels[e->level], "%s%s%s %s=%s", buf_str(&message),
			hint.len > 0 ? ". HINT: " : "", buf_str(&hint), key, e->name);
	else if (hint.len > 0)
		log_info("HINT: %s %s=%s", buf_str(&hint), key, e->name);
	g->journal.writes_log = false;
}

void journal_add(struct worker_base *g, enum entry_id id, enum journal_kind kind, json_t *fields)
{
	static const char *const kinds[] = {
		[JOURNAL_EVENT] = "event", [JOURNAL_BEGAN] = "began", [JOURNAL_ENDED] = "ended"
	};
	struct journal *j = &g->journal;
	int64_t now_us = clock_wall_us();
	j->last_us = now_us > j->last_us ? now_us : j->last_us + 1;
	write_log(g, entry_of(id), kind, fields);
	json_auto_t *row = json_pack("{s:o,s:s,s:s,s:O}", "time", status_time(j->last_us), "kind",
		kinds[kind], "name", entry_of(id)->name, "fields", fields);
	append_take(j, id, row != NULL ? json_compact(row) : NULL);
	j->unsaved = true;
}

void journal_event(struct worker_base *g, enum entry_id id, const struct fields *values)
{
	json_auto_t *fields = journal_fields(g, id, values);
	journal_add(g, id, JOURNAL_EVENT, fields);
}

/* Numbers are left out, because a countdown or a duration does not make a line a new one. */
static bool warning_is_new(struct journal *j, const char *text)
{
	uint64_t hash = HASH_START;
	int64_t now_ms = clock_boot_ms();
	unsigned oldest = 0;
	for (const char *p = text; *p != '\0'; p++) {
		if (!isdigit((unsigned char)*p))
			hash = hash_add(hash, (unsigned char)*p);
	}
	for (unsigned i = 0; i < JOURNAL_WARNINGS; i++) {
		if (j->warnings[i].hash == hash && now_ms - j->warnings[i].at_ms < WARNING_AGAIN_MS)
			return false;
		oldest = j->warnings[i].at_ms < j->warnings[oldest].at_ms ? i : oldest;
	}
	j->warnings[oldest].hash = hash;
	j->warnings[oldest].at_ms = now_ms;
	return true;
}

void journal_take_log_line(const struct log_record *r, void *arg)
{
	struct worker_base *g = arg;
	if (r->level >= LOG_WARNING && !g->journal.writes_log &&
		warning_is_new(&g->journal, r->text))
		event(g, EVENT_LOG_WARNING_LINE, .reason = r->text);
}

void journal_want_saved(struct worker_base *g)
{
	g->journal.unsaved = true;
}

void journal_write(struct worker_base *g, struct buf *out)
{
	for (unsigned i = 0; i < g->journal.count; i++)
		buf_addf(out, "%s%s\n", i > 0 ? "," : "", g->journal.rows[i].json);
	g->journal.unsaved = false;
}

void journal_restore(struct worker_base *g, const json_t *rows)
{
	struct journal *j = &g->journal;
	struct journal_row newer[JOURNAL_ROWS];
	unsigned newer_count = j->count;
	memcpy(newer, j->rows, newer_count * sizeof(newer[0]));
	j->count = 0;
	j->bytes = 0;
	for (size_t i = 0; i < json_array_size(rows); i++) {
		const json_t *row = json_array_get(rows, i);
		if (json_path_str(row, "name") != NULL && json_path_str(row, "kind") != NULL &&
			status_time_us(json_object_get(row, "time")) != 0)
			append_take(j, entry_named(json_path_str(row, "name")), json_compact(row));
	}
	for (unsigned i = 0; i < newer_count; i++)
		append_take(j, newer[i].id, newer[i].json);
}

json_t *journal_describe(const struct worker_base *g)
{
	json_t *out = json_array();
	for (unsigned i = 0; i < g->journal.count; i++) {
		const char *text = g->journal.rows[i].json;
		json_auto_t *row = json_read_str(text);
		json_array_append_new(out, entry_describe(row, g->welcome.name, g->welcome.scope));
	}
	return out;
}

void journal_done(struct journal *j)
{
	while (j->count > 0)
		remove_row(j, j->count - 1);
}

/* See progress_meter.h. Worker process. */
#include "worker/server/task/progress_meter.h"

#include <stdio.h>
#include <string.h>

#include "common/status/catalogue.h"

#define STALLED_MS 10000
/* The estimated total is reported as unknown once done_bytes exceeds it by 10% plus this much. */
#define ESTIMATE_SLACK_BYTES (16 * 1024 * 1024)
#define REMAINING_MAX_S	     (1000 * 86400)

void meter_init(struct meter *m, const char *operation, int64_t now_ms)
{
	*m = (struct meter){
		.operation = operation, .began_ms = now_ms, .total_bytes = METER_UNKNOWN
	};
}

void meter_set_stage(struct meter *m, const char *stage)
{
	if (strcmp(m->stage, stage) == 0)
		return;
	snprintf(m->stage, sizeof(m->stage), "%s", stage);
	m->sample_count = 0;
	m->total_bytes = METER_UNKNOWN;
}

void meter_add_sample(struct meter *m, int64_t done_bytes, int64_t now_ms)
{
	int64_t before = m->sample_count > 0 ? m->samples[m->sample_count - 1].done_bytes : -1;
	if (done_bytes < 0)
		return;
	if (done_bytes < before)
		m->sample_count = 0; /* the operation has restarted, so the samples are obsolete */
	if (done_bytes != before)
		m->advanced_ms = now_ms;
	if (m->sample_count == METER_SAMPLES)
		memmove(m->samples, m->samples + 1, --m->sample_count * sizeof(m->samples[0]));
	m->samples[m->sample_count++] = (struct meter_sample){ now_ms, done_bytes };
}

static bool is_stalled(const struct meter *m, int64_t now_ms)
{
	return now_ms - m->advanced_ms >= STALLED_MS;
}

struct meter_reading meter_read(const struct meter *m, int64_t now_ms)
{
	struct meter_reading r = { METER_UNKNOWN, m->total_bytes, METER_UNKNOWN, METER_UNKNOWN };
	if (m->expected_ms > 0 && now_ms < m->began_ms + m->expected_ms)
		r.remaining_s = (m->began_ms + m->expected_ms - now_ms + 999) / 1000;
	if (m->sample_count == 0 || m->phase[0] != '\0')
		return r;
	const struct meter_sample *first = m->samples, *last = &m->samples[m->sample_count - 1];
	r.done_bytes = last->done_bytes;
	if (r.total_bytes != METER_UNKNOWN && r.done_bytes > r.total_bytes)
		r.total_bytes =
			r.done_bytes - r.total_bytes > r.total_bytes / 10 + ESTIMATE_SLACK_BYTES
				? METER_UNKNOWN
				: r.done_bytes;
	if (is_stalled(m, now_ms))
		r.bytes_per_s = 0;
	else if (last->at_ms > first->at_ms)
		r.bytes_per_s = (int64_t)((double)(last->done_bytes - first->done_bytes) * 1000 /
					  (double)(last->at_ms - first->at_ms));
	if (r.bytes_per_s > 0 && r.total_bytes > r.done_bytes)
		r.remaining_s = (r.total_bytes - r.done_bytes - 1) / r.bytes_per_s + 1;
	if (r.remaining_s > REMAINING_MAX_S)
		r.remaining_s = METER_UNKNOWN;
	return r;
}

static void add_seconds(int64_t ms, struct buf *out)
{
	text_of_duration(ms < 1000 ? 1000 : ms / 1000 * 1000, out);
}

static void add_amounts(const struct meter_reading *r, struct buf *out)
{
	text_of_bytes(r->done_bytes, out);
	if (r->total_bytes <= 0) {
		buf_adds(out, " of an unknown total");
		return;
	}
	/* An operation that is still reported has not finished, so it is never at 100%. */
	int percent = (int)((double)r->done_bytes * 100 / (double)r->total_bytes);
	buf_adds(out, " of ");
	text_of_bytes(r->total_bytes, out);
	buf_addf(out, " (%d%%)", percent < 99 ? percent : 99);
}

static void add_time_left(const struct meter_reading *r, struct buf *out)
{
	if (r->remaining_s == METER_UNKNOWN)
		return;
	buf_adds(out, ", ");
	add_seconds(r->remaining_s * 1000, out);
	buf_adds(out, " left");
}

void meter_text(const struct meter *m, int64_t now_ms, struct buf *out)
{
	struct meter_reading r = meter_read(m, now_ms);
	buf_addf(out, "%s: ", m->operation);
	if (r.done_bytes == METER_UNKNOWN) {
		buf_addf(out, "%s (",
			m->phase[0] != '\0'   ? m->phase
			: m->stage[0] != '\0' ? m->stage
					      : "running, size unknown");
		add_seconds(now_ms - m->began_ms, out);
		buf_adds(out, " so far)");
		if (m->expected_ms > 0 && r.remaining_s == METER_UNKNOWN)
			buf_adds(out, ", longer than predicted");
		add_time_left(&r, out);
		return;
	}
	if (m->stage[0] != '\0')
		buf_addf(out, "%s, ", m->stage);
	add_amounts(&r, out);
	if (is_stalled(m, now_ms)) {
		buf_adds(out, ", no progress for ");
		add_seconds(now_ms - m->advanced_ms, out);
	} else if (r.bytes_per_s > 0) {
		buf_adds(out, ", ");
		text_of_bytes(r.bytes_per_s, out);
		buf_adds(out, "/s");
	}
	add_time_left(&r, out);
}

static json_t *number_or_null(int64_t value)
{
	return value != METER_UNKNOWN ? json_integer(value) : json_null();
}

json_t *meter_json(const struct meter *m, int64_t now_ms)
{
	AUTO(buf) text = BUF_INIT(ENTRY_TEXT_BYTES);
	struct meter_reading r = meter_read(m, now_ms);
	meter_text(m, now_ms, &text);
	return json_pack("{s:s,s:s,s:o,s:o,s:o,s:o}", "operation", m->operation, "text",
		buf_str(&text), "done_bytes", number_or_null(r.done_bytes), "total_bytes",
		number_or_null(r.total_bytes), "bytes_per_s", number_or_null(r.bytes_per_s),
		"remaining_s", number_or_null(r.remaining_s));
}

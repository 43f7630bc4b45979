/* Computes and formats a progress report: bytes done, total, speed and time left. This code does no
 * I/O and reads no clock. Worker process. */
#pragma once
#include <stdint.h>
#include <jansson.h>

#include "common/core/buf.h"

#define METER_UNKNOWN (-1)
#define METER_SAMPLES 30 /* the speed is averaged over this many samples */

struct meter {
	const char *operation; /* name in the report; a static string */
	int64_t began_ms;
	int64_t total_bytes; /* may be an estimate, or METER_UNKNOWN */
	int64_t expected_ms; /* predicted duration of work that has no byte counts; 0 = none */
	char stage[64];	     /* the part of the operation that the counts are of; "" = all of it */
	/* Text that is shown in place of byte counts, such as "preparing"; "" = show the counts. */
	char phase[160];
	struct meter_sample {
		int64_t at_ms, done_bytes;
	} samples[METER_SAMPLES]; /* oldest first */
	unsigned sample_count;
	int64_t advanced_ms; /* when done_bytes last changed */
};

/* Each field may be METER_UNKNOWN. */
struct meter_reading {
	int64_t done_bytes, total_bytes, bytes_per_s, remaining_s;
};

void meter_init(struct meter *m, const char *operation, int64_t now_ms);
/* A stage with another name begins without samples and without a total. */
void meter_set_stage(struct meter *m, const char *stage);
void meter_add_sample(struct meter *m, int64_t done_bytes, int64_t now_ms);
struct meter_reading meter_read(const struct meter *m, int64_t now_ms);
/* Appends a text such as "base backup: 1.2 GB of 4 GB (30%), 85 MB/s, 35 s left". */
void meter_text(const struct meter *m, int64_t now_ms, struct buf *out);
json_t *meter_json(const struct meter *m, int64_t now_ms); /* NULL: no memory */

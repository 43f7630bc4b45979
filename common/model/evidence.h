/* The gate for steps that cannot be undone (irreversible.def). The code before such a step collects
 * what it has observed, and the step runs only if all that it needs is there and recent. Add
 * evidence only for a response that was received and understood, never for a timeout or an error
 * that may pass. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"

/* Long enough for the observations of one step on a slow machine, each with its own timeout. */
#define EVIDENCE_MAX_AGE_MS 60000

enum evidence_kind {
#define EVIDENCE(id, ...) EVIDENCE_##id,
#include "common/model/irreversible.def"
	EVIDENCE_COUNT
};

enum irreversible_step {
#define STEP(id, ...) IRREVERSIBLE_##id,
#include "common/model/irreversible.def"
	IRREVERSIBLE_COUNT
};

/* All zero means that nothing is known. */
struct evidence {
	struct {
		bool known;
		int64_t at_ms;
		char text[200];
	} of[EVIDENCE_COUNT];
};

/* at_ms is the time of the observation. The text describes it for the log, and is cut to fit. */
void evidence_add(struct evidence *e, enum evidence_kind kind, int64_t at_ms, const char *fmt, ...)
	PRINTF(4, 5);
bool evidence_is_fresh(const struct evidence *e, enum evidence_kind kind, int64_t now_ms);
bool evidence_is_needed(enum irreversible_step step, enum evidence_kind kind);
/* As evidence_permits(), for a caller that logs the step in its own words. */
MUST_USE bool evidence_is_complete(
	const struct evidence *e, enum irreversible_step step, int64_t now_ms, struct err *err);
/* Returns true, and logs the step with its evidence, if the step may run now. Otherwise err names
 * what is missing or too old. */
MUST_USE bool evidence_permits(
	const struct evidence *e, enum irreversible_step step, int64_t now_ms, struct err *err);

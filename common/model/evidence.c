/* See evidence.h. Runs in the process that takes the step. */
#include "common/model/evidence.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/core/buf.h"
#include "common/core/log.h"
#include "common/core/utf8.h"

#define NEEDS(id) (1u << EVIDENCE_##id)
_Static_assert(EVIDENCE_COUNT <= 32, "the needs of a step are bits");

static const char *const keys[] = {
#define EVIDENCE(id, key, about) key,
#include "common/model/irreversible.def"
};

static const struct {
	const char *name;
	unsigned needs;
} steps[] = {
#define STEP(id, name, about, needs) { name, needs },
#include "common/model/irreversible.def"
};

void evidence_add(struct evidence *e, enum evidence_kind kind, int64_t at_ms, const char *fmt, ...)
{
	char text[2 * sizeof(e->of[kind].text)];
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	utf8_copy(e->of[kind].text, sizeof(e->of[kind].text), text);
	e->of[kind].known = true;
	e->of[kind].at_ms = at_ms;
}

bool evidence_is_fresh(const struct evidence *e, enum evidence_kind kind, int64_t now_ms)
{
	return e->of[kind].known && now_ms - e->of[kind].at_ms <= EVIDENCE_MAX_AGE_MS;
}

bool evidence_is_needed(enum irreversible_step step, enum evidence_kind kind)
{
	return (steps[step].needs & 1u << kind) != 0;
}

bool evidence_is_complete(
	const struct evidence *e, enum irreversible_step step, int64_t now_ms, struct err *err)
{
	for (enum evidence_kind kind = 0; kind < EVIDENCE_COUNT; kind++) {
		if (evidence_is_needed(step, kind) && !evidence_is_fresh(e, kind, now_ms)) {
			err_set(err, ERR_STATE, 0,
				"step %s is postponed: its evidence \"%s\" is %s", steps[step].name,
				keys[kind], e->of[kind].known ? "too old" : "missing");
			return false;
		}
	}
	return true;
}

bool evidence_permits(
	const struct evidence *e, enum irreversible_step step, int64_t now_ms, struct err *err)
{
	AUTO(buf) line = BUF_INIT(EVIDENCE_COUNT * (sizeof(e->of[0].text) + 32));
	int64_t oldest_ms = now_ms;
	if (!evidence_is_complete(e, step, now_ms, err))
		return false;
	for (enum evidence_kind kind = 0; kind < EVIDENCE_COUNT; kind++) {
		if (!evidence_is_needed(step, kind))
			continue;
		buf_addf(&line, " %s=\"%s\"", keys[kind], e->of[kind].text);
		if (e->of[kind].at_ms < oldest_ms)
			oldest_ms = e->of[kind].at_ms;
	}
	log_info("irreversible step begins step=%s%s age_ms=%lld", steps[step].name, buf_str(&line),
		(long long)(now_ms - oldest_ms));
	return true;
}

/* See advice.h. */
#include "common/status/advice.h"

#include "common/core/str.h"

static const struct row {
	enum entry_id id;
	bool of_doctor;
	const char *text;
} rows[] = {
#define HINT(id, text) { id, false, text },
#define FIX(id, text)  { id, true, text },
#include "common/status/advice_chart.def"
};

static bool for_chart;

void advice_set_for_chart(bool in_pod)
{
	for_chart = in_pod;
}

static const char *text_of(const struct entry *e, bool of_doctor, const char *otherwise)
{
	for (unsigned i = 0; for_chart && i < ARRAY_LEN(rows); i++) {
		if (entry_of(rows[i].id) == e && rows[i].of_doctor == of_doctor)
			return rows[i].text;
	}
	return otherwise;
}

const char *advice_hint(const struct entry *e)
{
	return text_of(e, (e->flags & ONLY_DOCTOR) != 0, e->hint);
}

const char *advice_fix(enum entry_id id)
{
	return text_of(entry_of(id), true, entry_check_of(id)->fix);
}

/* Server settings: which values are allowed, and how they are compared. Pure; run by the worker and
 * by ctl. A set is a JSON object name -> scalar; names compare without ASCII case. */
#pragma once
#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/core/buf.h"
#include "common/core/err.h"

/* ---- table A ---- */

enum param_type {
	PARAM_BOOL,
	PARAM_INTEGER,
	PARAM_REAL,
	PARAM_ENUM,
	PARAM_ENUM_BOOL,
	PARAM_STRING
};
struct param_row {
	const char *name;
	enum param_type type;
	int32_t from,
		until; /* versions as 150020; until 0 = still there; first row that fits decides */
	double min, max;
	const char *unit;   /* NULL = plain numbers */
	const char *values; /* of enumerations, separated by | */
};
extern const struct param_row param_table[], param_recovery_table[];
extern const unsigned param_table_count, param_recovery_table_count;

bool params_is_recovery(const char *name); /* A.2: never in the main part of postgresql.conf */
/* All names of A.2, each with its zero: what FILES_AUTO_CONF_CLEAN takes. */
void params_recovery_names(struct buf *out);

enum param_verdict {
	PARAM_KEEP, /* write the text */
	PARAM_DROP, /* leave the line out; note says why, "" = silently */
	PARAM_ASK,  /* no row for this version: PostgreSQL alone knows whether it exists */
};
/* One value as it would be written. text (reset first) gets it; note (reset first) a line for the
 * log, also with KEEP when the value was moved to its limit. recovery: look at A.2 instead of A.1.
 */
enum param_verdict params_check(const char *name, const json_t *value, int32_t version,
	bool recovery, struct buf *text, struct buf *note);

/* For whoever knows no version: adds what every supported one has against the setting, if anything.
 */
void params_objection(const char *name, const json_t *value, struct buf *out);
/* Of a line for the log the part that says what is wrong. */
const char *params_reason(const char *note);

/* Does a server of any version have it? Extensions have settings of their own. */
bool params_is_setting(const char *name);
/* Behind the finding that this version has no such setting: which one has, or what was meant. */
void params_hint(const char *name, int32_t version, struct buf *out);

/* ---- comparing ---- */

/* A row of pg_settings. unit may be NULL. */
bool params_equal(const char *vartype, const char *unit, const char *setting, const char *wanted);
/* For people: 16384 of 8kB -> "128MB". As given when there is no unit that divides evenly. */
void params_pretty(const char *value, const char *vartype, const char *unit, struct buf *out);

/* ---- helpers over sets ---- */

json_t *params_get(const json_t *set, const char *name); /* borrowed; NULL = not there */
/* A new reference to `set`, or to a copy that also has the defaults which it lacks. */
json_t *params_over_defaults(const json_t *set, const json_t *defaults);
/* Takes the reference of value; a text loses the line breaks at its end. Replaces under the
 * spelling that is there. */
MUST_USE bool params_set_new(json_t *set, const char *name, json_t *value);
void params_del(json_t *set, const char *name);
/* A value as text the way it is written: true -> True, null -> None, a list with commas. */
void params_text(const json_t *value, struct buf *out);
/* "h1,h2:5400" to addresses and port. */
MUST_USE bool params_split_listen(const char *listen, struct buf *hosts, int *out_port);

/* The catalogue of conditions, events and the findings of doctor (conditions.def, events.def,
 * checks.def). The log, pgregentctl, the metrics, the web page and the manual all take their names,
 * levels and texts from it. No I/O. */
#pragma once
#include <stdbool.h>
#include <stdint.h>
#include <jansson.h>

#include "common/core/buf.h"

enum entry_id {
	ENTRY_NONE = 0,
#define HEADING(text)
#define CONDITION(id, ...) CONDITION_##id,
#define EVENT(id, ...)	   EVENT_##id,
#define FINDING(id, ...)   FINDING_##id,
#define CHECK_OF(...)
#include "common/status/conditions.def"
#include "common/status/events.def"
#include "common/status/checks.def"
#undef HEADING
#undef CONDITION
#undef EVENT
#undef FINDING
#undef CHECK_OF
	ENTRY_COUNT
};

enum entry_level { LEVEL_INFO, LEVEL_WARNING, LEVEL_CRITICAL };

enum entry_flag {
	CLUSTER_WIDE = 1u << 0,	 /* every member observes it, and readers show it once */
	BLOCKS_WRITES = 1u << 1, /* the cluster accepts no commits while it holds */
	RULE_LOGS = 1u << 2, /* the code that finds it has logged it, so only the hint is added */
	PER_SLOT = 1u << 3,  /* a member can have one for each replication slot */
	BY_CLIENT = 1u << 4, /* found by the reader of the status, not by the member itself */
	LIMITS_WRITES = 1u << 5, /* some clients cannot write while it holds */
	IGNORABLE = 1u << 6,	 /* it may be intended, so ignore_conditions can name it */
	/* That field can hold the value of a setting without quotes; see withhold.h. */
	VALUE_IN_REASON = 1u << 7,
	VALUE_IN_SETTING = 1u << 8,
	BLOCKS_START = 1u << 9, /* PostgreSQL runs, and would not start again */
	/* What the condition means for a failover. The lines of status follow from these flags, so
	 * a condition whose text denies a promotion or a failover needs one (assessment.h). */
	BARS_PROMOTION = 1u << 10, /* the member is not promoted */
	CANNOT_SERVE = 1u << 11,   /* it could win the leader race, and would then not serve */
	GETS_NO_WAL = 1u << 12, /* it could win the leader race, but does not follow the leader */
	/* No member would take over. Unless it is CLUSTER_WIDE, only the leader's counts. */
	BARS_FAILOVER = 1u << 13,
	ONLY_DOCTOR = 1u << 14, /* a finding: no member watches for it */
	/* Planned work for status and the metrics, but a setup must not pass doctor with it. */
	DOCTOR_WARNS = 1u << 15,
	BLOCKS_REBOOT = 1u << 16, /* like BLOCKS_START, but a restart of PostgreSQL may be safe */
};

struct entry {
	const char *name;
	bool is_condition;
	enum entry_level level;
	unsigned flags;
	int delay_s;
	const char *message, *hint;
};

/* What doctor says about an entry that it checks. */
struct entry_check {
	const char *alias; /* another released name of the entry; NULL = none */
	const char *when, *why, *fix;
};

/* The values for one entry. Only those that its texts name are used. Strings are borrowed. */
struct fields {
#define FIELD_TYPE_TEXT		   const char *
#define FIELD_TYPE_COUNT	   int64_t
#define FIELD_TYPE_BYTES	   int64_t
#define FIELD_TYPE_DURATION	   int64_t
#define FIELD(name, type, meaning) FIELD_TYPE_##type name;
#include "common/status/fields.def"
};

/* In the runtime directory, and as a copy beside the data of an embedded etcd. */
#define EVENTS_FILE "events.json"

/* A longer text field is cut, so that a record and a member key stay small. */
#define FIELD_TEXT_BYTES 480
#define ENTRY_TEXT_BYTES 4096 /* a message or a hint with its values */

const struct entry *entry_of(enum entry_id id);
/* Also takes an alias. ENTRY_NONE: NULL, or from a later release. */
enum entry_id entry_named(const char *name);
const struct entry_check *entry_check_of(enum entry_id id); /* NULL: doctor has no check for it */
const char *entry_level_word(enum entry_level level);
enum entry_level entry_level_of_word(const char *word); /* an unknown word is LEVEL_WARNING */
/* Whether the entry is IGNORABLE, and ignore_conditions of that dynamic configuration names it. */
bool entry_is_ignored(enum entry_id id, const json_t *dynamic);
bool entry_has_field(const struct entry *e, const char *field);

/* The fields that the entry uses, as a new JSON object. NULL: no memory. */
json_t *entry_fields(enum entry_id id, const struct fields *values);
/* Appends a message or hint with its placeholders filled in. Control characters are escaped. */
void entry_render(const char *template, const json_t *fields, const char *member, const char *scope,
	struct buf *out);
/* The same for the manual: each placeholder is written in capitals. */
void entry_render_template(const char *template, struct buf *out);
/* Takes an object with "name" and "fields", as members store it. Returns a new object that also has
 * "level", "member" (null if the entry is about the whole cluster), "message" and "hint". */
json_t *entry_describe(const json_t *stored, const char *member, const char *scope);

/* "640 MB", "1.5 GB"; "250 ms", "12 s", "5 min", "3 h", "2 days". */
void text_of_bytes(int64_t bytes, struct buf *out);
void text_of_duration(int64_t ms, struct buf *out);

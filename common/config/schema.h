/* Every setting of the configuration has one row: its field, unit, range, default and description.
 * Reading (load/setting.h), validating, --explain-config and the manual derive from that row. A
 * section's rows follow it; the order is the order of the findings of --validate-config. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <jansson.h>

enum schema_type {
	SCHEMA_SECTION, /* a map with rows of its own */
	SCHEMA_MAP,
	SCHEMA_TEXT,
	SCHEMA_BOOL,
	SCHEMA_INT,    /* a YAML integer in a range */
	SCHEMA_NUMBER, /* an integer, also as text, perhaps with a unit, in a range */
	SCHEMA_REAL,   /* not below min, above it with `above` */
	SCHEMA_ENUM,
	SCHEMA_TEXTS,	/* a list of texts, not empty */
	SCHEMA_OPTIONS, /* a list of texts and maps, not empty, or a map */
	SCHEMA_CHECK,	/* a text for `check` */
	SCHEMA_ANY,	/* any value for `check` */
};
enum schema_need { SCHEMA_OPTIONAL = 0, SCHEMA_REQUIRED, SCHEMA_SOME_OF, SCHEMA_AT_MOST_ONE };
/* Values that hold PostgreSQL's own settings: who has the table of these judges them, see struct
 * validate_pg. */
enum schema_pg {
	SCHEMA_PG_NONE = 0,
	SCHEMA_PG_PARAMETERS, /* a map: name of a setting to its value */
	SCHEMA_PG_RECOVERY,   /* the same for recovery settings */
	SCHEMA_PG_HBA,	      /* lines of pg_hba.conf */
	SCHEMA_PG_IDENT,      /* lines of pg_ident.conf */
	SCHEMA_PG_INITDB,     /* options of initdb */
	SCHEMA_PG_VALUE,      /* of one setting: a text, or a list of them */
};

enum about_when {
	ABOUT_RELOAD = 0, /* at a reload, or when the dynamic configuration changes */
	ABOUT_NEXT,	  /* read when it is needed the next time */
	ABOUT_RESTART,	  /* PostgreSQL has to be restarted; `list` shows "pending restart" */
	ABOUT_AGENT,	  /* the agent has to be restarted */
	ABOUT_CLUSTER,	  /* applies while a new cluster is bootstrapped */
	ABOUT_NEVER,	  /* accepted, without effect here */
};

/* What docs/reference/settings.md prints about a setting. */
struct about {
	enum about_when when;
	const char *says;	/* "": the setting is only named, below the table of its section */
	const char *values;	/* NULL: derived from the type and range of the row */
	const char *by_default; /* the default in words, if the row's value does not say it all */
};

/* The structs that settings are read into. */
enum schema_struct { SCHEMA_NO_FIELD = 0, SCHEMA_IN_SETTINGS, SCHEMA_IN_POOLER, SCHEMA_IN_BACKUP };
enum schema_c_type {
	SCHEMA_C_BOOL,
	SCHEMA_C_INT,
	SCHEMA_C_INT64,
	SCHEMA_C_CHARS,	  /* an array; it is empty if the value does not fit */
	SCHEMA_C_POINTER, /* a string that is borrowed from the document */
	SCHEMA_C_OTHER,	  /* only a hook can read it */
};
struct schema_field {
	enum schema_struct in;
	enum schema_c_type c_type;
	size_t offset, size;
	int64_t scale; /* 1000 for seconds that are stored as milliseconds */
};

/* What the agent uses for a number outside of the row's range, unless it refuses the section. */
enum schema_out_of_range {
	SCHEMA_USE_DEFAULT = 0, /* with a warning */
	SCHEMA_USE_NEAREST,	/* min, or cap */
	SCHEMA_USE_AS_GIVEN,	/* as Patroni does */
};

struct validate;
struct schema_row;
struct setting_source;

/* For what a row cannot express. Each may be NULL. `in` is the struct of the row's field, and has
 * the values of the rows above. */
struct schema_hooks {
	/* A default that follows from other settings, in the row's unit. */
	int64_t (*derive_default)(const struct setting_source *from, const void *in);
	/* Replaces the reader of the row's type. value may be NULL. */
	void (*read)(const struct schema_row *row, const struct setting_source *from,
		const json_t *value, void *in);
	/* The value in effect for --explain-config. New reference; NULL = none. */
	json_t *(*show)(const void *in);
};

typedef void (*schema_check_fn)(
	struct validate *v, const char *path, const json_t *value, const struct schema_row *row);

struct schema_row {
	const char *path; /* "log.level"; "*" as last part: each member, whatever its name */
	enum schema_type type;
	enum schema_need
		need; /* SOME_OF, AT_MOST_ONE: together with the neighbours that have the same */
	int64_t min, max; /* max 0 = none */
	int64_t cap;	  /* SCHEMA_USE_NEAREST: a larger value is valid, and counts as this one */
	bool zero_is_off; /* 0 is allowed although it is below min */
	int64_t multiple; /* 0 = any */
	int64_t patroni_min; /* NUMBER: below it a warning, as a Patroni member does not take it; 0
				= none */
	bool above, fold;    /* REAL: min itself is too low; ENUM: any case */
	bool extra;  /* a Patroni member does not check it: a wrong value is a warning, no error */
	bool open;   /* SECTION: other keys are the user's own */
	bool old;    /* works, and is never proposed */
	bool guards; /* without it everybody is let in: a value that cannot be used shuts the door
		      */
	bool patroni_units; /* NUMBER: Patroni reads it too, so only PostgreSQL's units are allowed
			     */
	bool deletes; /* BOOL: it allows a deletion, so an invalid value does not count as true */
	enum schema_pg pg;
	const char *unit;  /* NUMBER: what it counts */
	const char *words; /* ENUM: separated by "|" */
	schema_check_fn check;
	const char *default_value; /* as a user would write it; NULL: none, 0 or off */
	const char *old_name;	   /* another key of the section, read if this one is absent */
	struct schema_field field; /* zero: the code that needs the setting reads it */
	bool read_first; /* dynamic_settings() reads it, because other defaults follow from it */
	enum schema_out_of_range out_of_range;
	struct schema_hooks hooks;
	const struct about *about; /* NULL: see schema_about() */
};

/* The value of an INT or NUMBER row, from its text. */
bool schema_parse_number(const struct schema_row *row, const char *text, int64_t *out);
bool schema_in_range(const struct schema_row *row, int64_t n);
/* The default for people: its description in words, or else its value. NULL: none, and "off" for a
 * BOOL. */
const char *schema_default_text(const struct schema_row *row);

extern const struct schema_row schema_rows[];
extern const unsigned schema_row_count;
/* The row of "log.level"; members of a section with a "*" row have that one. NULL: no such key. */
const struct schema_row *schema_find(const char *path);
/* The description of a setting. A setting that may occur in several sections is described in one of
 * them. NULL: a section, an old spelling, or no setting. */
const struct about *schema_about(const char *path);
/* Does the row stand for this path? "a.*.b" does for "a.x.b". */
bool schema_matches(const char *row, const char *path);
/* "level" of "log.level". */
const char *schema_last_key(const char *path);

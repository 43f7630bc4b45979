/* Which WAL files belong to the history that the holders of the leader key wrote. The archive takes
 * no others, and a standby fetches no others (docs/reference/backup.md). Pure. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

/* Files in the runtime directory. The worker writes the leader's history, and pgregent-backup the
 * timeline IDs of the archive that no leader is known to have taken. */
#define LEADER_HISTORY_FILE    "leader-history.json"
#define UNKNOWN_TIMELINES_FILE "unknown-timelines.json"

/* Their fields, which programs of two releases exchange. Both files have the first. */
#define GATE_FIELD_SYSTEM_ID "system_id"
/* struct leader_history explains these. */
#define GATE_FIELD_TIMELINE	  "timeline"
#define GATE_FIELD_RESERVED	  "reserved"
#define GATE_FIELD_ROLE		  "role"
#define GATE_FIELD_ROWS		  "rows"
#define GATE_FIELD_FALSE_FROM	  "false_from"
#define GATE_FIELD_UNWRITTEN_FROM "unwritten_from"
/* The range of unknown timeline IDs. */
#define GATE_FIELD_FIRST "first"
#define GATE_FIELD_LAST	 "last"

/* These numbers are stored in LEADER_HISTORY_FILE. */
enum archive_role {
	ARCHIVE_NO_PRIMARY = 0,	   /* no member is known to run a primary with the leader key */
	ARCHIVE_HOLDS_KEY = 1,	   /* this member has the key, and was not seen as the primary */
	ARCHIVE_LEADS = 2,	   /* this member has the key, and is the primary */
	ARCHIVE_ANOTHER_LEADS = 3, /* another member has the key, and is the primary */
};

struct leader_history {
	int64_t timeline; /* the leader's; 0 = this member knows nothing */
	int64_t reserved; /* the highest ID that a promotion has reserved (X80) */
	enum archive_role role;
	/* The earlier timelines, in the form of a history file. Unless they are .exact, they come
	 * from /history, which may lack old rows and has a row for each skipped ID. */
	const char *rows;
	bool exact;
	/* From this segment on, the archive has false WAL of that segment's timeline; "" = none. */
	const char *false_from;
	/* The same for WAL that no leader has written as far as the DCS knows. May be NULL. */
	const char *unwritten_from;
};

enum wal_file_kind { WAL_FILE_OTHER = 0, WAL_FILE_HISTORY, WAL_FILE_SEGMENT, WAL_FILE_NOTE };
struct wal_file {
	const char *name;
	enum wal_file_kind kind; /* a note is a .partial or .backup file, which no standby reads */
	int64_t timeline;
	uint64_t end; /* the LSN after a segment; 0 if the segment size is unknown */
};
struct wal_file wal_file_parse(const char *name, uint32_t segment_size);

enum history_place { HISTORY_UNKNOWN = 0, HISTORY_INSIDE, HISTORY_OUTSIDE };
/* Whether the history has this timeline's WAL up to the LSN `end`. With 0, whether it has the
 * timeline. */
enum history_place leader_history_place(
	const struct leader_history *h, int64_t timeline, uint64_t end);
/* Whether `text` can be the history file of `timeline` in this history. The ID alone does not tell,
 * because two promotions that do not know of each other take the same one. */
bool leader_history_agrees(const struct leader_history *h, int64_t timeline, const char *text);

enum push_verdict {
	PUSH_REFUSE = 0, /* the file stays queued in pg_wal */
	PUSH_UNDECIDED,	 /* the same, but the worker is about to learn more */
	PUSH_DROP,	 /* no recovery needs the file, and it must not hold up the leader's WAL */
	PUSH_ALONE,	 /* archive this file, and no other of the queue */
	PUSH_QUEUE,	 /* archive it; with archive-async, the rest of the queue too */
};
/* `wrote` is the last timeline that this data directory wrote with the leader key; 0 = none.
 * `agrees` is leader_history_agrees() for pg_wal's history file of the file's timeline. */
enum push_verdict archive_judge_push(
	const struct leader_history *h, const struct wal_file *f, int64_t wrote, bool agrees);
bool archive_is_false(const char *false_from, const char *name); /* see .false_from */
bool archive_may_fetch_segment(const struct leader_history *h, const struct wal_file *f);

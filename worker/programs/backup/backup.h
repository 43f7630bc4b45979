/* pgregent-backup does one step of a backup or a restore with pgBackRest, and exits.
 *
 * It works in <data directory>.restore. There "new" is the restored copy, "before-ID" is the data
 * that the restore ID has replaced, and "verify" is a scratch copy. Their WAL and tablespaces are
 * on the volumes of the data directory's, in directories with the prefix OUTSIDE_PREFIX. */
#pragma once
#include "common/core/child.h"
#include "common/model/backup_steps.h"
#include "common/model/history.h"
#include "common/model/restore.h"
#include "worker/programs/step/step.h"

#define OUTSIDE_PREFIX "pgregent."
#define LINEAGE_MAX    (LIMIT_HISTORY_TEXT / 32) /* PostgreSQL writes longer rows */
#define DB_IDS_MAX     8
#define ASK_S	       120 /* for a question to the repository */
#define WHOLE_SEGMENT  "^[0-9A-F]{24}-[0-9a-f]{40}(\\.[a-z0-9]+)?$"
#define TIMELINE_ENTRY "^[0-9A-F]{8}([0-9A-F]{8}|\\.history)$"
/* A comment in the history file of a timeline that a restore began: when, and in place of which. */
#define RESTORE_NOTE RESTORE_NOTE_START "time_us=%lld replaces_timeline=%lld"

#define REPOSITORY_LOST                                                                            \
	"the backup repository is lost: %s. "                                                      \
	"Mount it again, or correct backup.repository; if it is gone for good, run pgregentctl backup new-repository"

/* One database system in a stanza. */
struct repo {
	const struct job *j;
	const char *config, *stanza;
	json_t *info; /* of pgbackrest info */
	int major;
	char system_id[32];
	/* pgBackRest gives a system a new ID, and a new directory of the archive, when the stanza
	 * returns to it after pg-upgrade --back. The newest is first. */
	json_int_t db_ids[DB_IDS_MAX];
	struct path archives[DB_IDS_MAX]; /* count from the repository */
	unsigned db_count;
	uint32_t segment_size;
	/* This segment is false. It and the rest of its timeline count as missing; "" = none. */
	char false_from[32];
	json_t *unreadable; /* the names of further segments that count as missing; may be NULL */
	/* Of a source: no later timeline is the leaders'. 0 = not examined. */
	int64_t leaders_timeline;
	bool damaged_too; /* plan_make takes the newest backup, also if an older one is sound */
};

struct backup {
	const json_t *json; /* NULL = none */
	const char *label;
	int64_t timeline, start_s, stop_s, bytes;
	uint64_t start_lsn, stop_lsn;
	bool damaged; /* pgBackRest found pages with a wrong checksum */
};

/* A timeline with its ancestors. */
struct lineage {
	int64_t timeline;
	unsigned count;
	struct {
		int64_t timeline;
		uint64_t end;
	} rows[LINEAGE_MAX];
	long long restored_us, replaced; /* of the last RESTORE_NOTE; 0 = none */
};

struct segment {
	uint64_t lsn; /* of its start; 0 = none */
	int64_t archived_s;
};

struct wal_place {
	int64_t timeline;
	uint64_t lsn;
};

/* Where WAL replay stops for a time or an LSN. */
struct stop {
	uint64_t lsn;	  /* of a record; 0 = the target is latest */
	bool inclusive;	  /* that record is replayed */
	bool ended_early; /* no commit follows the target in the archive, and .text is a warning */
	char text[320];
};

/* How a restored directory is recovered. */
struct replay {
	const struct repo *repo;
	const char *dir;
	int64_t timeline;
	const struct stop *stop; /* may be NULL; if it has an LSN, .setting is not used */
	const char *setting;	 /* recovery_target... with its value; NULL = to the end of WAL */
	const char *more_wal;	 /* a directory with WAL that the archive may lack; may be NULL */
	bool promote;
	struct buf *faults; /* gets what inspect_copy() finds after the promotion; may be NULL */
	void (*while_open)(const struct job *j); /* after the promotion; may be NULL */
};

/* main.c */
void respond_with(struct job *j, const char *key, json_t *value);
int step_lock(const struct job *j, const char *name); /* held until the descriptor is closed */
/* Ends the step if it is not called again within the time. 0 = no limit. */
void time_limit(int64_t seconds, const char *what);

/* repository.c */
/* args ends with NULL. False: it failed, and output has pgBackRest's message. */
bool repo_try(const struct repo *r, int64_t seconds, const char *const *args, struct buf *output);
void repo_run(const struct repo *r, int64_t seconds, const char *const *args);
/* The same, and output also has the warnings. seconds 0 = no limit. */
bool repo_try_warned(
	const struct repo *r, int64_t seconds, const char *const *args, struct buf *output);
_Noreturn void repo_failed(const char *command, const struct buf *output);
json_t *repo_json(const struct repo *r, const char *const *args); /* the command's output */
/* For the commands of pgBackRest that log in. more ends with NULL, or is NULL. */
void repo_run_online(
	const struct repo *r, int64_t seconds, const char *command, const char *const *more);
struct path repo_program(const struct job *j);
void repo_name(const struct job *j, const char *which, struct repo *out); /* reads nothing yet */
/* The database system with this identifier; with "" the newest of that major version, or of any
 * with 0. False: the stanza does not have it. */
bool repo_open(
	const struct job *j, const char *which, const char *system_id, int major, struct repo *out);
bool repo_read(struct repo *r, const char *system_id, int major); /* of .j, .config and .stanza */
bool repo_select(
	const struct repo *r, const char *system_id, struct repo *out); /* another system */
void repo_need(const struct job *j, struct repo *out);			/* this cluster's */
size_t repo_backup_count(const struct repo *r);
struct backup repo_backup(const struct repo *r, size_t index); /* .json NULL: another system's */
json_t *repo_tablespaces(const struct repo *r, const char *label); /* OID to location */
struct path repo_system_id(const json_t *db); /* of an entry of "db" in pgbackrest info */
json_t *repo_damaged_files(const struct repo *r, const char *label); /* as one text */
/* The names that match in a directory of the archive, with what is known of each. */
json_t *repo_list(const struct repo *r, const char *dir, const char *pattern);
bool repo_backup_needs_false_wal(const struct repo *r, const struct backup *b);
struct segment repo_last_segment(const struct repo *r, int64_t timeline);
/* The time in which a later major version ran, before pg-upgrade --back returned to this database
 * system. The index counts those returns from 0, newest first. False: there are no more. If the
 * WAL before that upgrade has expired, both times are 0. */
bool repo_given_up(const struct repo *r, unsigned index, int64_t *out_from_s, int64_t *out_to_s);
/* The start of the first segment from `from` up to before `to` that the archive lacks; else `to`.
 */
uint64_t repo_first_missing(const struct repo *r, int64_t timeline, uint64_t from, uint64_t to);
struct path segment_name(const struct repo *r, int64_t timeline, uint64_t lsn);

/* timelines.c */
int64_t timeline_of(const char *name); /* of a file or directory of the archive */
bool timeline_has_rows(const char *history);
void lineage_parse(const char *text, int64_t timeline, struct lineage *out);
bool lineage_read(const struct repo *r, int64_t timeline, struct lineage *out);
void timelines_read_file(
	const struct repo *r, int64_t timeline, struct buf *out); /* if it exists */
void lineage_own(const struct repo *r, struct lineage *out);	  /* of the running primary */
/* The same, for a step that cannot be undone: it fails if the history is not known. */
void lineage_need_own(const struct repo *r, struct lineage *out);
struct path lineage_segment_name(const struct repo *r, const struct lineage *l, uint64_t segment);
bool lineage_has(const struct lineage *l, int64_t timeline, uint64_t lsn);
int64_t timelines_highest(const struct repo *r); /* ID that the archive knows of */
/* The newest that has archived WAL, and can be restored. Returns a later one that may be the
 * leaders' too, and has WAL but no sound history file; 0 = none. */
int64_t timelines_newest(const struct repo *r, struct lineage *out);
_Noreturn void timelines_refuse_unusable(int64_t unusable, int64_t earlier);
/* Fails if the archive has a later timeline than the DCS, and no primary shows which one counts. */
void timelines_refuse_ambiguity(const struct repo *r);
/* On the primary. PostgreSQL archives a history file only once, so a repository that was added or
 * emptied after a promotion lacks it, and none of its backups could be restored. A damaged one is
 * replaced too. */
void timelines_archive_own(const struct repo *r);
/* Puts the history files after `from` up to `to` into pg_wal of dir. */
void timelines_fetch(const struct repo *r, const char *dir, int64_t from, int64_t to);
/* True: the archive lacks a segment between this place and its last segment of the history. The
 * place is then the start of the first such segment. */
bool timelines_gap(const struct repo *r, const struct lineage *l, struct wal_place *at);

/* plan.c */
/* The newest backup in this history that had ended before the target. */
struct backup plan_backup(
	const struct repo *r, const struct lineage *l, const struct restore_target *t, bool full);
/* Fills .backup, .timeline and .replay_to from .target and .timeline. The label of a backup is
 * replaced by an LSN on a fixed timeline, which members of earlier releases understand. */
void plan_make(const struct repo *r, struct restore *plan);
struct backup plan_find(const struct repo *r, const char *label);
void plan_check_room(const struct repo *r, const struct backup *b);
/* From now on the step fails before a copy fills a volume of the data directory. */
void plan_guard_room(struct job *j);
/* A tablespace of the data directory that the backup lacks, or NULL. */
const char *plan_new_tablespace(const struct repo *r, const char *label);
void plan_check_tablespaces(const struct repo *r, const char *label);

/* soundness.c */
/* Whether the repository has all bytes of this backup, and of those that it is based on. */
bool soundness_has_files(const struct repo *r, const struct backup *b);
void soundness_forget(void); /* what the above has found, because the backups have changed */
bool soundness_has_own_wal(const struct repo *r, const struct backup *b); /* from start to stop */
/* Reads archived segments for a few seconds, and sets .unreadable. Returns how many this member has
 * never read. */
size_t soundness_read_wal(struct repo *r);
/* Sets .unreadable for the WAL from this backup on, and usually reads no segment for that. */
void soundness_read_suspects(struct repo *r, const struct backup *b);

/* s3_move.c. The paths count from the repository. */
bool s3_can_move(const struct repo *r);
void s3_move(const struct repo *r, const char *from,
	const char *to); /* a file, a WAL directory or a backup */

/* stop.c. dir has the files of the plan's backup. */
void stop_find(const struct repo *r, const struct restore *plan, const char *dir, struct stop *out);
void stop_check_tablespaces(
	const struct repo *r, const struct restore *plan, const char *dir, const struct stop *stop);
/* A standby's own tablespaces say nothing about the WAL that it has not replayed yet. Fails if that
 * WAL creates a tablespace before `until`. Call it before the check of those tablespaces. */
void stop_check_unreplayed(
	const struct repo *r, const struct restore *plan, const char *dir, uint64_t until);
/* Gives the target latest a stop too, and fails if replay would create a tablespace before it. */
void stop_confine(
	const struct repo *r, const struct restore *plan, const char *dir, struct stop *stop);
/* The time of the first commit that only pg_wal of this member has; INT64_MAX if there is none. */
int64_t stop_first_unarchived_us(
	const struct repo *r, const struct lineage *l, struct segment last);
/* The second up to which the archive has all commits of this history. */
int64_t stop_archived_until(const struct repo *r, const struct lineage *l, struct segment last);
/* The last second that the WAL between these two LSNs reaches; 0 = none was found. */
int64_t stop_before_gap(const struct repo *r, const struct lineage *l, uint64_t from, uint64_t gap);

/* inspect.c */
/* To the private server, as the superuser. Check PQstatus. */
PGconn *inspect_log_in(const struct job *j, int major, const char *database);
PGconn *inspect_log_in_anywhere(const struct job *j, int major);
/* While the private server is open, so before the data has had a server with workers. */
void inspect_detach_subscriptions(const struct job *j);
void inspect_copy(const struct replay *p, struct buf *out_faults); /* in sentences */

/* agent_roles.c. While the private server is open. */
void agent_roles_set_passwords(const struct job *j);

/* replay.c */
struct path postgres_program(const struct job *j);
struct path postgres_dir(const struct job *j);
int postgres_major(const struct job *j);
void replay_run(const struct job *j, struct replay *p);
/* Starts a directory that replay_run() has promoted, as isolated as it was then. */
struct child replay_start_recovered(const struct job *j, const char *dir, const char *log_file);
bool replay_is_open(const char *dir); /* its server accepts connections */

/* layout.c */
struct path layout_obstacle(const struct job *j);  /* "" = none */
bool layout_data_is_archived(const struct job *j); /* the repository has all its commits */
void step_layout(struct job *j);

/* copies.c */
json_t *copies_links(const char *dir); /* "pg_wal" and "pg_tblspc/OID" to where they lead */
void copies_check_place(const struct job *j);
/* Only the files of the backup: nothing is set up for recovery. places: OID to location, or NULL.
 * options: an array of further options for pgBackRest, or NULL. They leave out omitted_bytes. */
void copies_fetch(const struct repo *r, const char *label, const char *dir, json_t *places,
	const json_t *options, int64_t omitted_bytes);
void copies_restore(const struct repo *r, const char *label, const char *name);
void copies_remove(const char *dir);
struct path copies_before(const struct job *j, int64_t id);
void copies_set_aside(const struct job *j, int64_t id);
void copies_activate(const struct job *j, const char *dir, int64_t id);

/* maintain.c */
void step_maintain(struct job *j);
void step_backup(struct job *j);
void step_list(struct job *j);
void archive_flush(const struct repo *r);
void step_flush(struct job *j);

/* stanza.c */
struct path stanza_newest_label(const struct repo *r); /* of any database system; "" = none */
/* What the repository lacks of the one that the cluster remembers; "" = nothing. */
struct path stanza_loss(const struct repo *r);
/* Creates or upgrades the stanza for the running primary, unless it is lost. */
void stanza_need(struct job *j, struct repo *out);
void step_new_repository(struct job *j);

/* push.c */
/* From here on, a repository that hangs holds a shutdown of PostgreSQL only for a limited time. */
void push_bound_shutdown(const struct job *j, const char *file);
void step_push(struct job *j, const char *file);
void push_note_error(const struct job *j, const char *error); /* "" = it has succeeded */

/* own_wal.c */
/* Compares the first bytes of two open files. `own` is pg_wal's segment that begins at this LSN. */
bool own_wal_differs(const struct repo *r, const struct lineage *l, uint64_t segment, int own,
	int other, uint64_t bytes);
/* Whether pg_wal has valid records in the segment that begins at this LSN, which `file` lacks. */
bool own_wal_contradicts(
	const struct repo *r, int64_t timeline, uint64_t segment, const char *file);

/* foreign.c, on the primary */
struct foreign {
	json_t *paths;	     /* of the files and directories, from the top of the repository */
	json_t *false_files; /* has the name of each false segment's file as a key */
	int64_t timeline;    /* a foreign one, the last that has WAL; 0 = none */
	char segment[32];    /* the first false one of the cluster's own history; "" = none */
};
struct foreign foreign_find(const struct repo *r, const struct lineage *l);
void foreign_respond(struct job *j, const struct foreign *f);
void step_set_foreign_aside(struct job *j);

/* expire.c */
void step_expire(struct job *j);

/* restore.c */
void restore_promote(const struct repo *r, struct replay *p);
struct path restore_setting(const struct restore *plan, bool to_end);
/* common/model/restore_steps.h describes these. */
void restore_step_survey(struct job *j);
void restore_step_check(struct job *j);
void restore_step_prepare(struct job *j);
void restore_step_promote(struct job *j);
void restore_step_set_aside(struct job *j);
void restore_step_activate(struct job *j);
void restore_step_follow(struct job *j);
void restore_step_discard(struct job *j);
void restore_step_finish(struct job *j);

/* new_data.c */
void step_clone(struct job *j);
void step_bootstrap(struct job *j);

/* fetch.c */
_Noreturn void fetch_wal(const struct job *j, const char *name, const char *to);

/* passphrase.c. which: "own" or "source". With 0 seconds only an earlier result is used. */
void passphrase_choose(struct job *j, const char *which, int64_t seconds);

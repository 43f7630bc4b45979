/* The section `backup` of the local configuration, and pgBackRest's configuration that follows. */
#pragma once
#include <jansson.h>

#include "common/core/clock.h"
#include "common/config/sections/retention.h"
#include "common/config/load/saved_settings.h"
#include "common/core/buf.h"
#include "common/core/err.h"
#include "common/core/limits.h"

/* The step of pgregent-backup that is archive_command. pgBackRest refuses to take a backup unless
 * that command contains its name. */
#define BACKUP_PUSH_STEP "pgbackrest-archive-push"
/* In the runtime directory: why archive_command has failed the last time. */
#define BACKUP_PUSH_ERROR_FILE "archive.error"

/* After the name of pgbackrest.conf: the same file with the misread passphrase, and a symbolic link
 * to the one of the two that opens the repository. */
#define BACKUP_MISREAD_SUFFIX ".misread"
#define BACKUP_OPENS_SUFFIX   ".opens"

struct backup_repository {
	char stanza[LIMIT_NAME];
	json_t *options; /* pgBackRest's names to texts, with secrets; owned; NULL = none */
};

struct backup_settings {
	struct backup_repository own;	 /* .options NULL: there is no section */
	struct backup_repository source; /* of bootstrap_from */
	int64_t interval_s, full_interval_s, start_s, max_age_s, timeout_s, fetch_timeout_s;
	struct retention retention;
	int64_t verify_interval_s; /* 0 = no automatic verification */
	bool hold;
	int64_t source_timeline, source_version; /* 0 = not given */
	enum settings_choice source_settings;
	char source_target[64];
};

/* Reads no file. On an error *out is empty, and err names the setting. */
MUST_USE enum err_code backup_settings_read(
	const json_t *tree, struct backup_settings *out, struct err *err);
void backup_settings_done(struct backup_settings *set);
/* named: backup.program, or NULL. */
MUST_USE enum err_code backup_find_program(
	const char *named, char out[static LIMIT_PATH], struct err *err);
/* The name of a setting of this postgresql section that archives WAL elsewhere, or NULL. */
const char *backup_rival_setting(const json_t *postgresql);
/* A subquery for such a setting in another file of the server: "NAME in FILE line N", or null. The
 * query around it gives pg_file_settings the name "files". */
#define BACKUP_RIVAL_SQL                                                                           \
	"(SELECT pg_catalog.format('%s in %s line %s', name, sourcefile, sourceline) FROM files"   \
	" WHERE pg_catalog.lower(name) IN ('archive_command', 'archive_library')"                  \
	" AND setting <> '' AND sourcefile <> pg_catalog.current_setting('config_file') LIMIT 1)"
/* bootstrap_from for pgregent-backup, without "config". */
json_t *backup_source_request(const struct backup_settings *set);
/* The text of pgbackrest.conf. */
void backup_write_conf(const struct backup_repository *repo, const char *data_dir,
	const char *runtime_dir, struct buf *out);
/* Releases up to 0.2.0 took a cipher_pass without quotes as YAML reads it: 0123456 as 42798.
 * Returns the repository with that passphrase. Its options are NULL if the two do not differ. */
struct backup_repository backup_repository_misread(const struct backup_repository *repo);
/* A blank, and one word for a shell. percent: PostgreSQL replaces % in the command first. */
void backup_add_word(struct buf *command, const char *word, bool percent);

#define BACKUP_FUTURE_S 300 /* more than the clocks of two members should differ */

static inline bool backup_is_in_future(int64_t wall_s)
{
	return wall_s > clock_wall_us() / 1000000 + BACKUP_FUTURE_S;
}

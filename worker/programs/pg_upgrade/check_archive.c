/* Whether WAL archiving goes on after the upgrade. Part of pgregent-pgupgrade. */
#include <inttypes.h>
#include <libgen.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/config/container/container.h"
#include "common/config/validate/program.h"
#include "common/core/clock.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/check.h"

#define PROGRAMS_MS  120000 /* for all calls of restore_command and pgBackRest */
#define PROBED_FILES 3
#define COMMAND_MAX  65536

static int64_t deadline_ms;

static void end_when_late(void)
{
	if (clock_boot_ms() >= deadline_ms)
		fail("restore_command or pgBackRest has not ended within %d s", PROGRAMS_MS / 1000);
}

/* In the scratch cluster, whose PG_VERSION has the new version. */
static bool run(const struct check *k, const char *dir, const char *const *argv, struct buf *output)
{
	struct job j = *k->j;
	j.cwd = k->scratch;
	j.while_waiting = end_when_late;
	return process_run(&j, dir, argv, output);
}

static struct path segment_of(const struct pg_control *c, uint64_t lsn)
{
	return path_of("00000001%08" PRIX32 "%08" PRIX32, (uint32_t)(lsn >> 32),
		(uint32_t)lsn / c->wal_segment_size);
}

/* ---- an archive for each version ---- */

static bool is_archived(const struct check *k, const char *command, const char *name)
{
	AUTO(buf) line = BUF_INIT(COMMAND_MAX);
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct path copy = path_of("%s/pg_wal/RECOVERYXLOG", k->scratch.s);
	for (const char *c = command; *c != '\0'; c++) {
		if (*c != '%' || c[1] == '\0' || strchr("fpr%", c[1]) == NULL) {
			buf_add(&line, c, 1);
			continue;
		}
		c++;
		buf_adds(&line, *c == 'f'   ? name
				: *c == 'p' ? "pg_wal/RECOVERYXLOG"
				: *c == 'r' ? "000000000000000000000000"
					    : "%");
	}
	bool found =
		run(k, "/bin", (const char *[]){ "sh", "-c", buf_str(&line), NULL }, &output) &&
		files_exist(copy.s);
	files_remove(copy.s);
	return found;
}

/* An attempt begins on timeline 1, in one of the segments after its shutdown checkpoint. */
static struct path find_earlier_attempt(
	const struct check *k, const char *command, const struct pg_upgrade *earlier)
{
	struct pg_control c = data_control(k->j->data.s);
	for (unsigned i = 1; i <= PROBED_FILES; i++) {
		uint64_t further = (uint64_t)i * c.wal_segment_size;
		const struct path names[] = { path_of("%08X.history", i + 1),
			segment_of(&c, c.checkpoint_lsn + further),
			segment_of(&c, earlier->checkpoint + further) };
		for (unsigned n = 0; n < ARRAY_LEN(names); n++) {
			if (is_archived(k, command, names[n].s))
				return names[n];
		}
	}
	return path_of("%s", "");
}

/* An upgrade that was taken back has left the WAL of another database system under this version. A
 * standby would follow its timeline history. */
static void check_earlier_attempt(struct check *k, const char *restore_command)
{
	struct pg_upgrade earlier;
	pgu_decode(option_value(k->j, PGU_OPTION_EARLIER), &earlier);
	if (strstr(restore_command, "cat PG_VERSION") != NULL) {
		struct path name = find_earlier_attempt(k, restore_command, &earlier);
		if (name.s[0] != '\0')
			report(k, LEVEL_ERROR,
				"the WAL archive of PostgreSQL %d already has %s, probably from an upgrade that was taken back: move that archive away",
				(int)k->j->u.to, name.s);
	} else if (earlier.phase == PGU_REVERTED && earlier.to == k->j->u.to) {
		report(k, LEVEL_ERROR,
			"the WAL archive of PostgreSQL %d may have files of the upgrade that was taken back: move that archive away, and give --archive-ready",
			(int)k->j->u.to);
	}
}

/* ---- pgBackRest ---- */

/* Its variables could name the real repository. */
static void forget_pgbackrest_variables(void)
{
	for (size_t i = 0; environ[i] != NULL;) {
		const char *entry = environ[i];
		if (!str_starts(entry, "PGBACKREST_") || strchr(entry, '=') == NULL)
			i++;
		else if (unsetenv(path_of("%.*s", (int)strcspn(entry, "="), entry).s) < 0)
			fail("could not change the environment: %m");
	}
}

/* pgBackRest knows the pg_control and the WAL of the versions that existed at its release. */
static void check_pgbackrest(struct check *k, const char *named)
{
	AUTO(buf) output = BUF_INIT(OUTPUT_MAX);
	struct path program, repo = path_of("%s/repository", k->dir.s);
	struct pg_control c = data_control(k->scratch.s);
	struct path wal = path_of("%s/pg_wal/%s", k->scratch.s, segment_of(&c, c.checkpoint_lsn).s);
	if (!program_find(NULL, named, program.s, sizeof(program.s))) {
		report(k, LEVEL_ERROR, "could not find the program %s, which archives WAL", named);
		return;
	}
	struct path file = program, parent = program;
	const char *dir = dirname(parent.s);
	const char *argv[] = { basename(file.s), "--no-config", "--stanza=check", "--repo1-path",
		repo.s, "--pg1-path", k->scratch.s, "--lock-path", k->dir.s, "--log-level-file=off",
		"stanza-create", "--no-online", NULL };
	forget_pgbackrest_variables();
	bool reads = run(k, dir, argv, &output);
	argv[ARRAY_LEN(argv) - 3] = "archive-push";
	argv[ARRAY_LEN(argv) - 2] = wal.s;
	if (!reads || !run(k, dir, argv, &output))
		report(k, LEVEL_ERROR,
			"%s cannot read PostgreSQL %d, so WAL archiving and backups would stop: install a newer pgBackRest on all nodes. It reports: %.400s",
			program.s, (int)k->j->u.to, output_cause(&output));
}

/* The word of the command that names the program; "" if there is none. */
static struct path pgbackrest_of(const char *command)
{
	static const char gaps[] = " \t'\";&|()";
	for (const char *at = command; *(at += strspn(at, gaps)) != '\0'; at += strcspn(at, gaps)) {
		struct path word = path_of("%.*s", (int)(strcspn(at, gaps) % LIMIT_PATH), at);
		if (str_eq(word.s, "pgbackrest") ||
			(word.s[0] == '/' && str_ends(word.s, "/pgbackrest") &&
				access(word.s, X_OK) == 0 &&
				!files_exist(path_of("%s/.", word.s).s)))
			return word;
	}
	return path_of("%s", "");
}

/* ---- the commands ---- */

/* The container's script puts the version into the path if it is given only a bucket. */
static const char *walg_prefix_variable(void)
{
	static const char *const names[] = { "WALG_S3_PREFIX", "WALE_S3_PREFIX", "WALG_GS_PREFIX",
		"WALE_GS_PREFIX", "WALG_AZ_PREFIX", "WALG_SSH_PREFIX", "WALG_FILE_PREFIX" };
	for (unsigned i = 0; i < ARRAY_LEN(names); i++) {
		if (getenv(names[i]) != NULL && getenv(names[i])[0] != '\0')
			return names[i];
	}
	return NULL;
}

enum archive { ARCHIVE_OTHER, ARCHIVE_BY_VERSION, ARCHIVE_PGBACKREST };

/* The new version begins at timeline 1. Its files would meet those of the old one in the archive,
 * and a standby would find the old timeline history there. */
static enum archive check_command(struct check *k, const char *name, const char *command)
{
	/* With the section backup the new primary upgrades the stanza. */
	if (strstr(command, request_text(k->j, STEP_REQUEST_RUNTIME_DIR)) != NULL ||
		option_flag(k->j, PGU_OPTION_ARCHIVE_READY))
		return ARCHIVE_OTHER;
	bool by_script = str_starts(command, CONTAINER_BACKUP_SCRIPT " ");
	const char *stanza = getenv("PGBACKREST_STANZA");
	bool by_walg = by_script && (stanza == NULL || stanza[0] == '\0');
	if (strstr(command, "PG_VERSION") != NULL || (by_walg && walg_prefix_variable() == NULL))
		return ARCHIVE_BY_VERSION;
	if (!by_walg && (by_script || strstr(command, "pgbackrest") != NULL)) {
		report(k, LEVEL_WARNING,
			"%s fails after the upgrade until you run pgbackrest stanza-upgrade", name);
		return ARCHIVE_PGBACKREST;
	}
	if (by_walg)
		report(k, LEVEL_ERROR,
			"%s would use one WAL archive for both versions, that of %s: name only a bucket instead, as with WAL_S3_BUCKET",
			name, walg_prefix_variable());
	else
		report(k, LEVEL_ERROR,
			"%s would use one WAL archive for both versions: put $(cat PG_VERSION) into its path, or give --archive-ready if the archive keeps them apart",
			name);
	return ARCHIVE_OTHER;
}

void check_archive(struct check *k)
{
	const json_t *managed = option_value(k->j, PGU_OPTION_BACKUP);
	const char *restore_command = "";
	struct path own = { "" };
	bool by_version = false;
	PGconn *old = sql_connect(k->local, NULL);
	PGresult *rows = sql_rows(old,
		"SELECT name, setting FROM pg_settings WHERE setting NOT IN ('', '(disabled)', "
		"'true', '/bin/true', ':') AND (name = 'restore_command' OR name IN "
		"('archive_command', 'archive_library') AND current_setting('archive_mode') <> "
		"'off')");
	PQfinish(old);
	deadline_ms = clock_boot_ms() + PROGRAMS_MS;
	for (int i = 0; i < PQntuples(rows); i++) {
		const char *name = PQgetvalue(rows, i, 0), *command = PQgetvalue(rows, i, 1);
		enum archive archive = check_command(k, name, command);
		by_version |= archive == ARCHIVE_BY_VERSION;
		if (archive == ARCHIVE_BY_VERSION && str_eq(name, "restore_command"))
			restore_command = command;
		if (archive == ARCHIVE_PGBACKREST && own.s[0] == '\0')
			own = pgbackrest_of(str_starts(command, CONTAINER_BACKUP_SCRIPT " ")
						    ? "pgbackrest"
						    : command);
	}
	if (by_version)
		check_earlier_attempt(k, restore_command);
	PQclear(rows);
	const char *named = json_path_text(managed, PGU_BACKUP_FIELD_PROGRAM);
	if (json_is_object(managed))
		check_pgbackrest(k, named != NULL ? named : "pgbackrest");
	else if (own.s[0] != '\0')
		check_pgbackrest(k, own.s);
}

/* Where a copy goes besides the data directory: the WAL directory and the tablespaces of the
 * source. What an earlier copy of ours left there is removed, since pg_basebackup wants empty
 * places, and where others have files a copy gets a directory of its own. Worker process. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/core/ipc/files_msgs.h"
#include "common/core/ipc/ipc.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/ext/json.h"
#include "common/model/session_options.h"
#include "worker/postgres/config/passfile.h"
#include "worker/postgres/operations/argv.h"
#include "worker/postgres/operations/clone/bootstrap.h"

#define FILES_MS  30000
#define CLEAR_MS  (24 * 3600 * 1000LL) /* a large tablespace on a slow disk */
#define ASK_MS	  10000
#define DETOUR	  "/pgregent.copy"
#define WAL_BELOW "/pg_wal" /* of a directory where others have files, too */

/* What the configuration gives pg_basebackup: the value that begins with `start`. */
static bool option_value(const struct pgctx *p, const char *start, char out[static LIMIT_PATH])
{
	struct argv a = ARGV_INIT;
	AUTO(buf) notes = BUF_INIT(LIMIT_CONNINFO); /* told when the command is made */
	bool found = false;
	if (!argv_options(&a, "basebackup", json_object_get(p->pg, "basebackup"), "", &notes))
		log_debug("options of pg_basebackup: %s", buf_str(&notes));
	const char *s = NULL;
	while (!found && (s = ipc_tail_next(a.bytes.data, a.bytes.len, s)) != NULL)
		found = str_starts(s, start) && str_copy(out, LIMIT_PATH, s + strlen(start));
	argv_done(&a);
	return found;
}

/* The user who may read the source's catalogs: the one of pg_rewind. */
static bool source_dsn(const struct seq_places *s, struct buf *out)
{
	static const char *const words[] = { "sslmode", "sslcert", "sslkey", "sslpassword",
		"sslrootcert", "sslcrl", "gssencmode", "channel_binding" };
	static struct conninfo c; /* large */
	memset(&c, 0, sizeof(c));
	bool ok = conninfo_set(&c, "host", s->source.host) &&
		  conninfo_set(&c, "port", s->source.port) &&
		  conninfo_set(&c, "dbname", s->p->database) &&
		  conninfo_set(&c, "application_name", "pgregent clone") &&
		  conninfo_set(&c, "user", pgctx_auth(s->p, "rewind", "username")) &&
		  conninfo_set(&c, "krbsrvname", json_path_text(s->p->pg, "krbsrvname"));
	for (unsigned i = 0; ok && i < ARRAY_LEN(words); i++)
		ok = conninfo_set(&c, words[i], pgctx_auth(s->p, "rewind", words[i]));
	conninfo_format(&c, s->p->major != 0 ? s->p->major : 15, out);
	return ok && !out->failed;
}

/* By psql, which resolves names and knows all words of the connection as pg_basebackup does. */
static void ask_source(struct seq_places *s)
{
	static const char *const questions[] = {
		"SELECT 'PG_' || current_setting('server_version_num')::int / 10000 || '_' || "
		"catalog_version_no FROM pg_catalog.pg_control_system()",
		"SELECT l FROM (SELECT pg_catalog.pg_tablespace_location(oid) AS l FROM "
		"pg_catalog.pg_tablespace) t WHERE l LIKE '/%'",
	};
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char program[LIMIT_PATH];
	AUTO(buf) dsn = BUF_INIT(LIMIT_CONNINFO);
	bool ok = pgctx_program(s->p, "psql", program, sizeof(program)) && source_dsn(s, &dsn);
	host_cmd_arg(&cmd, program);
	host_cmd_arg(&cmd, "-XAtqwd");
	host_cmd_arg(&cmd, buf_str(&dsn));
	for (unsigned i = 0; i < ARRAY_LEN(questions); i++) {
		host_cmd_arg(&cmd, "-c");
		host_cmd_arg(&cmd, questions[i]);
	}
	passfile_give(s->p, "rewind", &cmd);
	host_cmd_env(&cmd, "PGCONNECT_TIMEOUT", "5");
	host_cmd_env(&cmd, "PGOPTIONS", REMOTE_SESSION_OPTIONS);
	host_cmd_env(&cmd, "PGCLIENTENCODING", "SQL_ASCII");
	if (ok)
		co_job(&s->co, "tablespaces", &cmd, JOB_KEEP_STDOUT | JOB_DIES_WITH_US, ASK_MS,
			1000);
	else
		co_wake(&s->co, co_ticket(&s->co), false, "connection string is too long");
}

/* The answer's lines: the version directory, then locations, as the configuration maps them. */
static void take_answer(struct seq_places *s)
{
	const char *end;
	for (const char *p = buf_str(&s->co.data); (end = strchr(p, '\n')) != NULL; p = end + 1) {
		char line[LIMIT_PATH], start[LIMIT_PATH + 32], mapped[LIMIT_PATH];
		if (!str_copy_n(line, sizeof(line), p, (size_t)(end - p)))
			continue;
		s->known = true;
		bool other = str_format(start, sizeof(start), "--tablespace-mapping=%s=", line) &&
			     option_value(s->p, start, mapped);
		buf_adds(&s->places, other ? mapped : line);
		buf_add(&s->places, "", 1);
		buf_add(&s->origins, line, strlen(line) + 1);
	}
	if (s->places.failed || s->origins.failed)
		s->known = false;
}

static void clear_leftovers(struct seq_places *s)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME);
	buf_add(&tail, s->system_id, strlen(s->system_id) + 1);
	buf_add(&tail, s->wal_dir, strlen(s->wal_dir) + 1);
	if (s->known)
		buf_add(&tail, s->places.data, s->places.len);
	else
		buf_add(&tail, "", 1);
	co_files(&s->co, FILES_CLEAR_LEFTOVERS, 0, 0, 0, tail.data, tail.len, CLEAR_MS);
}

/* pg_basebackup takes = for the end of a name. */
static void add_name(struct buf *out, const char *name)
{
	for (const char *c = name; *c != '\0'; c++) {
		if (*c == '=')
			buf_adds(out, "\\");
		buf_add(out, c, 1);
	}
}

static void ask_places(struct seq_places *s)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME);
	buf_add(&tail, s->wal_dir, strlen(s->wal_dir) + 1);
	if (s->known)
		buf_add(&tail, s->places.data, s->places.len);
	else
		buf_add(&tail, "", 1);
	co_files(&s->co, FILES_COPY_PLACES, 0, 0, 0, tail.data, tail.len, FILES_MS);
}

/* By the first letter of FILES_COPY_PLACES. False: it may be a cluster's whose data directory is
 * not mounted. */
static bool judge_wal(struct seq_places *s)
{
	char letter = buf_str(&s->co.data)[0];
	size_t depth = letter == '+'			? 1
		       : letter >= '2' && letter <= '9' ? (size_t)(letter - '0')
							: 0;
	if (s->wal_dir[0] == '\0' || (depth == 0 && letter != '!'))
		return true;
	if (letter == '!' && s->wal_given)
		return false;
	size_t n = strlen(s->wal_dir);
	if (depth > 0 && n + depth * strlen(WAL_BELOW) < sizeof(s->wal_dir)) {
		for (size_t i = 0; i < depth; i++)
			memcpy(s->wal_dir + n + i * strlen(WAL_BELOW), WAL_BELOW,
				sizeof(WAL_BELOW));
		log_info(
			"WAL directory %.*s contains unrelated files, which are kept: WAL goes to %s",
			(int)n, s->wal_dir, s->wal_dir);
		s->wal_given = false;
		return true;
	}
	log_warning("pg_wal was a link to %s, which is not empty: WAL goes to the data directory",
		s->wal_dir);
	s->wal_dir[0] = '\0';
	return true;
}

/* A letter for each location (FILES_COPY_PLACES). False: one is taken, and s->taken says which. */
static bool judge_places(struct seq_places *s)
{
	const char *letters = buf_str(&s->co.data), *place = s->places.data;
	const char *origin = s->origins.data;
	for (size_t i = 1; s->known && i < s->co.data.len; i++) {
		place = ipc_tail_next(s->places.data, s->places.len, place);
		origin = ipc_tail_next(s->origins.data, s->origins.len, origin);
		if (place == NULL || origin == NULL)
			return true;
		if (letters[i] == '!') {
			s->taken = place;
			return false;
		}
		if (letters[i] != '+')
			continue;
		log_info("tablespace location %s contains unrelated files, which are kept", place);
		buf_adds(&s->mappings, "--tablespace-mapping=");
		add_name(&s->mappings, origin);
		buf_adds(&s->mappings, "=");
		add_name(&s->mappings, place);
		buf_add(&s->mappings, DETOUR, sizeof(DETOUR));
	}
	return true;
}

void seq_places_step(struct co *co)
{
	struct seq_places *s = (struct seq_places *)co;
	CO_BEGIN(co);
	char given[LIMIT_PATH];
	s->wal_given = option_value(s->p, "--waldir=", given) &&
		       str_copy(s->wal_dir, sizeof(s->wal_dir), given);
	ask_source(s);
	CO_WAIT(co);
	if (co->ok)
		take_answer(s);
	if (!s->known)
		log_info(
			"could not list the source's tablespaces, so leftovers of an earlier base backup are not removed from them: %.200s",
			co->note);
	clear_leftovers(s);
	CO_WAIT(co);
	if (!co->ok && co->code == ANSWER_REFUSED && co->sys_errno != ENOSYS)
		CO_RETURN(co, false, "%s", co->note);
	if (!co->ok)
		log_warning(
			"could not remove the leftovers of an earlier base backup: %s", co->note);
	ask_places(s);
	CO_WAIT(co);
	if (!co->ok)
		log_warning("could not check the tablespace locations and the WAL directory: %s",
			co->note);
	else if (!judge_wal(s))
		CO_RETURN(co, false,
			"WAL directory %s is not empty, and its files are not from an interrupted base backup of this agent: check that the data directory's volume is mounted, then empty the WAL directory or move its files away",
			s->wal_dir);
	else if (!judge_places(s))
		CO_RETURN(co, false,
			"tablespace location %s has a directory %s that is not from an interrupted base backup of this agent: check that the data directory's volume is mounted, then delete it or move it away",
			s->taken, s->places.data);
	CO_END(co);
}

void seq_places_done(struct seq_places *s)
{
	buf_done(&s->places);
	buf_done(&s->origins);
	buf_done(&s->mappings);
}

/* See tls_files.h. */
#include "worker/postgres/config/tls_files.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "common/core/ipc/files_msgs.h"
#include "common/core/str.h"

#define WAIT_MS 3000

static const char *const settings[] = { "ssl_key_file", "ssl_cert_file", "ssl_ca_file",
	"ssl_crl_file" };

/* One row for each of the settings above, or none without TLS. The data directory stands in for a
 * file that is not configured. */
static const char paths_sql[] =
	"SELECT COALESCE(NULLIF(pg_catalog.current_setting(name), ''),"
	" pg_catalog.current_setting('data_directory')) FROM (VALUES ('ssl_key_file'),"
	" ('ssl_cert_file'), ('ssl_ca_file'), ('ssl_crl_file')) s (name)"
	" WHERE pg_catalog.current_setting('ssl')::bool";

/* Before version 11, SQL cannot open a file outside the data directory. */
static const char open_sql[] =
	"SELECT pg_catalog.pg_read_binary_file(pg_catalog.current_setting($1), 0, 0)"
	" WHERE pg_catalog.current_setting($1) <> ''"
	" AND pg_catalog.current_setting('server_version_num')::int >= 110000";

static void stat_files(struct co *co)
{
	AUTO(buf) paths = BUF_INIT(ARRAY_LEN(settings) * LIMIT_PATH);
	for (int row = 0; row < PQntuples(co->res); row++)
		buf_add(&paths, PQgetvalue(co->res, row, 0),
			(size_t)PQgetlength(co->res, row, 0) + 1);
	co_files(co, FILES_STAT, 0, 0, 0, paths.data, paths.len, WAIT_MS);
}

void seq_tls_files_step(struct co *co)
{
	struct seq_tls_files *s = (struct seq_tls_files *)co;
	struct files_stat files[ARRAY_LEN(settings)];
	CO_BEGIN(co);
	co_sql(co, s->conn, paths_sql, NULL, 0, WAIT_MS);
	CO_WAIT(co);
	s->checked = co->ok && PQntuples(co->res) == 0;
	if (co->cancelled || !co->ok || s->checked)
		CO_RETURN(co, true, "not checked");
	stat_files(co);
	CO_WAIT(co);
	if (!co->ok || co->data.len != sizeof(files))
		CO_RETURN(co, true, "not checked");
	memcpy(files, co->data.data, sizeof(files));
	for (unsigned i = 0; i < ARRAY_LEN(files); i++) {
		if (files[i].sys_errno == ENOENT || files[i].sys_errno == EACCES)
			CO_RETURN(co, false, "the file of %s cannot be opened: %s", settings[i],
				strerror(files[i].sys_errno));
	}
	/* The group may read a key that belongs to root. */
	if ((files[0].mode & ((files[0].own ? S_IRWXG : S_IWGRP | S_IXGRP) | S_IRWXO)) != 0)
		CO_RETURN(co, false, "the file of %s has mode %04o instead of 0600", settings[0],
			files[0].mode & 0777U);
	/* A renewed file often belongs to root. */
	for (s->at = 0; s->at < ARRAY_LEN(settings) && !co->cancelled; s->at++) {
		co_sql(co, s->conn, open_sql, &settings[s->at], 1, WAIT_MS);
		CO_WAIT(co);
		if (!co->ok && str_eq(co->sqlstate, "42501"))
			CO_RETURN(co, false, "the file of %s cannot be opened: %s", settings[s->at],
				strerror(EACCES));
		if (!co->ok)
			CO_RETURN(co, true, "not checked");
	}
	s->checked = true;
	CO_END(co);
}

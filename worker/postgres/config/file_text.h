/* Text of the files that we write for PostgreSQL: postgresql.conf, pg_hba.conf, pg_ident.conf.
 * Pure; writing them is a request to pgregent-files. Run by the worker. */
#pragma once
#include <jansson.h>
#include <stdbool.h>

#include "common/core/buf.h"

struct conf_env {
	int32_t version;		   /* as 150020 */
	const char *include;		   /* custom_conf, or "<config_base_name>.base.conf" */
	const char *hba_file, *ident_file; /* ours, absolute */
	const char *
		default_libraries; /* shared_preload_libraries unless a file sets it; may be NULL */
	bool custom_bootstrap;	   /* hba_file is forced to ours */
	/* PostgreSQL takes all of these settings (settings_check.h): the table's doubts do not
	 * count. */
	bool tried;
	bool syncfs; /* after a crash PostgreSQL syncs whole file systems, unless a file says other
		      */
};

extern const char conf_header[];
/* recovery: lines of recovery_write, "" = none. notes: lines for the log, each with "\n". False:
 * over the maximum of out. */
MUST_USE bool conf_write_main(const struct conf_env *env, const json_t *params,
	const char *recovery, struct buf *out, struct buf *notes);
/* What PostgreSQL reads as the name of a setting. */
MUST_USE bool conf_name_ok(const char *name);
/* One line "name = 'value'", quotes and backslashes doubled, a line break as \n. */
void conf_write_line(struct buf *out, const char *name, const char *value);
enum conf_lines {
	CONF_LINES_NONE, /* nothing is configured: the file is not ours to write */
	CONF_LINES,	 /* written */
	CONF_LINES_BAD,	 /* not what such a file can be made of; why says so */
};
/* The lines of a list, or of a text. An empty element is no line. header: ours comes first. out is
 * empty before. */
enum conf_lines conf_write_lines(
	const json_t *lines, bool header, struct buf *out, struct buf *why);
/* pg_hba.conf while a custom bootstrap runs: trust for our own connections only. addresses of the
 * local host: numeric, or a word of PostgreSQL's. */
void conf_write_bootstrap_hba(const char *replication_user, const char *superuser,
	const char *const *addresses, unsigned address_count, struct buf *out);
/* <key>_<role> when it has a value, else <key>. role: "primary", "replica", "standby_leader".
 * Borrowed; NULL = neither. */
const json_t *conf_role_list(const json_t *pg, const char *key, const char *role);
/* The text begins with our header: it is not the user's original. */
bool conf_is_ours(const char *text, size_t len);

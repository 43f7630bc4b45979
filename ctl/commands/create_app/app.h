/* The parts of create-app. Part of pgregentctl. */
#pragma once
#include "ctl/access/login.h"
#include "ctl/access/view.h"

#define APP_OPTIONS                                                                                \
	"-c search_path=pg_catalog -c role=none -c statement_timeout=0 -c lock_timeout=0"          \
	" -c client_encoding=UTF8 -c client_min_messages=error"
/* True for a row of pg_database between app_database_create and app_database_open. */
#define APP_DATABASE_IS_CLOSED "datconnlimit = 0 AND datistemplate"

#define APP_PASSWORD_BYTES 1024

struct app {
	const char *role, *database;
	const char *password; /* NULL = it is not known, because an earlier run has set it */
};

/* app_database.c. conn is the superuser's session on the leader. A failure ends the run. */
void app_database_create(PGconn *conn, const struct app *app);
void app_database_open(PGconn *conn, struct login *l, const json_t *leader, const struct app *app);
PGresult *app_checked(PGconn *conn, PGresult *result, const char *doing);
void app_add_name(struct buf *sql, const char *before, const char *name);

/* app_password.c. Reads the password of --password-file, or ends the run. "-" is standard input. */
void app_password_read(const char *path, char out[static APP_PASSWORD_BYTES]);
/* Whether a value of pg_authid.rolpassword is a SCRAM verifier of this password. */
bool app_password_matches(const char *verifier, const char *password);

/* app_probe.c. Waits until the replicas and the poolers know the application, or warns. */
void app_probe_await(const struct view *v, const struct login *l, const struct app *app);

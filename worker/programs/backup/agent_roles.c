/* Gives the agent's roles in restored data the passwords of this member's file. If they were
 * changed after the target time, no replica could log in otherwise. Part of pgregent-backup. */
#include <string.h>

#include "common/ext/sql.h"
#include "common/model/restore_steps.h"
#include "worker/programs/backup/backup.h"

/* An MD5 password stays one, because an old client may use the role too. */
static const char method_query[] =
	"SELECT CASE WHEN rolpassword LIKE 'md5%' THEN 'md5' ELSE 'scram-sha-256' END, "
	"quote_ident(rolname) FROM pg_authid WHERE rolname = $1";

/* The server gets only the hash, so its log cannot show the password. */
static bool set_password(PGconn *conn, const char *role, const char *password)
{
	struct sql_params params = { .values = &role, .count = 1 };
	PGresult *found = sql_run_params(conn, method_query, params, SQL_SHORT_MS), *result = NULL;
	char *hash = PQntuples(found) == 1
			     ? PQencryptPasswordConn(conn, password, role, PQgetvalue(found, 0, 0))
			     : NULL;
	if (hash != NULL)
		result = sql_run(conn,
			path_of("ALTER ROLE %s PASSWORD '%s'", PQgetvalue(found, 0, 1), hash).s,
			SQL_SHORT_MS);
	bool missing = PQresultStatus(found) == PGRES_TUPLES_OK && PQntuples(found) == 0;
	bool done = missing || PQresultStatus(result) == PGRES_COMMAND_OK;
	PQfreemem(hash);
	PQclear(found);
	PQclear(result);
	return done;
}

/* A module that checks passwords may refuse one. Usually nothing has changed, so that must not
 * prevent the restore. */
void agent_roles_set_passwords(const struct job *j)
{
	PGconn *conn = inspect_log_in_anywhere(j, postgres_major(j));
	const char *role;
	json_t *password;
	json_object_foreach(request_value(j, BACKUP_REQUEST_PASSWORDS), role, password)
	{
		if (set_password(conn, role, json_string_value(password)))
			continue;
		const char *error = sql_error(conn);
		json_object_set_new(j->response, RESTORE_FIELD_PASSWORD_ERROR,
			json_sprintf(
				"could not set the password of role %s in the restored data: %.*s",
				role, (int)strcspn(error, "\n"), error));
	}
	PQfinish(conn);
}

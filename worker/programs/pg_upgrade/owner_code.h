/* Finds the code of ordinary roles that an upgrade would run as a superuser. It reads only the
 * catalogs, and opens no table. Part of pgregent-pgupgrade.
 *
 * pg_upgrade, and the trial restore, create every object as the bootstrap superuser. PostgreSQL
 * then runs code in two ways. It simplifies some expressions, which runs an immutable function
 * with constant arguments, and puts the body of an SQL function in place of its call. And it reads
 * stored values, which runs the constraints of their domains. ANALYZE evaluates expressions too,
 * but as the owner of the table. */
#pragma once
#include "worker/programs/pg_upgrade/upgrade.h"

#define OWNER_CODE_ADVICE                                                                          \
	"Read that code. "                                                                         \
	"If you trust it, and it is not SECURITY DEFINER, make a superuser its owner until the upgrade is done (ALTER FUNCTION or ALTER DOMAIN ... OWNER TO); otherwise drop what uses it"

struct owner_code {
	json_t *found;	    /* an object, with a sentence for each case as its keys */
	bool in_statistics; /* restoring the planner statistics would run such code too */
};

/* Adds what the database of this connection has. */
void owner_code_find(PGconn *conn, struct owner_code *code);
/* Searches all databases of a server. The caller frees `found`. */
struct owner_code owner_code_of_server(const json_t *words);
void owner_code_refuse(const struct owner_code *code); /* fails if anything was found */

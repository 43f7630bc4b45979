/* The SQL with which PgBouncer looks up passwords, and with which the primary prepares that.
 *
 * PgBouncer 1.18 runs its query in the database that the client names, and that database may belong
 * to anybody. So the query reads only one view, in a schema whose name begins with pg_. PostgreSQL
 * lets no ordinary role create such a schema, and pg_dump leaves it out. Worker process. */
#pragma once
#include "common/config/sections/pooler.h"

#define LOOKUP_SCHEMA "pg_pgregent"

/* The releases before 0.4.0 have a function instead. One that is not a superuser's is not ours. */
#define OLD_FUNCTION_SQL                                                                           \
	"SELECT p.oid FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace"                  \
	" JOIN pg_roles o ON o.oid = proowner WHERE proname = 'pooler_login'"                      \
	" AND nspname = 'pgregent' AND o.rolsuper AND prosecdef"

/* Which lookup a server has: "view", "function" or NULL. The primary prepares the agent's database
 * last, so that this database can speak for all. */
#define LOOKUP_KIND_SQL                                                                            \
	"CASE WHEN to_regnamespace('" LOOKUP_SCHEMA "') IS NOT NULL THEN 'view'"                   \
	" WHEN EXISTS (" OLD_FUNCTION_SQL ") THEN 'function' END"

/* PgBouncer's auth_query. */
const char *lookup_query(bool by_old_function);

/* Each of these appends the code of one DO statement, which a superuser runs. */
void lookup_make_role(const struct pooler_settings *set, struct buf *block);
void lookup_enable_role(const struct pooler_settings *set, struct buf *block);
void lookup_prepare_database(
	const struct pooler_settings *set, bool drop_old_function, struct buf *block);

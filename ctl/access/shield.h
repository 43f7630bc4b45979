/* Keeps the owner of a database from running code in an administrator's session there. The owner
 * can set search_path for all sessions, and can overload a built-in function in any schema of that
 * path. A startup option takes precedence over the owner's settings. Part of pgregentctl. */
#pragma once
#include "common/core/buf.h"
#include "common/ext/sql.h"

#define SHIELD_OPTIONS_BYTES 65536

/* conn is a session without options in the database, and may have failed. user is the role that
 * will log in; NULL = that of conn. Appends the startup options for that role, and then the
 * caller's PGOPTIONS. Returns whether they leave search_path empty. */
bool shield_options(PGconn *conn, const char *user, struct buf *out);

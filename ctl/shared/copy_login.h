/* Logins to the temporary copy. Its server runs as the agent's user, so the code of a database's
 * owner must not run as a superuser there either. Part of pgregentctl. */
#pragma once
#include "common/ext/sql.h"
#include "common/model/session_options.h"
#include "ctl/access/view.h"

/* For the superuser's own statements in a user's database, in the copy and in the cluster. */
#define COPY_ADMIN_OPTIONS SESSION_OPTIONS USER_DATABASE_OPTIONS " -c statement_timeout=0"

struct copy_login {
	json_t *document;     /* of common/model/temporary_copy.h; owned */
	const char *database; /* borrowed */
	PGconn *admin;	      /* the superuser's session in it */
	char owner[LIMIT_NAME];
	bool owner_is_superuser;
};

const char *copy_login_own_member(const struct ctl *c); /* "" = this is no node */
/* Leaves root for good, or ends the run if no copy runs here. member NULL is this node, and
 * database NULL is the only one of the copy, apart from postgres. */
struct copy_login copy_login_open(
	struct ctl *c, const struct view *v, const char *member, const char *database);
void copy_login_done(struct copy_login *l);
/* Another session of the superuser. The caller checks PQstatus, and calls PQfinish. */
PGconn *copy_login_connect(const struct copy_login *l, const char *options);
/* Lets that role log in and read all rows of its tables. */
void copy_login_admit(const struct copy_login *l, const char *role);
/* Sets the variables with which PostgreSQL's programs log in as that role. */
void copy_login_export(const struct copy_login *l, const char *role);
/* The result, which has rows or is that of a command. Otherwise the run ends. */
PGresult *copy_login_query(PGconn *conn, const char *sql, const char *parameter, const char *doing);

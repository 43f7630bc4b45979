/* The superuser's login with which psql, query and create-app reach a member: that of this node's
 * agent. Part of pgregentctl. */
#pragma once
#include "common/ext/sql.h"
#include "ctl/access/view.h"

#define LOGIN_WORDS    14
#define PASSWORD_CHARS 32

struct login {
	json_t *tree; /* the agent's configuration, or the file of -c; owned, NULL = none */
	const char *role, *password; /* borrowed; NULL = the superuser's */
	/* The words with which login_open has connected last. They end with a NULL key. */
	struct sql_word words[LOGIN_WORDS];
	char system_id[sizeof(((struct view *)0)->system_id)];
	char port[16], socket_dir[LIMIT_PATH];
};

void login_read(const struct ctl *c, const struct view *v, struct login *out);
void login_done(struct login *l);
bool login_is_of_init(const struct login *l);
const char *login_superuser(const struct login *l);
const char *login_database(const struct login *l); /* the one that the agent uses */
/* Connects to the member, after root has been left for good (ctl/access/root.h). The caller checks
 * PQstatus, and calls PQfinish. options may be NULL. If another server responds, the run ends. */
PGconn *login_open(struct login *l, const json_t *member, const char *database,
	const char *application, const char *options);
/* The same, but a failure ends the run. */
PGconn *login_require(struct login *l, const json_t *member, const char *database,
	const char *application, const char *options);
/* Ends the run if the connection has reached another server than the member's. */
void login_check_server(const struct login *l, const json_t *member, PGconn *conn);
/* For PostgreSQL's programs. In the environment no password shows in ps, and psql's own options and
 * \connect still work. login_open removes PGHOST, so call this after it. */
void login_export(const struct sql_word *words);
void login_set_variable(const char *name, const char *value); /* NULL removes it */
void login_make_password(char out[static PASSWORD_CHARS + 1]);
/* The leader of v, once its PostgreSQL runs. Reads v again while it waits, or ends the run. */
const json_t *login_await_leader(struct ctl *c, const char *scope, struct view *v);

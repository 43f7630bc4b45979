/* The superuser's login with which psql, query and create-app reach a member: that of this node's
 * agent. Part of pgregentctl. */
#pragma once
#include "common/ext/sql.h"
#include "ctl/ctl.h"

#define LOGIN_WORDS 14

struct login {
	json_t *tree; /* the agent's configuration, or the file of -c; owned, NULL = none */
	/* The words with which login_open has connected last. They end with a NULL key. */
	struct sql_word words[LOGIN_WORDS];
	char port[16], socket_dir[LIMIT_PATH];
};

/* Call it after source_read. */
void login_read(const struct ctl *c, struct login *out);
void login_done(struct login *l);
bool login_is_of_init(const struct login *l);
const char *login_superuser(const struct login *l);
const char *login_database(const struct login *l); /* the one that the agent uses */
/* The agent's user can edit the configuration, which names files and programs. So root takes that
 * user's IDs for good, before it uses the login. */
void login_leave_root(const struct ctl *c, const struct login *l);
/* Connects to the member. The caller checks PQstatus, and calls PQfinish. options may be NULL. */
PGconn *login_open(struct login *l, const json_t *member, const char *database,
	const char *application, const char *options);
/* The same, but a failure ends the run. */
PGconn *login_require(struct login *l, const json_t *member, const char *database,
	const char *application, const char *options);
/* The leader of v, once its PostgreSQL runs. Reads v again while it waits, or ends the run. */
const json_t *login_await_leader(struct ctl *c, const char *scope, struct view *v);

/* Between the files of worker/pooler. Worker process. */
#pragma once
#include "worker/pooler/pooler.h"

#define COUNT_MS 5000 /* between two counts of a pool's clients, which also show that it lives */

/* Both ends of a pooler's connections probe after so many idle seconds, and then every second, so
 * that silent_peers() has evidence. They give up only after CONNECTION_TIMEOUT_S. */
#define KEEPALIVE_IDLE_S 2
#define KEEPALIVE_COUNT	 63

/* route.c */
void route_init(struct pool *pool);
void route_choose(struct pool *pool);  /* the cluster or the notices have changed */
void route_recheck(struct pool *pool); /* the settings have changed */
/* Prepares a login with the pooler's role, as PgBouncer makes it. */
MUST_USE bool route_configure(const struct pool *pool, const struct pool_server *server,
	const char *database, const char *options, struct pgc *conn);

/* pool.c */
void pool_start(struct pool *pool);
void pool_wake(struct pool *pool);
void pool_take_state(struct pool *pool, uint64_t id, const struct msg_pooler *state);
void pool_retry_later(struct pool *pool, const char *failure);
const struct stop_notice *pool_notice_of(const struct pool *pool); /* of its server; or NULL */
bool pool_must_wait(const struct pool *pool);
struct msg_pooler pool_pause_order(const struct pool *pool, enum pooler_op op);

/* steps.c: each runs in pool.step, and fails only if the admin console does not respond. */
void pool_ask_step(struct co *co);
void pool_stop_step(struct co *co);
void pool_deadline_step(struct co *co);
void pool_start_step(struct co *co);
void pool_inspect_step(struct co *co);
void pool_count_step(struct co *co);
void pool_pause_step(struct co *co);
void pool_reload_step(struct co *co);
void pool_reconnect_step(struct co *co);
void pool_resume_step(struct co *co);
void pool_sample_step(struct co *co);
int pool_clients_of(const PGresult *pools);   /* of SHOW POOLS */
void pool_check_port(struct pool_step *step); /* follow with CO_WAIT */
void pool_end_old_step(struct co *co);
const char *console_cell(const PGresult *rows, int row, const char *column); /* "" = none */

/* old_connections.c. servers: the result of SHOW SERVERS. */
void old_connections_end(struct pool *pool, const PGresult *servers);

/* stale_servers.c */
void stale_servers_init(struct pool *pool);
void stale_servers_examine(struct pool *pool, const PGresult *servers); /* of SHOW SERVERS */
void stale_servers_take_role_settings(struct pool *pool, const char *fingerprint);
bool stale_servers_due(const struct pool *pool);
/* The next command for the admin console, while one is due. */
void stale_servers_take_command(struct pool *pool, struct buf *out);
void stale_servers_forget(struct pool *pool);

/* lost_poolers.c */
void lost_poolers_start(struct pooler *pl);

/* silent_peers.c. Of the TCP connections with these ports (0 = any), the peers that have left
 * packets unanswered, and have sent nothing on any of those connections within the limit. Returns a
 * new object with their addresses as keys, or NULL if the kernel does not tell. */
json_t *silent_peers(struct pooler *pl, int local_port, int peer_port);
int64_t silent_peers_limit_ms(const struct settings *set);

/* ini.c. A mark has two parts: one for what only a restart of PgBouncer changes, and one for the
 * whole configuration. */
void ini_mark(const struct pool *pool, char out[static 48]);
/* It names certificates or other files, whose content may have changed without it. */
bool ini_names_files(const struct pool *pool);
bool ini_needs_restart(const char *loaded, const char *wanted);
MUST_USE enum err_code ini_write(const struct pool *pool, struct err *err);
MUST_USE bool ini_path(const struct pool *pool, char out[static LIMIT_PATH]);
/* For route.sessions: a new object with the databases that get a name for session pooling. */
json_t *ini_session_names(const json_t *databases);
bool ini_is_session_database(const struct pool *pool, const char *name);
/* The user's value of a parameter as it is written, else `otherwise`. */
const char *ini_parameter(const struct pool *pool, const char *name, const char *otherwise,
	char out[static LIMIT_PATH]);

/* drain.c. NULL: the drain needs no step now. */
co_fn drain_next_step(const struct pool *pool, int64_t now_ms);
void pool_drain_step(struct co *co);

/* hba_rules.c. rules: the list postgresql.pg_hba. own_role may log in from anywhere. sessions:
 * as in struct route, or NULL; the rules of a database also apply to its name there. */
void hba_translate(const json_t *rules, const char *own_role, json_t *sessions, struct buf *out);
bool hba_is_plain_name(const char *name); /* PgBouncer's files need no quotes for it */

/* limits.c. The value of max_db_connections; 0 = no limit. */
int limits_per_database(const struct pool *pool);

/* session_check.c */
void session_check_init(struct pool *pool);
void session_check_follow(struct pool *pool);

/* notices.c */
void notices_take(struct pooler *pl, const struct stop_notice *notice);
/* The notice that holds for this server now; NULL = none. */
const struct stop_notice *notices_find(const struct pooler *pl, const struct pool_server *server);
bool notices_any(const struct pooler *pl);
void notices_progress(struct pooler *pl); /* a pool has looked at its connections */
/* {"ready": whether no new transaction goes to a server that stops, "backends": [..]} */
json_t *notices_state(const struct pooler *pl);

/* auth_role.c */
void auth_role_follow(struct pooler *pl);
bool auth_role_is_coming(const struct pooler *pl); /* on this member's new cluster */
void auth_role_forget(struct pooler *pl);	   /* everything is checked again */

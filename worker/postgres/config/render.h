/* From configuration to bytes: the texts of PostgreSQL's configuration files and the command lines
 * of its programs. A thin layer that joins pgctx with params, conninfo and sync_names. Worker
 * process. */
#pragma once
#include "worker/postgres/client/conninfo.h"
#include "worker/postgres/pgctx.h"
#include "worker/postgres/config/recovery.h"

/* What stays empty is not ours to write. recovery: recovery.conf, before PostgreSQL 12. */
struct render_texts {
	struct buf conf, hba, ident, pass, recovery;
};
#define RENDER_TEXT_MAX (2 * 1024 * 1024) /* pg_hba of some sites has thousands of rules */
#define RENDER_TEXTS_INIT                                                                          \
	{                                                                                          \
		.conf = BUF_INIT(RENDER_TEXT_MAX), .hba = BUF_INIT(RENDER_TEXT_MAX),               \
		.ident = BUF_INIT(RENDER_TEXT_MAX), .pass = BUF_INIT(RENDER_TEXT_MAX),             \
		.recovery = BUF_INIT(RENDER_TEXT_MAX)                                              \
	}
void render_texts_done(struct render_texts *t);
/* The texts for a role and target; control != NULL: its values are the floor of a standby. If
 * upstream_conf is not NULL, a standby keeps the upstream that this text of postgresql.conf names.
 */
MUST_USE enum err_code render_all(struct pgctx *p, enum pg_role role,
	const struct pg_target *target, const struct buf *upstream_conf,
	const struct pg_control *control, struct render_texts *out, struct err *err);
/* The recovery settings that render_all writes for a target, as recovery_compare wants them;
 * without password and passfile. */
MUST_USE enum err_code render_recovery(
	struct pgctx *p, const struct pg_target *target, struct recovery *out, struct err *err);
/* The computed settings of a role, as they were before PostgreSQL had its say (settings_check.h);
 * without what the high-availability rules change while the server runs. A new object. */
MUST_USE enum err_code render_params(
	struct pgctx *p, enum pg_role role, json_t **out, struct err *err);
/* The same for this member's role after an upgrade to that major version. */
MUST_USE enum err_code render_params_for(
	const struct pgctx *p, int32_t major, json_t **out, struct err *err);
/* Of the server's program; its minor release is known once it was asked. */
int32_t render_version(const struct pgctx *p);
bool render_uses_base(const struct pgctx *p); /* no custom_conf: the original becomes *.base.conf */
bool render_loads_commit_module(const struct pgctx *p);
/* parameters.hba_file (key "pg_hba") or ident_file ("pg_ident") names another file than the one in
 * config_dir: it is the user's. */
bool render_file_moves(const struct pgctx *p, const char *key);
void render_recovery_names(struct buf *out); /* zero-terminated names of all recovery settings */
/* The signal file of a custom bootstrap's recovery_conf; NULL = none. */
const char *render_custom_signal(const struct pgctx *p);
/* A custom bootstrap keeps what its command left: signal files, postgresql.auto.conf. */
bool render_keeps_recovery(const struct pgctx *p);
/* Command line of the postmaster. */
MUST_USE enum err_code render_postmaster(struct pgctx *p, enum pg_role role,
	const struct pg_control *control, struct host_cmd *cmd, struct err *err);
/* hot_standby is off while a custom bootstrap recovers. */
bool render_hides(const struct pgctx *p);
/* What a new cluster's pg_hba.conf gets behind its own lines; "" = nothing, or it is replaced.
 * Rules that cannot be used are an error: without them it would let everybody in. */
MUST_USE enum err_code render_first_rules(const struct pgctx *p, struct buf *out, struct err *err);
/* One of them has settings or rules of its own. */
bool render_roles_differ(const struct pgctx *p, enum pg_role a, enum pg_role b);
/* Each line as a warning. */
void render_log_notes(const struct buf *notes);
/* The parameters that the files get for the present role; a new reference. */
MUST_USE enum err_code render_parameters(struct pgctx *p, json_t **out_params, struct err *err);
/* pending_restart.c. Which settings wait for a restart: the query, and its result into
 * p->pending_restart. */
void render_pending_sql(struct buf *out);
/* Has the server read its files within this time? */
bool render_loaded(const PGresult *res, int64_t since_ms);
void render_take_pending(struct pgctx *p, const PGresult *res);

/* held_workers.c */
bool render_holds_workers(const struct pgctx *p);
void render_add_holds(const struct pgctx *p, const json_t *params, struct host_cmd *postmaster);
void render_log_detached(const PGresult *res); /* of DETACH_SUBSCRIPTIONS_SQL */

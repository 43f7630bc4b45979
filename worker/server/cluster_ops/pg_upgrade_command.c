/* The request to pgregent-pgupgrade, and its response. The request has passwords, so it is passed
 * in the environment. Worker process. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "common/model/commit_module.h"
#include "worker/postgres/config/file_text.h"
#include "worker/postgres/config/parameters.h"
#include "worker/postgres/config/render.h"
#include "worker/postgres/config/syncfs.h"
#include "worker/server/backup/backup.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/task/task.h"

/* Returns the logins with which a replica tries to fetch the upgraded files from the leader. The
 * rewind user comes first: it may call pg_read_binary_file(), and is often the only user that
 * pg_hba.conf admits from a replica. */
static json_t *leader_connections(struct server *srv)
{
	struct pg_target leader;
	json_t *list = json_array();
	if (cluster_unlocked(srv->store->c) || !task_target_of(srv, srv->store->c->leader, &leader))
		return list;
	json_array_append_new(list, step_connection(&srv->pg, "rewind", leader.host, leader.port));
	json_array_append_new(
		list, step_connection(&srv->pg, "superuser", leader.host, leader.port));
	return list;
}

static json_t *member_names(const struct cluster *c)
{
	json_t *list = json_array();
	for (unsigned i = 0; i < c->member_count; i++)
		json_array_append_new(list, json_string(c->members[i].name));
	return list;
}

/* Returns the parameters that postgresql.conf would get for this major version. Parameters with a
 * null value or an invalid name are left out. */
static json_t *new_parameters(const struct pgctx *p, int32_t major)
{
	struct err err = ERR_INIT;
	json_auto_t *computed = NULL;
	json_t *texts = json_object(), *value;
	const char *name;
	if (render_params_for(p, major, &computed, &err) != ERR_OK) {
		log_warning("could not compute the settings of PostgreSQL %d: %s", (int)major,
			err.text);
		return texts;
	}
	json_object_foreach(computed, name, value)
	{
		AUTO(buf) text = BUF_INIT(LIMIT_IPC_FRAME);
		AUTO(buf) note = BUF_INIT(LIMIT_IPC_FRAME);
		if (json_is_null(value) || !conf_name_ok(name))
			continue;
		/* params_check() clamps a value that is out of range to the parameter's limit. */
		(void)params_check(name, value, major * 10000 + 99, false, &text, &note);
		json_object_set_new(texts, name, json_string(buf_str(&text)));
	}
	return texts;
}

json_t *pgu_check_options(const struct server *srv, const struct pg_upgrade *u, const json_t *body)
{
	const struct pg_upgrade *earlier = pgu_peek(srv->store->c);
	return json_pack("{s:b,s:b,s:b,s:o,s:s?,s:o?,s:o?}", PGU_OPTION_COMMIT_MODULE,
		commit_module_is_wanted(srv->pg.set->protect_commits, u->to), PGU_OPTION_SKIP_TRIAL,
		json_is_true(json_object_get(body, "skip_trial")), PGU_OPTION_ARCHIVE_READY,
		json_is_true(json_object_get(body, "archive_ready")), PGU_OPTION_PARAMETERS,
		new_parameters(&srv->pg, u->to), PGU_OPTION_CUSTOM_CONF,
		json_path_text(srv->pg.pg, "custom_conf"), PGU_OPTION_EARLIER,
		earlier != NULL ? pgu_encode(earlier) : NULL, PGU_OPTION_BACKUP,
		backup_configured(srv) ? json_pack("{s:s?}", PGU_BACKUP_FIELD_PROGRAM,
						 json_path_text(srv->g->tree, "backup.program"))
				       : NULL);
}

void pgu_command(struct server *srv, const char *mode, const struct pg_upgrade *u,
	const json_t *options, struct host_cmd *out)
{
	const struct pgctx *p = &srv->pg;
	char program[LIMIT_PATH] = "";
	char *slash = syncfs_program(program, sizeof(program)) ? strrchr(program, '/') : NULL;
	host_cmd_argf(out, "%.*s/pgregent-pgupgrade", slash != NULL ? (int)(slash - program) : 0,
		program);
	host_cmd_arg(out, mode);
	json_auto_t *request = json_pack("{s:s,s:s,s:s,s:s,s:s,s:b,s:o?,s:o,s:o,s:o,s:O?}",
		STEP_REQUEST_DATA_DIR, p->data_dir, PGU_REQUEST_CONFIG_DIR, p->config_dir,
		PGU_REQUEST_CONF_NAME, p->conf_name, STEP_REQUEST_RUNTIME_DIR,
		srv->g->welcome.runtime_dir, PGU_REQUEST_BIN_DIR, p->bin_dir, PGU_REQUEST_LEADS,
		str_eq(srv->store->c->leader, p->name), STEP_REQUEST_UPGRADE,
		u != NULL ? pgu_encode(u) : NULL, STEP_REQUEST_LOCAL,
		step_connection(p, "superuser", p->local_host, p->local_port), PGU_REQUEST_LEADER,
		leader_connections(srv), PGU_REQUEST_MEMBERS, member_names(srv->store->c),
		STEP_REQUEST_OPTIONS, options);
	AUTO_FREE char *text = request != NULL ? json_compact(request) : NULL;
	host_cmd_env(out, PGU_REQUEST_VARIABLE, text != NULL ? text : "");
}

json_t *pgu_response(const char *output, size_t len, const char *errors)
{
	return step_response("pgregent-pgupgrade", output, len, errors);
}

/* The request to pgregent-pgupgrade, and its response. The request has passwords, so it is passed
 * in the environment. Worker process. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "worker/postgres/config/syncfs.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/task.h"

/* The rewind user may read files, and pg_hba.conf often admits no other from a replica. */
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
		"data_dir", p->data_dir, "config_dir", p->config_dir, "conf_name", p->conf_name,
		"runtime_dir", srv->g->welcome.runtime_dir, "bin_dir", p->bin_dir, "leads",
		str_eq(srv->store->c->leader, p->name), "upgrade", u != NULL ? pgu_encode(u) : NULL,
		"local", step_connection(p, "superuser", p->local_host, p->local_port), "leader",
		leader_connections(srv), "members", member_names(srv->store->c), "options",
		options);
	AUTO_FREE char *text = request != NULL ? json_compact(request) : NULL;
	host_cmd_env(out, "PGREGENT_PG_UPGRADE", text != NULL ? text : "");
}

json_t *pgu_response(const char *output, size_t len, const char *errors)
{
	return step_response("pgregent-pgupgrade", output, len, errors);
}

/* The request to pgregent-pgupgrade, and its response. The request has passwords, so it is passed
 * in the environment. Worker process. */
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "common/dcs/pg_upgrade_key.h"
#include "common/ext/json.h"
#include "worker/postgres/client/conninfo.h"
#include "worker/postgres/config/syncfs.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/task.h"

json_t *step_connection(
	const struct pgctx *p, const char *section, const char *host, const char *port)
{
	static struct conninfo words; /* large */
	json_t *o = json_pack("{s:s,s:s,s:s}", "host", host, "port", port, "dbname", p->database);
	words.count = 0;
	bool ok = pgctx_auth_words(p, section, &words);
	for (unsigned i = 0; ok && i < words.count; i++) {
		if (pgc_knows(words.words[i].key))
			json_object_set_new(
				o, words.words[i].key, json_string(words.words[i].value));
	}
	return o;
}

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

json_t *step_response(const char *program, const char *output, size_t len, const char *errors)
{
	json_t *doc = len > 0 ? json_read(output, len, NULL) : NULL;
	if (json_path_str(doc, "outcome") != NULL && json_path_str(doc, "error") != NULL)
		return doc;
	json_decref(doc);
	char text[PGU_TEXT_BYTES - 40];
	str_copy_end(text, sizeof(text), errors != NULL ? errors : "");
	for (char *c = text; *c != '\0'; c++)
		*c = *c >= ' ' && *c <= '~' ? *c : ' ';
	return json_pack(
		"{s:s,s:s++}", "outcome", "try_again", "error", program, " gave no result: ", text);
}

json_t *pgu_response(const char *output, size_t len, const char *errors)
{
	return step_response("pgregent-pgupgrade", output, len, errors);
}

enum step_outcome step_outcome_of(const json_t *response)
{
	const char *word = json_path_str(response, "outcome");
	return str_eq(word, "ok") ? STEP_OK : str_eq(word, "failed") ? STEP_FAILED : STEP_TRY_AGAIN;
}

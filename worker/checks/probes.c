/* The connections of the checks, each made as the agent makes it after a failover, and what their
 * results mean. See checks.h. Worker process. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/ext/json.h"
#include "worker/checks/checks.h"
#include "worker/postgres/operations/identify.h"
#include "worker/server/backup/backup.h"

#define REPLY_BYTES (256 * 1024)

static const char rewind_query[] =
	"SELECT pg_catalog.bool_and(pg_catalog.has_function_privilege(f, 'EXECUTE'))"
	" FROM pg_catalog.unnest(ARRAY['pg_ls_dir(text,boolean,boolean)',"
	" 'pg_stat_file(text,boolean)', 'pg_read_binary_file(text)',"
	" 'pg_read_binary_file(text,bigint,bigint,boolean)']) f";

const char *checks_probe_label(const struct check_probe *probe, char out[static LIMIT_URL + 40])
{
	static const char *const labels[] = { [CHECK_SETTINGS] = "PostgreSQL's settings and pg_hba",
		[CHECK_REST] = "the REST API of ",
		[CHECK_REPLICATION] = "the replication login to ",
		[CHECK_REWIND] = "the rewind login to ",
		[CHECK_ETCD] = "the embedded etcd at ",
		[CHECK_LAYOUT] = "the location of the data directory" };
	snprintf(out, LIMIT_URL + 40, "%s%s", labels[probe->kind],
		probe->kind == CHECK_ETCD ? probe->url : probe->member);
	return out;
}

static void skip(struct check_probe *probe, const char *reason)
{
	char label[LIMIT_URL + 40];
	checks_skipped(probe->checks->doc, probe->checks->g->welcome.name,
		checks_probe_label(probe, label), "%s", reason);
	checks_probe_ended(probe);
}

/* ---- HTTP ---- */

/* Any status shows that the port is reached. */
static void on_reply(const struct http_reply *r, void *arg)
{
	struct check_probe *probe = arg;
	char label[LIMIT_URL + 40];
	if (r->status == 0 && !r->too_large)
		checks_found(probe->checks->doc,
			probe->kind == CHECK_REST ? FINDING_REST_UNREACHABLE
						  : FINDING_ETCD_UNREACHABLE,
			probe->checks->g->welcome.name, "could not reach %s: %s",
			checks_probe_label(probe, label), r->text);
	checks_probe_ended(probe);
}

static void begin_http(struct check_probe *probe, int64_t deadline_ms)
{
	const struct worker_base *g = probe->checks->g;
	struct raft_settings raft;
	struct err err = ERR_INIT;
	char url[LIMIT_URL + 16];
	json_auto_t *etcd = NULL;
	struct http_request req = { .method = "GET",
		.url = probe->url,
		.deadline_ms = deadline_ms,
		.connect_ms = deadline_ms - clock_boot_ms(),
		.fresh = true,
		.resolve_first = true,
		.reply_max = REPLY_BYTES };
	if (probe->kind == CHECK_REST) {
		peers_access(g->tree, &req);
	} else if (raft_read(&raft, json_object_get(g->tree, "raft"), &err) == ERR_OK) {
		etcd = raft_as_etcd3(&raft);
		snprintf(url, sizeof(url), "%s/version", probe->url);
		req.url = url;
		req.tls = (struct http_tls){ .cacert = json_path_str(etcd, "cacert"),
			.cert = json_path_str(etcd, "cert"),
			.key = json_path_str(etcd, "key"),
			.verify = HTTP_VERIFY_CHAIN };
	}
	(void)http_send(g->http, &req, on_reply, NULL, probe);
}

/* ---- PostgreSQL ---- */

static void login_failed(struct check_probe *probe, enum pgc_failure f, const char *text)
{
	struct checks *ck = probe->checks;
	const char *self = ck->g->welcome.name, *sqlstate = probe->conn.sqlstate;
	char label[LIMIT_URL + 40];
	/* libpq itself gives up when the server asks for a password and it has none. */
	bool refused = f == PGC_REFUSED || strstr(text, "fe_sendauth") != NULL;
	/* Class 53 is a server without a free connection, which says nothing about the login. */
	if (refused && !str_starts(sqlstate, "53"))
		checks_found(ck->doc,
			strstr(text, "pg_hba.conf") != NULL ? FINDING_HBA_LOCKS_OUT
							    : FINDING_LOGIN_REFUSED,
			self, "%s fails: %s", checks_probe_label(probe, label), text);
	else if (probe->kind == CHECK_REPLICATION && (f == PGC_CONNECT || f == PGC_TIMEOUT))
		checks_found(ck->doc, FINDING_POSTGRES_UNREACHABLE, self,
			"could not reach PostgreSQL on %s at port %s of %s: %s", probe->member,
			pgc_params_get(&probe->conn.params, "port"),
			pgc_params_get(&probe->conn.params, "host"), text);
	else
		checks_skipped(ck->doc, self, checks_probe_label(probe, label), "%s", text);
}

static void on_result(struct pgc *c, enum pgc_failure f, PGresult *res, const char *text, void *arg)
{
	struct check_probe *probe = arg;
	struct checks *ck = probe->checks;
	const char *value = f == PGC_OK && PQntuples(res) == 1 ? PQgetvalue(res, 0, 0) : "";
	(void)c;
	if (probe->kind == CHECK_SETTINGS) {
		json_auto_t *result = json_read_repaired(value);
		if (result == NULL) {
			skip(probe,
				f != PGC_OK ? text : "the result of the query is not valid JSON");
			return;
		}
		checks_of_postgres(ck, result);
	} else if (f != PGC_OK) {
		login_failed(probe, f, text);
	} else if (probe->kind == CHECK_REWIND && str_eq(value, "f")) {
		checks_found(ck->doc, FINDING_REWIND_NOT_PERMITTED, ck->g->welcome.name,
			"the rewind user may not read files on %s", probe->member);
	} else if (probe->kind == CHECK_REPLICATION) {
		checks_note_round_trip(probe);
	}
	checks_probe_ended(probe);
}

static bool configure_login(struct check_probe *probe)
{
	const struct pgctx *pg = &probe->checks->server->pg;
	struct pg_target to = { .kind = TARGET_MEMBER };
	if (!pgctx_parse_url(probe->url, to.host, sizeof(to.host), to.port, sizeof(to.port)) ||
		to.host[0] == '\0' || to.port[0] == '\0')
		return false;
	return probe->kind == CHECK_REPLICATION
		       ? identify_configure(pg, &probe->conn, &to)
		       : pgctx_params_remote(pg, &probe->conn, "rewind", "", to.host, to.port);
}

static void begin_sql(struct check_probe *probe, int64_t deadline_ms)
{
	const struct server *srv = probe->checks->server;
	struct err err = ERR_INIT;
	const char *sql = probe->kind == CHECK_SETTINGS ? checks_settings_query
			  : probe->kind == CHECK_REWIND ? rewind_query
							: "IDENTIFY_SYSTEM";
	pgc_init(&probe->conn, &probe->checks->g->loop, "checks");
	if (probe->kind == CHECK_SETTINGS && srv->pg.state != PG_STATE_RUNNING) {
		skip(probe, "PostgreSQL does not run");
		return;
	}
	if (probe->kind == CHECK_SETTINGS) {
		pgctx_params_local(&srv->pg, &probe->conn, "2000");
	} else if (!configure_login(probe)) {
		skip(probe, "its member key has no usable conn_url");
		return;
	}
	if (pgc_exec(&probe->conn, sql, NULL, 0, deadline_ms, on_result, probe, &err) != ERR_OK)
		skip(probe, err.text);
}

/* ---- the data directory ---- */

static void on_layout(struct host *h, const struct host_reply *r, void *arg)
{
	struct check_probe *probe = arg;
	struct checks *ck = probe->checks;
	json_auto_t *doc = backup_response(ck->server, r->data, r->data_len, r->text);
	const char *obstacle = json_path_str(doc, LAYOUT_FIELD_OBSTACLE);
	(void)h;
	if (obstacle == NULL) {
		skip(probe, json_path_str(doc, STEP_FIELD_ERROR));
		return;
	}
	if (obstacle[0] != '\0')
		checks_found(ck->doc,
			backup_configured(ck->server) ? FINDING_LAYOUT_NO_RESTORE
						      : FINDING_LAYOUT_NO_UPGRADE,
			ck->g->welcome.name, "%s", obstacle);
	checks_probe_ended(probe);
}

/* The worker must not access the data directory, so the program of a restore does. */
static void begin_layout(struct check_probe *probe, int64_t deadline_ms)
{
	struct server *srv = probe->checks->server;
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	backup_command(srv, BACKUP_JOB_LAYOUT, NULL, NULL, &cmd);
	host_job(&srv->host, "pgregent-layout", &cmd, "/", JOB_KEEP_STDOUT | JOB_DIES_WITH_US,
		deadline_ms - clock_boot_ms(), 0, on_layout, probe);
}

void checks_probe_begin(struct check_probe *probe, int64_t deadline_ms)
{
	if (probe->kind == CHECK_LAYOUT)
		begin_layout(probe, deadline_ms);
	else if (probe->kind != CHECK_REST && probe->kind != CHECK_ETCD)
		begin_sql(probe, deadline_ms);
	else if (str_starts(probe->url, "http://") || str_starts(probe->url, "https://"))
		begin_http(probe, deadline_ms);
	else
		skip(probe, "its member key has no usable api_url");
}

/* Copies the settings that the operations on PostgreSQL need into their context: paths, names and
 * addresses. Worker process. */
#include "worker/config/pg_context.h"

#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/config/load/setting.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/postgres/config/address.h"
#include "worker/server/backup/backup.h"
#include "worker/server/health/hang.h"

static void address_url(
	char *out, size_t len, const char *scheme, const char *address, int port, const char *path)
{
	char host[LIMIT_URL];
	int p;
	out[0] = '\0';
	if (address == NULL || !local_split_address(address, port, host, sizeof(host), &p))
		return;
	char *comma = strchr(host, ',');
	if (comma != NULL)
		*comma = '\0';
	bool v6 = strchr(host, ':') != NULL;
	/* Without a port of its own the address has the scheme's. */
	char port_text[16] = "";
	if (p > 0)
		snprintf(port_text, sizeof(port_text), ":%d", p);
	if (!str_format(out, len, "%s://%s%s%s%s/%s", scheme, v6 ? "[" : "", host, v6 ? "]" : "",
		    port_text, path))
		log_error("address %s is too long", address);
}

static void absolute(char *out, size_t len, const char *path)
{
	char cwd[PATH_MAX];
	if (path[0] == '/' || getcwd(cwd, sizeof(cwd)) == NULL)
		str_copy_or_empty(out, len, path);
	else if (!str_format(out, len, "%s/%s", cwd, path))
		out[0] = '\0';
}

void config_set_connections(struct server *srv)
{
	pgctx_params_local(&srv->pg, &srv->probe.conn, "2000");
	pgctx_params_local_repl(&srv->pg, &srv->probe.repl);
	hang_configure(srv);
}

void config_fill_pgctx(struct config *cf)
{
	struct pgctx *p = &cf->server->pg;
	const json_t *pg = cf->pg_section;
	const char *listen = json_path_str(cf->local.tree, "postgresql.listen");
	const char *text = json_path_text(pg, "bin_dir");
	p->pg = pg;
	p->settings_serial++;
	p->bootstrap = backup_bootstrap_peek(cf->server);
	p->standby =
		cf->g->set.standby_cluster ? json_object_get(cf->dynamic, "standby_cluster") : NULL;
	if (p->standby != NULL && cf->container_standby != NULL)
		p->standby = cf->container_standby;
	p->set = &cf->g->set;
	memcpy(p->name, cf->g->welcome.name, sizeof(p->name));
	memcpy(p->scope, cf->g->welcome.scope, sizeof(p->scope));
	memcpy(p->data_dir, cf->g->welcome.data_dir, sizeof(p->data_dir));
	str_copy_or_empty(p->bin_dir, sizeof(p->bin_dir), text);
	text = json_path_text(pg, "config_dir");
	absolute(p->config_dir, sizeof(p->config_dir), text != NULL ? text : p->data_dir);
	snprintf(p->database, sizeof(p->database), "%s",
		setting_text_peek(pg, "postgresql.database"));
	snprintf(p->conf_name, sizeof(p->conf_name), "%s",
		setting_text_peek(pg, "postgresql.config_base_name"));
	text = json_path_text(pg, "pgpass");
	const struct passwd *pw = text == NULL ? getpwuid(geteuid()) : NULL;
	char path[LIMIT_PATH];
	snprintf(path, sizeof(path), "%s%s",
		text != NULL ? text
		: pw != NULL ? pw->pw_dir
			     : "/tmp",
		text != NULL ? "" : "/pgpass");
	absolute(p->pgpass, sizeof(p->pgpass), path);
	char url[LIMIT_URL];
	text = json_path_text(cf->local.tree, "postgresql.connect_address");
	address_url(url, sizeof(url), "postgres", text != NULL ? text : listen,
		text != NULL ? 0 : 5432, p->database);
	address_configure(p, listen, url);
	address_url(p->proxy_url, sizeof(p->proxy_url), "postgres",
		json_path_text(cf->local.tree, "postgresql.proxy_address"), 0, p->database);
	const char *rest = json_path_text(cf->local.tree, "restapi.connect_address");
	const char *cert = json_path_text(cf->local.tree, "restapi.certfile");
	address_url(cf->g->api_url, sizeof(cf->g->api_url), cert != NULL ? "https" : "http",
		rest != NULL ? rest : json_path_text(cf->local.tree, "restapi.listen"), 8008,
		"patroni");
	config_set_connections(cf->server);
}

/* The cluster "main" that Debian's package of PostgreSQL creates and starts on port 5432. It is
 * stopped only if it is proven to be unused, and none of its files is deleted. pgregent-setup. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/core/child.h"
#include "common/core/file.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/session_options.h"
#include "worker/programs/setup/setup.h"

#define LIST_MS	     30000
#define LIST_MAX     (1024 * 1024)
#define DEFAULTS_DIR "/etc/postgresql-common/createcluster.d"
/* The directory belongs to postgres. Unlike a redirection, sed does not write through a link. */
#define NOT_AT_BOOT "sed -i s/^auto/manual/ /etc/postgresql/%d/%s/start.conf"

/* Returns the first sign of use, or "". All objects of initdb have an OID below 16384. */
static const char use_sql[] =
	"SELECT CASE WHEN pg_is_in_recovery() THEN 'it is a standby'"
	" WHEN EXISTS (SELECT FROM pg_database WHERE oid >= 16384"
	"  OR datallowconn AND datname NOT IN ('postgres', 'template1')) THEN 'it has a database'"
	" WHEN EXISTS (SELECT FROM pg_depend WHERE objid >= 16384)"
	"  OR EXISTS (SELECT FROM pg_namespace WHERE oid >= 16384)"
	"  OR EXISTS (SELECT FROM pg_largeobject_metadata) THEN 'it has tables or other objects'"
	" WHEN EXISTS (SELECT FROM pg_authid WHERE oid >= 16384 OR rolpassword IS NOT NULL)"
	"  THEN 'it has a role or a password'"
	" WHEN EXISTS (SELECT FROM pg_replication_slots) THEN 'it has a replication slot'"
	" WHEN EXISTS (SELECT FROM pg_stat_activity WHERE client_port IS NOT NULL"
	"  AND application_name <> current_setting('application_name')) THEN 'it has a client'"
	" WHEN current_setting('listen_addresses') <> 'localhost'"
	"  THEN 'its listen_addresses was changed' ELSE '' END";

struct debian_cluster {
	char name[LIMIT_NAME], socket_dir[LIMIT_PATH], port[16];
	int major;
	bool runs;
};

/* Perl prints a number with or without quotes, depending on how it was last used. */
static int number_at(const json_t *row, const char *key)
{
	int64_t number = 0;
	return (int)(str_to_i64(json_path_or_empty(row, key), &number) ? number
								       : json_path_int(row, key));
}

/* If several clusters have this node's port, the one that runs is taken. */
static bool find_on_port(const struct setup *s, struct debian_cluster *c)
{
	AUTO(buf) text = BUF_INIT(LIST_MAX);
	const char *argv[] = { "pg_lsclusters", "--json", NULL };
	/* It opens paths that the user postgres can choose, so it must not run as root. */
	struct child list = { .argv = argv, .prepare = drop_and_detach };
	if (access("/etc/postgresql", F_OK) != 0 ||
		child_run(&list, LIST_MS, &text, NULL) != ERR_OK)
		return false;
	json_auto_t *all = json_loads(buf_str(&text), 0, NULL);
	snprintf(c->port, sizeof(c->port), "%d", s->o.port);
	for (size_t i = 0; i < json_array_size(all) && !c->runs; i++) {
		const json_t *row = json_array_get(all, i);
		const char *name = json_path_or_empty(row, "cluster");
		bool runs = json_truthy(json_path(row, "running"));
		bool starts = str_eq(json_path_str(row, "start"), "auto");
		if (number_at(row, "port") != s->o.port || !registry_name_ok(name) ||
			!(runs || starts))
			continue;
		c->runs = runs;
		c->major = number_at(row, "version");
		snprintf(c->name, sizeof(c->name), "%s", name);
		snprintf(c->socket_dir, sizeof(c->socket_dir), "%s",
			json_path_or_empty(row, "socketdir"));
	}
	return c->major != 0;
}

static enum err_code check_database(
	const struct setup *s, const struct debian_cluster *c, const char *name, struct err *err)
{
	const struct sql_word words[] = { { "host", c->socket_dir }, { "port", c->port },
		{ "user", s->user }, { "dbname", name }, { "application_name", "pgregent-setup" },
		{ "options", SESSION_OPTIONS }, { 0 } };
	PGconn *conn = sql_open(NULL, words);
	PGresult *result = sql_run(conn, use_sql, SQL_SHORT_MS);
	const char *use =
		PQntuples(result) == 1 ? PQgetvalue(result, 0, 0) : "it could not be inspected";
	enum err_code rc = use[0] == '\0' ? ERR_OK : err_set(err, ERR_CONFLICT, 0, "%s", use);
	PQclear(result);
	PQfinish(conn);
	return rc;
}

static const char *unit_of(int major)
{
	static char unit[48];
	snprintf(unit, sizeof(unit), "postgresql@%d-main.service", major);
	return unit;
}

static enum err_code check_unused(
	const struct setup *s, const struct debian_cluster *c, struct err *err)
{
	if (!service_is_used(s))
		return err_set(err, ERR_CONFLICT, 0, "this node is not set up as a service");
	if (!str_eq(c->name, "main"))
		return err_set(err, ERR_CONFLICT, 0, "no package has created it");
	if (!unit_is_active(unit_of(c->major)))
		return err_set(err, ERR_CONFLICT, 0, "systemd has not started it");
	/* These variables would lead to another server. */
	(void)unsetenv("PGSERVICE");
	(void)unsetenv("PGHOSTADDR");
	enum err_code rc = check_database(s, c, "postgres", err);
	return rc == ERR_OK ? check_database(s, c, "template1", err) : rc;
}

static enum err_code refuse(
	const struct setup *s, const struct debian_cluster *c, const char *why, struct err *err)
{
	return err_set(err, ERR_CONFLICT, 0,
		"port %d is in use by Debian's cluster %d/%s, which is left running because %s. %s another --port, or stop it with: " NOT_AT_BOOT
		" && pg_ctlcluster %d %s stop",
		s->o.port, c->major, c->name, why,
		s->first ? "Take it over with --adopt, choose" : "Choose", c->major, c->name,
		c->major, c->name);
}

void debian_cluster_inspect(struct setup *s)
{
	struct debian_cluster c = { .major = 0 };
	struct err use = ERR_INIT;
	if (!find_on_port(s, &c))
		return;
	if (!c.runs)
		fprintf(stderr,
			"Warning: Debian's cluster %d/%s will take port %d at the next boot. Prevent that with: " NOT_AT_BOOT
			"\n",
			c.major, c.name, s->o.port, c.major, c.name);
	else if (check_unused(s, &c, &use) == ERR_OK)
		s->unused.cluster_major = c.major;
}

bool debian_cluster_explains_port(const struct setup *s, struct err *err)
{
	struct debian_cluster c = { .major = 0 };
	struct err use = ERR_INIT;
	return find_on_port(s, &c) && c.runs && check_unused(s, &c, &use) != ERR_OK &&
	       refuse(s, &c, use.text, err) != ERR_OK;
}

static enum err_code write_text(const char *path, const char *text, struct err *err)
{
	return file_write(path, text, strlen(text), (struct file_options){ .mode = 0644 }, err);
}

/* The server is stopped last, because a repeated command can inspect only one that runs. */
enum err_code debian_cluster_stop(const struct setup *s, struct err *err)
{
	char path[64];
	int major = s->unused.cluster_major;
	/* Somebody may have begun to use it while this command waited for the other nodes. */
	if (debian_cluster_explains_port(s, err))
		return err->code;
	snprintf(path, sizeof(path), "/etc/postgresql/%d/main/start.conf", major);
	AUTO_ROOT in_cluster = root_for_new_file(ROOT_MANAGES_SERVICES, path);
	enum err_code rc =
		write_text(path, "# pgregent uses the port of this cluster.\nmanual\n", err);
	AUTO_ROOT root = root_for(ROOT_MANAGES_SERVICES);
	if (rc != ERR_OK || file_make_dir(DEFAULTS_DIR, 0755, err) != ERR_OK ||
		write_text(DEFAULTS_DIR "/pgregent.conf",
			"# Written by pgregent, so that a new major version starts no server.\n"
			"create_main_cluster = false\n",
			err) != ERR_OK ||
		unit_turn_off(unit_of(major), err) != ERR_OK)
		return err->code;
	printf("Stopped and disabled Debian's empty cluster; pg_dropcluster %d main deletes it.\n",
		major);
	return ERR_OK;
}

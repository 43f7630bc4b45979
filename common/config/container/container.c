/* Spilo's variables as a configuration tree. See container.h. */
#include "common/config/container/container.h"

#include <string.h>

#include "common/config/container/container_backup.h"
#include "common/config/load/env.h"
#include "common/config/value.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/ext/yaml.h"
#include "common/model/stores.h"

#define RAFT_PORT 2222

static const struct {
	const char *name, *path;
} texts[] = {
	{ "SCOPE", "scope" },
	{ "PGUSER_SUPERUSER", "postgresql.authentication.superuser.username" },
	{ "PGPASSWORD_SUPERUSER", "postgresql.authentication.superuser.password" },
	{ "PGUSER_STANDBY", "postgresql.authentication.replication.username" },
	{ "PGPASSWORD_STANDBY", "postgresql.authentication.replication.password" },
	{ "RESTAPI_CONNECT_ADDRESS", "restapi.connect_address" },
	{ "PG_CONNECT_ADDRESS", "postgresql.connect_address" },
	{ "CALLBACK_SCRIPT", "postgresql.callbacks.on_start" },
	{ "CALLBACK_SCRIPT", "postgresql.callbacks.on_stop" },
	{ "CALLBACK_SCRIPT", "postgresql.callbacks.on_role_change" },
};

const char *container_var(char *const *env, const char *name)
{
	size_t n = strlen(name);
	for (; *env != NULL; env++) {
		if (strncmp(*env, name, n) == 0 && (*env)[n] == '=')
			return (*env)[n + 1] != '\0' ? *env + n + 1 : NULL;
	}
	return NULL;
}

enum err_code container_asked(char *const *env, bool *out, struct err *err)
{
	const char *v = container_var(env, "PGREGENT_CONTAINER");
	*out = false;
	if (v == NULL || value_parse_bool(v, out))
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0, "PGREGENT_CONTAINER=%s: on or off is allowed", v);
}

/* ---- pieces ---- */

static void put(struct container *c, const char *path, json_t *v)
{
	env_set(c->tree, path, v);
}

void container_wrong(struct container *c, const char *fmt, ...)
{
	va_list ap;
	if (c->found.len > 0)
		buf_adds(&c->found, "; ");
	va_start(ap, fmt);
	buf_addv(&c->found, fmt, ap);
	va_end(ap);
}

static int port(struct container *c, const char *name, int def)
{
	const char *v = container_var(c->env, name);
	int64_t n = def;
	if (v != NULL && strstr(v, "://") != NULL)
		return def; /* Kubernetes sets it for a service of that name */
	if (v != NULL && (!str_to_i64(v, &n) || n < 1 || n > 65535)) {
		container_wrong(c, "%s=%s: a port from 1 to 65535 is allowed", name, v);
		return def;
	}
	return (int)n;
}

static void add_addresses(struct container *c)
{
	const char *pod = container_var(c->env, "POD_IP");
	const char *host = pod != NULL ? pod : c->host->address;
	const char *form = strchr(host, ':') != NULL ? "[%s]:%d" : "%s:%d";
	int api = port(c, "APIPORT", 8008), pg = port(c, "PGPORT", 5432);
	put(c, "name", json_string(c->host->name));
	put(c, "restapi.listen", json_sprintf("*:%d", api));
	put(c, "restapi.connect_address", json_sprintf(form, host, api));
	put(c, "postgresql.listen", json_sprintf("*:%d", pg));
	put(c, "postgresql.connect_address", json_sprintf(form, host, pg));
}

static void add_places(struct container *c)
{
	const char *home = container_var(c->env, "PGHOME");
	const char *root = container_var(c->env, "PGROOT"), *data = container_var(c->env, "PGDATA"),
		   *version = container_var(c->env, "PGVERSION");
	if (data != NULL)
		put(c, "postgresql.data_dir", json_string(data));
	else if (root != NULL)
		put(c, "postgresql.data_dir", json_sprintf("%s/data", root));
	else
		put(c, "postgresql.data_dir",
			json_sprintf(
				"%s/pgdata/pgroot/data", home != NULL ? home : "/home/postgres"));
	if (version != NULL && !str_eq(version, c->host->pg_version))
		container_wrong(c, "PGVERSION=%.16s: this image has PostgreSQL %s", version,
			c->host->pg_version[0] != '\0' ? c->host->pg_version
						       : "in another location");
	if (c->host->pg_version[0] != '\0')
		put(c, "postgresql.bin_dir",
			json_sprintf("/usr/lib/postgresql/%s/bin", c->host->pg_version));
	/* On a file system that lasts as long as the container, and outside of the data. */
	put(c, "postgresql.pgpass", json_string("/run/postgresql/pgpass"));
}

/* Who may log in. md5 takes passwords of either kind: a volume of Spilo may have old ones. */
static void add_access(struct container *c)
{
	json_t *hba = json_pack("[s,s,s]", "local all all trust", "host all all 127.0.0.1/32 md5",
		"host all all ::1/128 md5");
	bool needs_tls = container_add_tls(c);
	bool asked =
		container_under_operator(c->env) || container_var(c->env, "ALLOW_NOSSL") != NULL;
	if (needs_tls)
		json_array_append_new(hba, json_string("hostnossl all all all reject"));
	/* "all" does not match replication, which a certificate alone leaves open, as in 0.1.0. */
	if (needs_tls && asked)
		json_array_append_new(hba, json_string("hostnossl replication all all reject"));
	json_array_append_new(hba, json_string("host replication all all md5"));
	json_array_append_new(hba, json_string("host all all all md5"));
	put(c, "postgresql.pg_hba", hba);
	put(c, "postgresql.use_unix_socket", json_true());
	put(c, "postgresql.authentication.superuser.username", json_string("postgres"));
	put(c, "postgresql.authentication.replication.username", json_string("standby"));
}

static void add_bootstrap(struct container *c)
{
	const char *locale = container_var(c->env, "INITDB_LOCALE");
	const char *admin = container_var(c->env, "PGUSER_ADMIN"),
		   *password = container_var(c->env, "PGPASSWORD_ADMIN");
	const char *owners[] = { container_var(c->env, "PGUSER_SUPERUSER"),
		container_var(c->env, "PGUSER_STANDBY") };
	static const char *const defaults[] = { "postgres", "standby" };
	for (unsigned i = 0; i < ARRAY_LEN(owners) && password != NULL && admin != NULL; i++) {
		if (str_eq(admin, owners[i] != NULL ? owners[i] : defaults[i]))
			container_wrong(c,
				"PGUSER_ADMIN=%s is a role that the agent uses, and its password would change: choose another name",
				admin);
	}
	if (locale == NULL)
		locale = "en_US";
	put(c, "bootstrap.initdb",
		json_pack("[{s:s},{s:o},s]", "encoding", "UTF8", "locale",
			json_sprintf(strchr(locale, '.') != NULL ? "%s" : "%s.UTF-8", locale),
			"data-checksums"));
	put(c, "bootstrap.dcs.maximum_lag_on_failover", json_integer(33554432));
	put(c, "bootstrap.dcs.postgresql.use_pg_rewind", json_true());
	if (password != NULL)
		put(c, "bootstrap.admin",
			json_pack("{s:s,s:s}", "username", admin != NULL ? admin : "admin",
				"password", password));
	else if (admin != NULL)
		buf_adds(c->notes, "PGUSER_ADMIN has no effect without PGPASSWORD_ADMIN\n");
}

/* Without a host there is no section at all: a port alone makes a cluster that follows nobody, and
 * never takes a write. */
static void add_standby(struct container *c)
{
	const char *host = container_var(c->env, "STANDBY_HOST"),
		   *slot = container_var(c->env, "STANDBY_PRIMARY_SLOT_NAME");
	if (host == NULL)
		return;
	put(c, "bootstrap.dcs.standby_cluster.host", json_string(host));
	if (container_var(c->env, "STANDBY_PORT") != NULL)
		put(c, "bootstrap.dcs.standby_cluster.port",
			json_integer(port(c, "STANDBY_PORT", 5432)));
	if (slot != NULL)
		put(c, "bootstrap.dcs.standby_cluster.primary_slot_name", json_string(slot));
}

/* A quarter of a limited container, a fifth of a pod's; without a limit PostgreSQL's own default.
 */
static void add_memory(struct container *c)
{
	bool pod = container_var(c->env, "KUBERNETES_SERVICE_HOST") != NULL;
	if (c->host->memory_mb > 0)
		put(c, "postgresql.parameters.shared_buffers",
			json_sprintf("%lldMB", (long long)c->host->memory_mb / (pod ? 5 : 4)));
	if (c->host->shm_mb >= 0 && c->host->shm_mb <= 64)
		buf_addf(c->notes,
			"/dev/shm has %lld MB: parallel queries need more and then fail with \"could not resize shared memory segment\"; use docker run --shm-size=1g, or shm_size in a compose file\n",
			(long long)c->host->shm_mb);
}

/* ---- the store ---- */

static void set_store(struct container *c, json_t *tree, const char *store)
{
	for (int pass = 0; pass < 2; pass++) {
		for (char *const *e = c->env; *e != NULL; e++) {
			char name[LIMIT_NAME], section[32];
			const char *eq = strchr(*e, '='), *cut = strchr(*e, '_');
			if (eq == NULL || cut == NULL || cut > eq || eq[1] == '\0' ||
				!str_copy_n(name, sizeof(name), *e, (size_t)(eq - *e)) ||
				!str_copy_n(section, sizeof(section), *e, (size_t)(cut - *e)) ||
				!str_eq_nocase(section, store))
				continue;
			if (str_ends(name, "_DISCOVERY_DOMAIN") &&
				!str_format(name, sizeof(name), "%s_SRV", section))
				continue;
			env_set_store(tree, name, eq + 1, pass == 1);
		}
	}
}

/* The pods of a Spilo cluster find each other by these labels. */
static void add_kubernetes(struct container *c)
{
	const char *pod = container_var(c->env, "POD_IP"),
		   *space = container_var(c->env, "POD_NAMESPACE");
	json_t *k = json_pack("{s:{s:s},s:s,s:s,s:s,s:s,s:b}", "labels", "application", "spilo",
		"scope_label", "version", "role_label", "spilo-role", "leader_label_value",
		"master", "standby_leader_label_value", "master", "bypass_api_service", 1);
	if (container_var(c->env, "KUBERNETES_USE_CONFIGMAPS") == NULL) {
		json_object_set_new(k, "use_endpoints", json_true());
		json_object_set_new(k, "pod_ip", json_string(pod != NULL ? pod : c->host->address));
		json_object_set_new(k, "ports",
			json_pack("[{s:i,s:s}]", "port", port(c, "PGPORT", 5432), "name",
				"postgresql"));
	}
	put(c, "kubernetes", k);
	json_auto_t *given = json_object();
	set_store(c, given, "kubernetes");
	/* Labels are given as a whole. */
	json_object_update(k, json_object_get(given, "kubernetes"));
	if (space != NULL)
		put(c, "namespace", json_string(space));
}

/* One section, in Spilo's order. */
static void add_store(struct container *c)
{
	static const char *const order[] = { "zookeeper", "exhibitor", "consul", "etcd3", "etcd" };
	const char *space = container_var(c->env, "NAMESPACE");
	if (container_var(c->env, "DCS_ENABLE_KUBERNETES_API") != NULL) {
		add_kubernetes(c);
	} else {
		for (unsigned i = 0; i < ARRAY_LEN(order); i++) {
			json_auto_t *one = json_object();
			set_store(c, one, order[i]);
			if (json_object_size(one) == 0)
				continue;
			json_object_update(c->tree, one);
			break;
		}
	}
	if (space != NULL && !str_eq(space, "default"))
		put(c, "namespace", json_string(space));
}

/* ---- all ---- */

static void add_texts(struct container *c)
{
	for (unsigned i = 0; i < ARRAY_LEN(texts); i++) {
		const char *v = container_var(c->env, texts[i].name);
		if (v != NULL)
			put(c, texts[i].path, json_string(v));
	}
}

/* A misspelled password would leave the role without one. */
static void tell_unknown(struct container *c)
{
	static const char *const families[] = { "PGUSER_", "PGPASSWORD_" };
	static const char *const users[] = { "SUPERUSER=", "STANDBY=", "ADMIN=" };
	for (char *const *e = c->env; *e != NULL; e++) {
		for (unsigned f = 0; f < ARRAY_LEN(families); f++) {
			bool known = !str_starts(*e, families[f]);
			for (unsigned u = 0; u < ARRAY_LEN(users); u++)
				known |= str_starts(
					*e + (known ? 0 : strlen(families[f])), users[u]);
			if (!known)
				container_wrong(c,
					"%.*s is not known: %s goes before SUPERUSER, STANDBY and ADMIN",
					(int)strcspn(*e, "="), *e, families[f]);
		}
	}
}

enum err_code container_tree(char *const *env, const struct container_host *h, json_t **out,
	struct buf *notes, struct err *err)
{
	struct container c = { .env = env,
		.host = h,
		.tree = json_object(),
		.notes = notes,
		.found = BUF_INIT(65536) };
	add_addresses(&c);
	add_places(&c);
	add_access(&c);
	add_bootstrap(&c);
	add_standby(&c);
	add_memory(&c);
	add_store(&c);
	container_add_backup(&c);
	container_add_spilo(&c);
	add_texts(&c);
	tell_unknown(&c);
	enum err_code rc = ERR_OK;
	if (c.found.len > 0 || c.found.failed) {
		rc = err_set(err, ERR_INVAL, 0, "%s", buf_str(&c.found));
		json_decref(c.tree);
		c.tree = NULL;
	}
	buf_done(&c.found);
	*out = c.tree;
	return rc;
}

static void drop_nulls(json_t *v, int depth)
{
	const char *key;
	json_t *one;
	void *tmp;
	if (!json_is_object(v) || depth > LIMIT_JSON_DEPTH)
		return;
	json_object_foreach_safe(v, tmp, key, one)
	{
		if (json_is_null(one))
			json_object_del(v, key);
		else
			drop_nulls(one, depth + 1);
	}
}

enum err_code container_over(char *const *env, json_t **out, struct err *err)
{
	static const char *const names[] = { "SPILO_CONFIGURATION", "PATRONI_CONFIGURATION" };
	const char *name = names[container_var(env, names[0]) == NULL];
	const char *text = container_var(env, name);
	*out = NULL;
	if (text == NULL)
		return ERR_OK;
	json_t *v = yaml_read(text, strlen(text), err);
	if (v == NULL)
		return err_wrap(err, "%s", name);
	if (!json_is_object(v)) {
		json_decref(v);
		return err_set(err, ERR_PARSE, 0, "%s is not a mapping", name);
	}
	drop_nulls(v, 0);
	*out = v;
	return ERR_OK;
}

void container_fill_raft(json_t *tree, const json_t *base)
{
	json_t *raft = json_object_get(tree, "raft");
	const char *data = json_path_str(tree, "postgresql.data_dir");
	if (!json_is_object(raft))
		return;
	/* An empty one is an answer: no vote. */
	if (json_object_get(raft, "self_addr") == NULL)
		json_object_set_new(raft, "self_addr",
			json_sprintf("%s:%d", json_path_str(base, "name"), RAFT_PORT));
	if (json_object_get(raft, "data_dir") != NULL || data == NULL)
		return;
	size_t n = strlen(data);
	while (n > 1 && data[n - 1] == '/')
		n--;
	while (n > 0 && data[n - 1] != '/')
		n--;
	json_object_set_new(raft, "data_dir", json_sprintf("%.*sraft", (int)n, data));
}

void container_missing(const json_t *tree, struct buf *found)
{
	static const struct {
		const char *path, *instead, *text;
	} rows[] = {
		{ "scope", NULL, "SCOPE is not set: the name of the cluster" },
		{ "postgresql.authentication.superuser.password",
			"postgresql.authentication.superuser.sslcert",
			"PGPASSWORD_SUPERUSER is not set" },
		{ "postgresql.authentication.replication.password",
			"postgresql.authentication.replication.sslcert",
			"PGPASSWORD_STANDBY is not set" },
	};
	bool store = false;
	for (unsigned i = 0; i < store_name_count; i++)
		store |= json_object_get(tree, store_names[i].name) != NULL;
	for (unsigned i = 0; i < ARRAY_LEN(rows); i++) {
		const char *v = json_path_str(tree, rows[i].path);
		if ((v == NULL || v[0] == '\0') &&
			(rows[i].instead == NULL || json_path_str(tree, rows[i].instead) == NULL))
			buf_addf(found, "%s%s", found->len > 0 ? "; " : "", rows[i].text);
	}
	if (!store)
		buf_addf(found, "%sno DCS is configured: set ETCD3_HOSTS, for example",
			found->len > 0 ? "; " : "");
}

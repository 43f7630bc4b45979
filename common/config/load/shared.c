/* See shared.h. */
#include "common/config/load/shared.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/config/load/local.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"

#define NAMES_BYTES 900 /* with the virtual IP they fit into struct raft_settings */

/* ---- names ---- */

bool shared_is_host_name(const char *name)
{
	static const char allowed[] =
		"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-.";
	struct in6_addr ip;
	const char *labels = str_starts(name, "*.") ? name + 2 : name;
	return inet_pton(AF_INET6, name, &ip) == 1 ||
	       (labels[0] != '\0' && strchr("-.", labels[0]) == NULL && strlen(name) <= 253 &&
		       labels[strspn(labels, allowed)] == '\0' && strstr(labels, "..") == NULL &&
		       !str_ends(labels, "."));
}

static void join_names(const json_t *names, struct buf *out)
{
	size_t count = json_is_array(names) ? json_array_size(names) : names != NULL;
	for (size_t i = 0; i < count; i++) {
		const char *text =
			json_string_value(json_is_array(names) ? json_array_get(names, i) : names);
		for (text = text != NULL ? text : "?"; *(text += strspn(text, ", ")) != '\0';) {
			size_t len = strcspn(text, ", ");
			buf_addf(out, "%s%.*s", out->len > 0 ? "," : "", (int)len, text);
			text += len;
		}
	}
}

enum err_code shared_check_names(const char *key, const json_t *names, struct err *err)
{
	AUTO(buf) all = BUF_INIT(NAMES_BYTES);
	unsigned count = 0;
	join_names(names, &all);
	for (char *rest = all.len > 0 ? all.data : NULL, *name; (name = strsep(&rest, ",")) != NULL;
		count++) {
		if (!shared_is_host_name(name))
			return err_set(err, ERR_INVAL, 0,
				"%s \"%.80s\": host names and IP addresses are allowed, with commas between them",
				key, str_is_one_line(name) ? name : "?");
	}
	if (all.failed || count > SHARED_NAMES_MAX)
		return err_set(err, ERR_LIMIT, 0,
			"%s: up to %d names are allowed, of %d bytes together", key,
			SHARED_NAMES_MAX, NAMES_BYTES);
	return ERR_OK;
}

/* The names in a node's own file may lead to that node alone, so only a shared one is chosen. */
static void choose_host_name(json_t *raft, const struct buf *shared_names)
{
	json_object_del(raft, "host_name");
	for (const char *name = buf_str(shared_names); *name != '\0'; name += *name == ',') {
		size_t len = strcspn(name, ",");
		if (strspn(name, "0123456789.") < len && strcspn(name, ":*") >= len) {
			json_object_set_new(raft, "host_name", json_stringn(name, len));
			return;
		}
		name += len;
	}
}

static void fill_names(json_t *tree, const json_t *shared)
{
	AUTO(buf) all = BUF_INIT(LIMIT_CONFIG_FILE);
	json_t *raft = json_object_get(tree, "raft");
	const char *vip = json_path_text(tree, "vip.address");
	join_names(json_object_get(shared, "names"), &all);
	choose_host_name(raft, &all);
	join_names(json_object_get(raft, "names"), &all);
	if (vip != NULL && shared_is_host_name(vip) && !str_in_list(vip, buf_str(&all), ','))
		join_names(json_path(tree, "vip.address"), &all);
	if (all.len > 0)
		json_object_set_new(raft, "names", json_string(buf_str(&all)));
}

/* ---- addresses ---- */

/* False: the nodes are on one machine, so each must keep to its own address. */
static bool own_host(const json_t *tree, char out[static LIMIT_URL])
{
	int port;
	if (!local_split_address(
		    json_path_or_empty(tree, "raft.self_addr"), 0, out, LIMIT_URL, &port))
		out[0] = '\0';
	return !str_starts(out, "127.") && !str_eq(out, "::1");
}

static void complete_port(json_t *pooler, const char *key, const json_t *tree, bool has_vip)
{
	char host[LIMIT_URL], port[16];
	int64_t number;
	if (json_object_get(pooler, key) == NULL ||
		!json_text(json_object_get(pooler, key), port, sizeof(port)) ||
		!str_to_i64(port, &number))
		return;
	if (own_host(tree, host) && has_vip)
		json_object_set_new(pooler, key, json_sprintf("*:%s", port));
	else
		json_object_set_new(pooler, key,
			json_sprintf(strchr(host, ':') != NULL ? "[%s]:%s" : "%s:%s", host, port));
}

/* Only the value that init or join has written is replaced. */
static void listen_for_vip(json_t *tree)
{
	char host[LIMIT_URL], hosts[LIMIT_URL];
	int port;
	if (json_path_text(tree, "vip.address") != NULL &&
		!str_eq_nocase(json_path_str(tree, "vip.follows"), "pooler") &&
		own_host(tree, host) &&
		local_split_address(json_path_or_empty(tree, "postgresql.listen"), 5432, hosts,
			sizeof(hosts), &port) &&
		str_starts(hosts, "127.0.0.1,") && str_eq(hosts + strlen("127.0.0.1,"), host))
		json_object_set_new(
			json_object_get(tree, "postgresql"), "listen", json_sprintf("*:%d", port));
}

/* ---- sections ---- */

/* Without client_tls_ca_file, PgBouncer needs the system's authorities in order to start. */
static json_t *pooler_section(const json_t *tree, const json_t *shared)
{
	const char *dir = json_path_or_empty(tree, "raft.data_dir");
	bool has_vip =
		json_object_get(shared, "vip") != NULL || json_object_get(tree, "vip") != NULL;
	json_t *pooler = json_pack("{s:{s:s,s:s,s:s,s:s+,s:s+,s:s+},s:b,s:b,s:b,s:{s:s,s:s+}}",
		"authentication", "method", "cert", "password",
		json_path_or_empty(shared, "pooler_password"), "sslmode", "verify-full",
		"sslrootcert", dir, "/postgres-ca.crt", "sslcert", dir, "/pooler.crt", "sslkey",
		dir, "/pooler.key", "use_pg_hba", true, "limit_connections", true, "list_databases",
		true, "parameters", "client_tls_sslmode", "require", "client_tls_ca_file", dir,
		"/postgres-client-ca.crt");
	json_auto_t *chosen = json_deep_copy(json_object_get(shared, "pooler"));
	json_patch(pooler, chosen);
	complete_port(pooler, "listen", tree, has_vip);
	complete_port(pooler, "read_listen", tree, has_vip);
	return pooler;
}

static bool may_differ(const char *key)
{
	static const char *const of_node[] = { "program", "interface", "listen", "read_listen",
		"bootstrap_from", NULL };
	return str_among(key, of_node);
}

/* Takes `section`, lays the file's keys over it, and puts it into the tree. */
static void merge_section(
	json_t *tree, const char *name, json_t *section, const json_t *replaced, struct buf *differ)
{
	const char *key;
	json_t *value;
	json_object_foreach(json_object_get(tree, name), key, value)
	{
		json_auto_t *patch = json_pack("{s:O}", key, value);
		if (!json_same(value, json_object_get(replaced, key)) &&
			json_patch(section, patch) && !may_differ(key))
			buf_addf(differ, "%s%s.%s", differ->len > 0 ? ", " : "", name, key);
	}
	json_object_set_new(tree, name, section);
}

/* Such keys complete a shared section, and mean nothing once that has been removed. */
static bool has_only_own_keys(json_t *section)
{
	const char *key;
	json_t *value;
	json_object_foreach(section, key, value)
	{
		if (!may_differ(key))
			return false;
	}
	return true;
}

/* The two keys exclude each other, so a file's section replaces the shared one as a whole. */
static void apply_notify(json_t *tree, const json_t *shared, struct buf *differ)
{
	const json_t *section = json_object_get(shared, "notify");
	const json_t *own = json_object_get(tree, "notify");
	if (!json_is_object(section))
		return;
	if (!json_truthy(own))
		json_object_set_new(tree, "notify", json_deep_copy(section));
	else if (!json_equal(own, section))
		buf_addf(differ, "%snotify", differ->len > 0 ? ", " : "");
}

void shared_apply(json_t *tree, const json_t *shared)
{
	static const char *const names[] = { "backup", "pooler", "vip" };
	AUTO(buf) differ = BUF_INIT(LIMIT_CONFIG_FILE);
	json_t *raft = json_object_get(tree, "raft");
	bool witness = !json_is_object(json_object_get(tree, "postgresql"));
	for (unsigned i = 0; !witness && i < ARRAY_LEN(names); i++) {
		const json_t *section = json_object_get(shared, names[i]);
		if (json_is_object(section))
			merge_section(tree, names[i],
				str_eq(names[i], "pooler") ? pooler_section(tree, shared)
							   : json_deep_copy(section),
				json_object_get(json_object_get(shared, "replaced"), names[i]),
				&differ);
		else if (shared != NULL &&
			 (has_only_own_keys(json_object_get(tree, names[i])) ||
				 json_object_get(json_object_get(shared, "removed"), names[i]) !=
					 NULL))
			json_object_del(tree, names[i]);
	}
	if (!witness)
		apply_notify(tree, shared, &differ);
	if (differ.len > 0)
		json_object_set_new(raft, "overridden", json_string(buf_str(&differ)));
	listen_for_vip(tree);
	fill_names(tree, shared);
}

json_t *shared_load_json(const char *path)
{
	AUTO_FD fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	FILE *file = fd >= 0 ? fdopen(fd, "r") : NULL;
	if (file == NULL)
		return NULL;
	fd = -1; /* The stream owns it now. */
	json_t *doc = json_loadf(file, 0, NULL);
	(void)fclose(file);
	return doc;
}

/* Until pgregent-store has written a missing file again, archiving goes on by the node's copy of
 * the registry. The pooler waits for its password. */
static json_t *backup_of_registry(const char *dir)
{
	char path[LIMIT_PATH];
	json_auto_t *registry = str_format(path, sizeof(path), "%s/" REGISTRY_FILE, dir)
					? shared_load_json(path)
					: NULL;
	json_t *settings = json_incref(json_object_get(registry, "settings"));
	json_object_del(settings, "pooler");
	json_object_del(settings, "vip");
	return settings;
}

/* Without its section backup a node would stop archiving, so a damaged file is an error. Other
 * users may read the configuration, and cannot enter the directory. */
enum err_code shared_read(const json_t *tree, json_t **out, struct err *err)
{
	const char *dir = json_path_text(tree, "raft.data_dir");
	char path[LIMIT_PATH];
	*out = NULL;
	if (!json_is_true(json_path(tree, "raft.managed")) || dir == NULL ||
		!str_format(path, sizeof(path), "%s/" SHARED_FILE, dir))
		return ERR_OK;
	bool missing =
		access(path, F_OK) != 0 && (errno == ENOENT || errno == EACCES || errno == ENOTDIR);
	json_auto_t *shared = missing ? backup_of_registry(dir) : shared_load_json(path);
	if (!missing && !json_is_object(shared))
		return err_set(err, ERR_PARSE, 0,
			"%s is unreadable or damaged: remove it, and the agent writes it again",
			path);
	*out = json_incref(shared);
	return ERR_OK;
}

enum err_code shared_fill(json_t *tree, struct err *err)
{
	json_auto_t *shared = NULL;
	enum err_code rc = shared_read(tree, &shared, err);
	if (rc == ERR_OK && json_is_true(json_path(tree, "raft.managed")) &&
		json_path_text(tree, "raft.data_dir") != NULL)
		shared_apply(tree, shared);
	return rc;
}

/* The directories and files of a node. The configuration file is written last, so a node without
 * one has never run, and a repeated command may write its other files again. pgregent-setup. */
#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/load/managed.h"
#include "common/core/file.h"
#include "common/config/load/shared.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/session_options.h"
#include "worker/programs/etcd/managed/managed.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/etcd/managed/secrets.h"
#include "worker/programs/setup/setup.h"

/* ---- before anything is written ---- */

/* Root can create what is missing; a directory that exists must serve the agent's user as it is. */
static enum err_code check_writable(
	const struct setup *s, const char *dir, bool by_agent, struct err *err)
{
	char nearest[LIMIT_PATH];
	AUTO_ROOT scope = { 0 };
	if (!by_agent)
		scope = root_for_new_file(ROOT_CREATES_NODE, s->config);
	snprintf(nearest, sizeof(nearest), "%s", dir);
	while (access(nearest, F_OK) != 0 && errno == ENOENT && strrchr(nearest, '/') > nearest)
		*strrchr(nearest, '/') = '\0';
	bool exists = access(dir, F_OK) == 0, root = root_has_started_us();
	if (access(nearest, F_OK) != 0 && errno == ENOENT)
		nearest[1] = '\0';
	if (access(nearest, root && !exists ? X_OK : W_OK | X_OK) == 0)
		return ERR_OK;
	return err_set(err, ERR_DENIED, 0, "user %s cannot write to %s (%s)%s", s->user, dir,
		strerror(errno),
		root || s->o.dir != NULL ? "" : ": run this as root, or give --dir DIR");
}

static bool has_etcd_data(const struct setup *s)
{
	char pattern[LIMIT_PATH + 16];
	glob_t found;
	snprintf(pattern, sizeof(pattern), "%s/*.etcd/data*", s->state_dir);
	bool any = glob(pattern, GLOB_NOSORT, NULL, &found) == 0;
	globfree(&found);
	return any;
}

static void config_dir(const struct setup *s, char out[static LIMIT_PATH])
{
	int len = (int)(strrchr(s->config, '/') - s->config);
	snprintf(out, LIMIT_PATH, "%.*s", len > 0 ? len : 1, s->config);
}

enum err_code node_files_check(const struct setup *s, struct err *err)
{
	char dir[LIMIT_PATH];
	config_dir(s, dir);
	if (has_etcd_data(s) || private_exists(s->state_dir, LEFT_FILE))
		return err_set(err, ERR_CONFLICT, 0,
			"%s holds the files of an earlier node: restore its configuration %s, or remove that directory",
			s->state_dir, s->config);
	enum err_code rc = check_writable(s, dir, s->o.dir != NULL, err);
	if (rc == ERR_OK)
		rc = check_writable(s, s->state_dir, true, err);
	if (rc == ERR_OK && !s->o.witness)
		rc = check_writable(s, s->data_dir, true, err);
	if (rc == ERR_OK && s->wal_dir[0] != '\0')
		rc = check_writable(s, s->wal_dir, true, err);
	if (rc == ERR_OK && !s->o.witness && !s->o.adopt)
		rc = check_writable(s, s->socket_dir, true, err);
	struct stat st;
	if (rc == ERR_OK && !s->o.witness && stat(s->data_dir, &st) == 0 && st.st_uid != s->uid)
		return err_set(err, ERR_DENIED, 0,
			"PostgreSQL needs to own its data directory: run chown %s %s", s->user,
			s->data_dir);
	return rc;
}

json_t *node_files_identity(const struct setup *s, struct err *err)
{
	AUTO(buf) key = BUF_INIT(PRIVATE_FILE_MAX);
	enum err_code rc = private_read(s->state_dir, IDENTITY_FILE, &key, err);
	return rc == ERR_OK	    ? json_string(buf_str(&key))
	       : rc == ERR_NOTFOUND ? pki_key_new(err)
				    : NULL;
}

/* ---- writing ---- */

/* A directory gets its owner before its name, so that a kill leaves none that root still owns. */
static bool make_one(const struct setup *s, const char *path, mode_t mode, bool for_agent)
{
	char next[LIMIT_PATH + 16];
	struct err err = ERR_INIT;
	if (access(path, F_OK) == 0)
		return true;
	snprintf(next, sizeof(next), "%s.pgregent-new", path);
	(void)rmdir(next);
	return mkdir(next, mode) == 0 &&
	       (!for_agent || geteuid() != 0 || lchown(next, s->uid, s->gid) == 0) &&
	       rename(next, path) == 0 && file_sync_dir_of(path, &err) == ERR_OK;
}

/* A directory of root, such as a mount point, may be below one of the agent's user. Root creates
 * something in it through a descriptor, and only if no link has led there. */
static bool make_one_without_links(
	const struct setup *s, const char *path, mode_t mode, bool for_agent)
{
	char parent[LIMIT_PATH], real[LIMIT_PATH] = "", opened[LIMIT_PATH];
	const char *name = strrchr(path, '/');
	snprintf(parent, sizeof(parent), "%.*s", (int)(name - path), path);
	AUTO_FD fd = open(parent, O_PATH | O_DIRECTORY | O_CLOEXEC);
	snprintf(opened, sizeof(opened), "/proc/self/fd/%d", fd);
	bool direct = readlink(opened, real, sizeof(real) - 1) > 0 && str_eq(real, parent);
	struct stat st;
	bool is_roots = fstat(fd, &st) == 0 && st.st_uid != s->uid;
	AUTO_ROOT root = root_for(ROOT_CREATES_NODE);
	errno = EACCES;
	return direct && is_roots &&
	       str_format(opened, sizeof(opened), "/proc/self/fd/%d%s", fd, name) &&
	       make_one(s, opened, mode, for_agent);
}

static enum err_code make_dir(
	const struct setup *s, const char *dir, mode_t mode, bool for_agent, struct err *err)
{
	char path[LIMIT_PATH];
	mode_t mask = umask(0);
	bool made = true;
	for (size_t len = 1; made && len <= strlen(dir); len++) {
		if (dir[len] != '/' && dir[len] != '\0')
			continue;
		snprintf(path, sizeof(path), "%.*s", (int)len, dir);
		mode_t its_mode = dir[len] == '\0' ? mode : 0755;
		if (access(path, F_OK) == 0)
			continue;
		AUTO_ROOT root = root_for_new_file(ROOT_CREATES_NODE, path);
		made = make_one(s, path, its_mode, for_agent);
		if (!made && errno == EACCES && root_has_started_us() && !root.granted)
			made = make_one_without_links(s, path, its_mode, for_agent);
	}
	umask(mask);
	return made ? ERR_OK : err_set(err, ERR_SYS, errno, "could not create %s", path);
}

enum err_code node_files_begin(struct setup *s, const json_t *identity, struct err *err)
{
	char dir[LIMIT_PATH];
	config_dir(s, dir);
	enum err_code rc = make_dir(s, dir, 0755, s->o.dir != NULL, err);
	if (rc == ERR_OK)
		rc = make_dir(s, s->state_dir, 0700, true, err);
	if (rc == ERR_OK && !s->o.witness && !s->o.adopt)
		rc = make_dir(s, s->data_dir, 0700, true, err);
	if (rc == ERR_OK && s->wal_dir[0] != '\0')
		rc = make_dir(s, s->wal_dir, 0700, true, err);
	if (rc == ERR_OK && !s->o.witness && !s->o.adopt)
		rc = make_dir(s, s->socket_dir, 0755, true, err);
	if (rc != ERR_OK)
		return rc;
	/* Unlike initdb, pg_basebackup leaves the mode of a directory that exists. */
	if (!s->o.witness && !s->o.adopt && chmod(s->data_dir, 0700) < 0)
		rc = err_set(err, ERR_SYS, errno, "could not set the mode of %s", s->data_dir);
	else
		rc = private_write(
			s->state_dir, IDENTITY_FILE, json_string_value(identity), NULL, err);
	return rc;
}

enum err_code node_files_write(struct setup *s, struct err *err)
{
	struct raft_settings *set = &s->node.set;
	struct tls_refresh unused;
	json_auto_t *tree = json_pack("{s:{s:b,s:s,s:s},s:{}}", "raft", "managed", 1, "self_addr",
		address_text(s->host, s->o.raft_port), "data_dir", s->state_dir, "postgresql");
	shared_apply(tree, json_object_get(s->registry, "settings"));
	enum err_code rc = raft_read(set, json_object_get(tree, "raft"), err);
	if (rc == ERR_OK)
		rc = registry_write_shared(set, s->registry, NULL, err);
	if (rc == ERR_OK)
		rc = private_write_json(set->base, AUTHORITIES_FILE, s->authorities, NULL, err);
	if (rc == ERR_OK)
		rc = private_write_json(set->base, REGISTRY_FILE, s->registry, NULL, err);
	if (rc == ERR_OK)
		rc = registry_write_partners(set, s->registry, 1, !s->first, NULL, err);
	if (rc == ERR_OK)
		rc = authorities_write_files(set, s->authorities, s->registry, &unused, err);
	return rc;
}

/* ---- a node that is set up ---- */

static enum err_code read_configuration(struct setup *s, struct err *err)
{
	struct local_config c;
	if (!caller_may_read(s->config))
		return err_set(err, ERR_NOTFOUND, 0, "could not read %s (%s): %s", s->config,
			strerror(errno),
			errno == EACCES && !root_has_started_us()
				? "run this as root"
				: "run this on a node, with the --dir or --config of its init or join");
	enum err_code rc = local_load_for_caller(&c, s->config, err);
	json_decref(s->tree);
	s->tree = json_incref(c.tree);
	local_done(&c);
	if (rc == ERR_OK && !json_is_true(json_path(s->tree, "raft.managed")))
		return err_set(err, ERR_CONFLICT, 0,
			"%s exists, and was not written by pgregent init or join: it is left as it is",
			s->config);
	s->node.config = s->config;
	return rc == ERR_OK ? node_read(&s->node, err) : rc;
}

enum err_code node_files_open(struct setup *s, struct err *err)
{
	const struct raft_settings *set = &s->node.set;
	if (read_configuration(s, err) != ERR_OK || node_user_find(s, set->base, err) != ERR_OK)
		return err->code;
	s->o.witness = json_object_get(s->tree, "postgresql") == NULL;
	snprintf(s->state_dir, sizeof(s->state_dir), "%s", set->base);
	if (private_exists(set->base, LEFT_FILE)) {
		/* Its leave may have been killed before that. A store that runs does it itself. */
		enum err_code rc =
			node_store_pid(s) == 0 ? secrets_delete(set, s->config, NULL, err) : ERR_OK;
		if (rc != ERR_OK)
			return err_wrap(
				err, "this node has left its cluster, but still has secrets");
		return err_set(err, ERR_STATE, 0,
			"this node has left its cluster. To use the machine again, move away %s%s and %s",
			data_places_print(s, stderr) > 0 ? "the directories above, " : "",
			s->config, set->base);
	}
	json_decref(s->registry);
	json_decref(s->authorities);
	s->registry = private_read_json(set->base, REGISTRY_FILE, err);
	s->authorities = s->registry ? private_read_json(set->base, AUTHORITIES_FILE, err) : NULL;
	if (s->authorities == NULL)
		return err->code;
	const char *name = registry_find(s->registry, "nodes", "raft", set->self.text);
	snprintf(s->name, sizeof(s->name), "%s", name != NULL ? name : "");
	snprintf(s->host, sizeof(s->host), "%.45s", set->self.host);
	return s->node.http == NULL ? http_new(&s->node.http, &s->node.loop, err) : ERR_OK;
}

/* The copy's registry may be older than a move of the node, so that of the DCS counts too. */
enum err_code node_check_no_copy(struct setup *s, const char *name, struct err *err)
{
	AUTO(entry) now = { .doc = NULL };
	(void)!registry_get(&s->node, s->registry, false, &now);
	const json_t *known[] = { registry_node(s->registry, name), registry_node(now.doc, name) };
	for (unsigned i = 0; i < ARRAY_LEN(known); i++) {
		const char *place = json_path_str(known[i], "raft");
		enum vote_state state = STATE_SILENT;
		if (place != NULL && managed_machine_lacks(json_path_or_empty(known[i], "host")))
			coordinator_probe(&s->node, &place, 1, &state);
		if (state != STATE_SILENT)
			return err_set(err, ERR_STATE, 0,
				"this machine is a copy of %s, which runs at %s, and nothing was changed. "
				"To make it a new node, move away %s, %s and the data directory, and run pgregent join",
				name, json_path_or_empty(known[i], "host"), s->config,
				s->state_dir);
	}
	return ERR_OK;
}

/* Else the user would believe that there are backups, or that a backup is being restored. */
static const char *option_without_effect(const struct setup *s)
{
	const char *to = json_path_str(s->tree, "backup.bootstrap_from.to");
	const char *stanza = json_path_str(s->tree, "backup.bootstrap_from.stanza");
	if (s->o.backup != NULL && json_path_text(s->tree, "backup.repository") == NULL)
		return "--backup";
	if (s->o.from_backup != NULL && stanza == NULL)
		return "--from-backup";
	if (s->o.from_stanza != NULL && !str_eq(s->o.from_stanza, stanza))
		return "--from-stanza";
	if (s->o.from_version != NULL &&
		!str_eq(s->o.from_version, json_path_str(s->tree, "backup.bootstrap_from.version")))
		return "--from-version";
	if (s->o.timeline != NULL &&
		!str_eq(s->o.timeline, json_path_str(s->tree, "backup.bootstrap_from.timeline")))
		return "--timeline";
	return s->o.to != NULL && !str_eq(s->o.to, to) ? "--to" : NULL;
}

static bool shared_options_differ(const struct setup *s)
{
	const json_t *has = json_object_get(s->registry, "settings");
	json_auto_t *before = has != NULL ? json_deep_copy(has) : json_object();
	json_auto_t *after = json_deep_copy(before);
	struct err err = ERR_INIT;
	return shared_take_options(&s->o, after, &err) != ERR_OK || !json_equal(before, after);
}

enum err_code node_files_match(const struct setup *s, struct err *err)
{
	const struct options *o = &s->o;
	if (shared_options_differ(s))
		return err_set(err, ERR_CONFLICT, 0,
			"--vip, --hostname, --pooler or --notify would have no effect: this machine is the node %s of cluster %s already. Give them to pgregent set",
			s->name, s->node.scope);
	if (o->standby_of != NULL && json_path(s->tree, "bootstrap.dcs.standby_cluster") == NULL)
		return err_set(err, ERR_CONFLICT, 0,
			"--standby-of would have no effect: this machine is the node %s of cluster %s already, and a second site begins on an empty machine",
			s->name, s->node.scope);
	if (o->locale != NULL && !str_eq(o->locale, json_path_str(s->registry, "locale")))
		return err_set(err, ERR_CONFLICT, 0,
			"--locale %s would have no effect: this machine is the node %s of cluster %s already. "
			"CREATE DATABASE with TEMPLATE template0 takes another locale",
			o->locale, s->name, s->node.scope);
	if (option_without_effect(s) != NULL)
		return err_set(err, ERR_CONFLICT, 0,
			"%s would have no effect: this machine is the node %s of cluster %s already, and %s is left as it is. "
			"Edit its section backup (bootstrap_from.to is the target of a restore that has not succeeded), then start or reload the agent",
			option_without_effect(s), s->name, s->node.scope, s->config);
	if (s->first == (json_object_get(s->tree, "bootstrap") != NULL) &&
		(o->cluster == NULL || str_eq(o->cluster, s->node.scope)) &&
		(o->name == NULL || str_eq(o->name, s->name)) &&
		(o->address == NULL || str_eq(o->address, s->host)))
		return ERR_OK;
	return err_set(err, ERR_CONFLICT, 0,
		"this machine is the node %s of cluster %s already, and %s is left as it is",
		s->name, s->node.scope, s->config);
}

PGconn *node_login(const struct setup *s, const char *hosts, const char *ports, const char *role,
	const char *attributes)
{
	char ca[LIMIT_PATH + 32], crt[LIMIT_PATH + 32], key[LIMIT_PATH + 32];
	snprintf(ca, sizeof(ca), "%s/postgres-ca.crt", s->state_dir);
	snprintf(crt, sizeof(crt), "%s/postgres-client.crt", s->state_dir);
	snprintf(key, sizeof(key), "%s/postgres-client.key", s->state_dir);
	const struct sql_word words[] = { { "host", hosts }, { "port", ports }, { "user", role },
		{ "dbname", "postgres" }, { "sslmode", "verify-full" }, { "sslrootcert", ca },
		{ "sslcert", crt }, { "sslkey", key }, { "target_session_attrs", attributes },
		{ "options", SESSION_OPTIONS " -c statement_timeout=10s" }, { 0 } };
	alive_say(0); /* Each host has a timeout of its own. */
	PGconn *conn = sql_open(NULL, words);
	alive_say(ALIVE_S);
	return conn;
}

pid_t node_store_pid(const struct setup *s)
{
	char path[LIMIT_PATH];
	struct flock lock = { .l_type = F_WRLCK, .l_whence = SEEK_SET };
	AUTO_FD fd = raft_file(&s->node.set, "lock", path, sizeof(path))
			     ? open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW)
			     : -1;
	if (fd < 0 || fcntl(fd, F_GETLK, &lock) < 0 || lock.l_type == F_UNLCK)
		return 0;
	return lock.l_pid > 0 ? lock.l_pid : -1;
}

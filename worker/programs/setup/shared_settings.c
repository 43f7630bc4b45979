/* The options and checks that init, join and set have for the settings of all nodes.
 * common/config/load/shared.h describes those. pgregent-setup. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/sections/backup.h"
#include "common/config/validate/deletion.h"
#include "common/config/sections/notify.h"
#include "common/config/sections/pooler.h"
#include "common/config/validate/program.h"
#include "common/config/load/shared.h"
#include "common/config/sections/vip.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/programs/setup/setup.h"
#include "worker/programs/vip/vip_program.h"

#define POOLER_PORT	 6432
#define POOLER_READ_PORT 6433

static bool is_none(const char *value)
{
	return str_eq_nocase(value, "none");
}

/* The value is not shown in an error, because it may be the secret. */
static enum err_code take_notify(const char *value, json_t *settings, struct err *err)
{
	struct notify_settings read;
	if (is_none(value)) {
		json_object_del(settings, "notify");
		return ERR_OK;
	}
	json_object_set_new(settings, "notify",
		json_pack("{s:o}", value[0] == '/' ? "command" : "secret_url",
			json_string_or_null(value)));
	if (notify_settings_read(settings, &read, err) == ERR_OK)
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0,
		"--notify: allowed are an https:// or http:// URL in ASCII and without blanks, the absolute path of a program, and none");
}

/* A virtual IP that applications already use for PostgreSQL's port keeps following the leader. */
enum err_code shared_take_options(const struct options *o, json_t *settings, struct err *err)
{
	if (o->notify != NULL && take_notify(o->notify, settings, err) != ERR_OK)
		return err->code;
	if (o->pooler && json_object_get(settings, "pooler") == NULL)
		json_object_set_new(settings, "pooler",
			json_pack("{s:i,s:i}", "listen", POOLER_PORT, "read_listen",
				POOLER_READ_PORT));
	if (o->no_pooler) {
		json_object_del(settings, "pooler");
		json_object_del(json_object_get(settings, "vip"), "follows");
	}
	if (o->vip != NULL && !is_none(o->vip)) {
		bool follows_pooler = json_object_get(settings, "vip") == NULL &&
				      json_object_get(settings, "pooler") != NULL;
		json_t *vip = json_map_at(settings, "vip");
		json_object_set_new(vip, "address", json_string_or_null(o->vip));
		if (follows_pooler)
			json_object_set_new(vip, "follows", json_string("pooler"));
	} else if (o->vip != NULL) {
		json_object_del(settings, "vip");
	}
	if (o->hostname == NULL)
		return ERR_OK;
	json_object_set_new(settings, "names", json_string_or_null(o->hostname));
	if (is_none(o->hostname))
		json_object_del(settings, "names");
	return shared_check_names("--hostname", json_object_get(settings, "names"), err);
}

/* The configuration of a node whose file has none of the shared sections. */
static json_t *example_tree(const json_t *settings)
{
	json_auto_t *shared = registry_shared(settings, "");
	json_t *tree = json_pack("{s:s,s:{s:s,s:s},s:{}}", "scope", "main", "raft", "self_addr",
		"127.0.0.1:2222", "data_dir", "/", "postgresql");
	shared_apply(tree, shared);
	return tree;
}

static enum err_code check_keys(const json_t *tree, struct err *err)
{
	static const struct validate_options partial = { .partial = true };
	AUTO(buf) lines = BUF_INIT(LIMIT_CONFIG_FILE);
	json_auto_t *sections =
		json_pack("{s:O*,s:O*,s:O*}", "backup", json_object_get(tree, "backup"), "pooler",
			json_object_get(tree, "pooler"), "vip", json_object_get(tree, "vip"));
	validate_keys(sections, "", &partial, &lines);
	if (lines.len == 0)
		(void)deletion_in_doubt(DELETION_BACKUPS, tree, NULL, &lines);
	if (lines.len == 0)
		return ERR_OK;
	return err_set(err, ERR_INVAL, 0, "%.*s", (int)strcspn(lines.data, "\n"), lines.data);
}

enum err_code shared_check(const json_t *settings, struct err *err)
{
	json_auto_t *tree = example_tree(settings);
	struct pooler_settings pooler;
	struct backup_settings backup;
	struct vip_settings vip;
	if (vip_settings_read(tree, &vip, err) != ERR_OK ||
		shared_check_names("--hostname and --vip", json_path(tree, "raft.names"), err) !=
			ERR_OK)
		return err->code;
	enum err_code rc = pooler_settings_read(tree, &pooler, err);
	pooler_settings_done(&pooler);
	if (rc != ERR_OK)
		return rc;
	rc = backup_settings_read(tree, &backup, err);
	backup_settings_done(&backup);
	return rc == ERR_OK ? check_keys(tree, err) : rc;
}

/* ---- this machine ---- */

static void warn_of_old_pgbouncer(const char *program)
{
	AUTO(buf) output = BUF_INIT(4096);
	struct err err = ERR_INIT;
	char version[16];
	if (program_run((const char *[]){ program, "--version", NULL }, "", PROGRAM_OPTIONAL_MS,
		    &output, &err) == ERR_OK &&
		sscanf(buf_str(&output), "PgBouncer %15[0-9.]", version) == 1 &&
		strverscmp(version, "1.21") < 0)
		fprintf(stderr,
			"Warning: PgBouncer %s cannot serve prepared statements, which most drivers use by default. "
			"Install 1.21 or later, or turn them off in each driver.\n",
			version);
}

static enum err_code check_pooler(const struct setup *s, const json_t *settings, struct err *err)
{
	static const char *const keys[] = { "pooler.listen", "pooler.read_listen" };
	char program[LIMIT_PATH];
	if (pooler_find_program(settings, program, err) != ERR_OK)
		return err->code;
	bool runs = json_object_get(s->tree, "pooler") != NULL;
	for (unsigned i = 0; !runs && i < ARRAY_LEN(keys); i++) {
		int port = (int)json_path_int(settings, keys[i]);
		bool will_be_free = s->unused.pgbouncer && port == POOLER_PORT;
		if (will_be_free && address_is_localhost(s->host))
			continue;
		AUTO_FD own = port != 0 ? machine_listen(s->host, port) : -1;
		bool in_use = port != 0 && own < 0 && errno == EADDRINUSE;
		/* Debian's own service listens there, and the pooler of a virtual IP everywhere. */
		if (port != 0 && !in_use && !will_be_free &&
			json_object_get(settings, "vip") != NULL && !str_starts(s->host, "127.")) {
			AUTO_FD local = machine_listen("127.0.0.1", port);
			in_use = local < 0 && errno == EADDRINUSE;
		}
		if (in_use)
			return err_set(err, ERR_CONFLICT, 0,
				"the pooler's port %d is in use: if the package's own PgBouncer runs, stop it with systemctl disable --now pgbouncer. "
				"If you have just removed this node's pooler, reload the agent and wait until it has stopped",
				port);
	}
	warn_of_old_pgbouncer(program);
	return ERR_OK;
}

/* Only root can ask the subnet. Otherwise the agent reports an address in use. */
static enum err_code check_vip(const json_t *settings, bool is_new, struct err *err)
{
	struct address a;
	struct err probe = ERR_INIT;
	if (address_find(&a, json_path_or_empty(settings, "vip.address"),
		    json_path_or_empty(settings, "vip.interface"), err) != ERR_OK)
		return err->code;
	AUTO_ROOT root = root_for(ROOT_PROBES_NETWORK);
	if (is_new && neighbours_probe(&a, &probe) == ERR_CONFLICT)
		return err_set(err, ERR_CONFLICT, 0, "%s", probe.text);
	return ERR_OK;
}

static enum err_code check_notify(const struct setup *s, const char *command, struct err *err)
{
	struct stat st;
	int error = stat(command, &st) < 0 || faccessat(AT_FDCWD, command, X_OK, AT_EACCESS) < 0
			    ? errno
		    : S_ISREG(st.st_mode) ? 0
					  : EISDIR;
	if (error == 0)
		return ERR_OK;
	return err_set(err, ERR_INVAL, error,
		"--notify needs the path of a program, without arguments, and the user %s cannot execute %.*s",
		s->user, (int)strcspn(command, " "), command);
}

enum err_code shared_check_machine(
	const struct setup *s, const json_t *settings, bool is_new, struct err *err)
{
	const char *command = json_path_str(settings, "notify.command");
	if (command != NULL && check_notify(s, command, err) != ERR_OK)
		return err->code;
	if (json_object_get(settings, "vip") != NULL && check_vip(settings, is_new, err) != ERR_OK)
		return err_wrap(err, "the virtual IP");
	return json_object_get(settings, "pooler") != NULL ? check_pooler(s, settings, err)
							   : ERR_OK;
}

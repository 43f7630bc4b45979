/* See check_start.h. It must change nothing, and print no value of a setting. */
#include "worker/oneshot/check_start.h"

#include <dirent.h>
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include "common/config/sections/backup.h"
#include "common/config/sections/pooler.h"
#include "common/config/validate/program.h"
#include "common/config/value.h"
#include "common/core/file.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "common/ext/tls_library.h"
#include "worker/oneshot/replaced_libraries.h"

#define FILES_MAX    64 /* the worker's request for their state must fit into a message */
#define OUTPUT_BYTES 65536
/* Whatever renews a certificate by itself has done so before the last sixth of its life. */
#define WARN_PART  6
#define WARN_MAX_S (14 * 86400)
#define UNITS_DIR  "/etc/systemd/system"

#define INSTALL "Install the package again, or correct the path."
#define RESTORE "Restore that file, or correct its owner and mode."
#define CORRECT "Correct that setting, with ALTER SYSTEM if it is in postgresql.auto.conf."

struct check {
	const json_t *request;
	json_t *result, *files;
	uint64_t state;
	bool in_postgres; /* what is checked now is needed by PostgreSQL itself */
};

/* Keeps the first of its kind, but a fault of PostgreSQL before any other. action NULL: it is only
 * a doubt. */
PRINTF(3, 4) static void found(struct check *c, const char *action, const char *fmt, ...)
{
	const char *kind = action != NULL ? START_FIELD_FAULT : START_FIELD_DOUBT;
	char text[400];
	va_list ap;
	bool precedes = action != NULL && c->in_postgres &&
			json_object_get(c->result, START_FIELD_OF_POSTGRES) == NULL;
	if (json_object_get(c->result, kind) != NULL && !precedes)
		return;
	if (precedes)
		json_object_set_new(c->result, START_FIELD_OF_POSTGRES, json_true());
	va_start(ap, fmt);
	vsnprintf(text, sizeof(text), fmt, ap);
	va_end(ap);
	utf8_repair(text, '?');
	json_object_set_new(c->result, kind, json_string(text));
	if (action != NULL)
		json_object_set_new(c->result, START_FIELD_ACTION, json_string(action));
}

/* The mode of the result is 0 if there is no such file. */
static struct files_stat watch(struct check *c, const char *path)
{
	struct stat st;
	struct files_stat file = { 0 };
	if (stat(path, &st) == 0)
		file = (struct files_stat){ .size = st.st_size,
			.mtime_us =
				st.st_mtim.tv_sec * INT64_C(1000000) + st.st_mtim.tv_nsec / 1000,
			.inode = st.st_ino,
			.mode = (uint16_t)st.st_mode,
			.own = st.st_uid == geteuid() };
	AUTO_FREE char *cwd = path[0] != '/' ? getcwd(NULL, 0) : NULL;
	if (json_array_size(c->files) < FILES_MAX &&
		json_array_append_new(c->files, json_sprintf("%s%s%s", cwd != NULL ? cwd : "",
							cwd != NULL ? "/" : "", path)) == 0)
		c->state = check_start_hash(c->state, &file);
	return file;
}

static const char *setting(const struct check *c, const char *name)
{
	return json_path_or_empty(
		json_path(c->request, START_REQUEST_POSTGRES "." START_POSTGRES_SETTINGS), name);
}

/* A file of /proc has no size. */
static void read_start(const char *path, char *out, size_t size)
{
	FILE *f = fopen(path, "re");
	out[f != NULL ? fread(out, 1, size - 1, f) : 0] = '\0';
	if (f != NULL)
		fclose(f);
}

static void note_expiry(struct check *c, const char *name, const char *path)
{
	static char pem[OUTPUT_BYTES];
	int64_t from_s, until_s;
	read_start(path, pem, sizeof(pem));
	if (!tls_library_validity(pem, &from_s, &until_s))
		return;
	int64_t warn_s = until_s - MIN((until_s - from_s) / WARN_PART, WARN_MAX_S);
	if (json_object_get(c->result, START_FIELD_WARN_AT) == NULL ||
		warn_s < json_path_int(c->result, START_FIELD_WARN_AT))
		json_object_update_new(
			c->result, json_pack("{s:s,s:I,s:I}", START_FIELD_CERTIFICATE, name,
					   START_FIELD_WARN_AT, (json_int_t)warn_s,
					   START_FIELD_EXPIRES, (json_int_t)until_s));
}

/* ---- the agent ---- */

/* The worker parses the configuration itself, because only it has the agent's environment. */
static void watch_configuration(struct check *c)
{
	const char *path = json_path_text(c->request, START_REQUEST_CONFIG);
	char file[LIMIT_PATH];
	DIR *dir = path != NULL && S_ISDIR(watch(c, path).mode) ? opendir(path) : NULL;
	for (const struct dirent *e; dir != NULL && (e = readdir(dir)) != NULL;) {
		if ((str_ends(e->d_name, ".yml") || str_ends(e->d_name, ".yaml")) &&
			str_format(file, sizeof(file), "%s/%s", path, e->d_name))
			watch(c, file);
	}
	if (dir != NULL)
		closedir(dir);
}

static void check_rest_key(struct check *c)
{
	struct err err = ERR_INIT;
	const char *cert = json_path_text(c->request, "restapi.certfile");
	const char *key = json_path_text(c->request, "restapi.keyfile");
	if (cert == NULL)
		return;
	watch(c, cert);
	watch(c, key != NULL ? key : cert);
	note_expiry(c, "restapi.certfile", cert);
	if (tls_library_try_pair(cert, key != NULL ? key : cert,
		    json_path_text(c->request, "restapi.keyfile_password"), &err) == ERR_INVAL)
		found(c, RESTORE, "restapi.certfile and its key cannot be used: %s", err.text);
}

static bool need_program(struct check *c, const char *name, char out[static LIMIT_PATH])
{
	if (program_find(NULL, name, out, LIMIT_PATH) && watch(c, out).size > 0)
		return true;
	found(c, INSTALL, "the program %s is missing, or is not executable", name);
	return false;
}

static void check_programs(struct check *c)
{
	static const char *const ours[][2] = { { "files", NULL }, { "worker", NULL },
		{ "api", NULL }, { "deadman", NULL }, { "store", "raft" }, { "vip", "vip" },
		{ "backup", "backup" } };
	char name[LIMIT_PATH], path[LIMIT_PATH];
	struct err err = ERR_INIT;
	/* The parent of a job is the supervisor, and a service names it with its full path. */
	snprintf(path, sizeof(path), "/proc/%d/cmdline", (int)getppid());
	read_start(path, name, sizeof(name));
	if (name[0] == '/')
		need_program(c, name, path);
	for (unsigned i = 0; i < ARRAY_LEN(ours); i++) {
		if ((ours[i][1] == NULL || json_object_get(c->request, ours[i][1]) != NULL) &&
			str_format(name, sizeof(name), "%s/pgregent-%s",
				json_path_or_empty(c->request, START_REQUEST_LIBEXEC), ours[i][0]))
			need_program(c, name, path);
	}
	if (json_object_get(c->request, "raft") != NULL)
		need_program(c, program_find_etcd(name, sizeof(name)) ? name : "etcd", path);
	if (json_object_get(c->request, "pooler") != NULL)
		need_program(c,
			pooler_find_program(c->request, name, &err) == ERR_OK ? name : "pgbouncer",
			path);
	if (json_object_get(c->request, "backup") != NULL)
		need_program(c,
			backup_find_program(
				json_path_text(c->request, "backup.program"), name, &err) == ERR_OK
				? name
				: "pgbackrest",
			path);
}

/* ---- systemd ---- */

/* The system service whose control group has this process. A user's services do not count, because
 * whether they start at boot depends on more than their unit. */
static bool find_own_unit(char *out, size_t size)
{
	char text[4096], *rest = text;
	out[0] = '\0';
	read_start("/proc/self/cgroup", text, sizeof(text));
	for (char *line; (line = strsep(&rest, "\n")) != NULL && out[0] == '\0';) {
		if ((!str_starts(line, "0::") && strstr(line, ":name=systemd:") == NULL) ||
			strstr(line, "/user@") != NULL)
			continue;
		for (const char *part; (part = strsep(&line, "/")) != NULL;) {
			if (str_ends(part, ".service"))
				str_copy_or_empty(out, size, part);
		}
	}
	return out[0] != '\0';
}

static void check_unit(struct check *c)
{
	/* Another unit or a generator starts those that cannot be enabled themselves. */
	static const char *const started[] = { "enabled", "static", "generated", NULL };
	char unit[256], path[LIMIT_PATH], state[64], action[300];
	struct err err = ERR_INIT;
	AUTO(buf) output = BUF_INIT(OUTPUT_BYTES);
	if (access("/run/systemd/system", F_OK) != 0)
		return;
	if (!find_own_unit(unit, sizeof(unit))) {
		found(c, NULL, "its agent was not started as a service of systemd");
		return;
	}
	watch(c, UNITS_DIR);
	snprintf(path, sizeof(path), UNITS_DIR "/multi-user.target.wants/%s", unit);
	watch(c, path);
	/* With --root, systemctl reads the files itself. A user cannot ask systemd without D-Bus.
	 */
	const char *argv[] = { "systemctl", "--root=/", "is-enabled", "--", unit, NULL };
	enum err_code rc = program_run(argv, "", PROGRAM_OPTIONAL_MS, &output, &err);
	while (output.len > 0 && output.data[output.len - 1] == '\n')
		output.data[--output.len] = '\0';
	const char *last = strrchr(buf_str(&output), '\n');
	utf8_copy(state, sizeof(state), last != NULL ? last + 1 : buf_str(&output));
	snprintf(action, sizeof(action), "Run systemctl enable %s.", unit);
	/* Any other service may only have run a script that started the agent. */
	bool own = strstr(unit, "pgregent") != NULL || strstr(unit, "patroni") != NULL;
	if (rc != ERR_OK && rc != ERR_STATE)
		found(c, NULL, "could not ask whether %s is enabled: %s", unit, err.text);
	else if (!str_among(state, started))
		found(c, own ? action : NULL, "the unit %s is not enabled (%s)", unit, state);
}

/* ---- PostgreSQL ---- */

/* Only the name or the place is taken from PostgreSQL's message, because a value may be secret. */
static void found_in_settings(struct check *c, const char *program, const char *output)
{
	const char *name = strstr(output, "parameter \""), *file = strstr(output, "file \"");
	const char *line = file != NULL ? strstr(file, "\" line ") : NULL;
	if (name != NULL)
		found(c, CORRECT, "PostgreSQL does not accept the setting %.*s",
			(int)strcspn(name + 11, "\""), name + 11);
	else if (file != NULL)
		found(c, CORRECT, "PostgreSQL cannot use %.*s%s%.*s", (int)strcspn(file + 6, "\""),
			file + 6, line != NULL ? " line " : "",
			line != NULL ? (int)strspn(line + 7, "0123456789") : 0,
			line != NULL ? line + 7 : "");
	else
		found(c, INSTALL, "%s -C fails: %.*s", program, (int)strcspn(output, "\""), output);
}

/* The running server may hold the huge pages, so all of them count, and not only the free ones. */
static bool lacks_huge_pages(const struct check *c, double bytes)
{
	char memory[8192], surplus[32];
	bool on = false;
	read_start("/proc/meminfo", memory, sizeof(memory));
	read_start("/proc/sys/vm/nr_overcommit_hugepages", surplus, sizeof(surplus));
	const char *line = strstr(memory, "Hugetlb:");
	return value_parse_setting_bool(setting(c, "huge_pages"), &on) && on && line != NULL &&
	       strtod(surplus, NULL) == 0 && strtod(line + strlen("Hugetlb:"), NULL) * 1024 < bytes;
}

/* It is not watched, because its time changes with each file that is created there. */
static void check_data_directory(struct check *c)
{
	struct stat st;
	/* The relative paths of PostgreSQL begin there. */
	if (chdir(json_path_or_empty(c->request, START_REQUEST_DATA_DIR)) < 0 || stat(".", &st) < 0)
		found(c, RESTORE, "could not open the data directory: %s", strerror(errno));
	else if ((st.st_mode & (S_IRWXU | S_IWGRP | S_IRWXO)) != S_IRWXU)
		found(c, "Correct that with chmod 0700.",
			"the data directory has mode %04o instead of 0700 or 0750",
			st.st_mode & 0777U);
}

/* postgres -C reads the files as a start does, also the values that a reload does not try. */
static void check_settings(struct check *c)
{
	char program[LIMIT_PATH], config[LIMIT_PATH + 16];
	struct err err = ERR_INIT;
	struct sysinfo memory;
	AUTO(buf) output = BUF_INIT(OUTPUT_BYTES);
	const json_t *files =
		json_path(c->request, START_REQUEST_POSTGRES "." START_POSTGRES_FILES);
	for (size_t i = 0; i < json_array_size(files); i++) {
		if (json_is_string(json_array_get(files, i)))
			watch(c, json_string_value(json_array_get(files, i)));
	}
	watch(c, "postgresql.auto.conf");
	if (!need_program(c, json_path_or_empty(c->request, START_REQUEST_PROGRAM), program))
		return;
	snprintf(config, sizeof(config), "--config-file=%s", setting(c, "config_file"));
	const char *argv[] = { program, "-C", "shared_buffers", "-D", ".", config, NULL };
	enum err_code rc = program_run(argv, "", PROGRAM_OPTIONAL_MS, &output, &err);
	/* A warning can precede the value. */
	const char *last = output.len > 0 ? memrchr(output.data, '\n', output.len - 1) : NULL;
	double bytes = strtod(last != NULL ? last + 1 : buf_str(&output), NULL) *
		       strtod(setting(c, "block_size"), NULL);
	if (rc == ERR_STATE)
		found_in_settings(c, program, buf_str(&output));
	else if (rc != ERR_OK)
		found(c, NULL, "could not check PostgreSQL's settings: %s", err.text);
	else if (sysinfo(&memory) == 0 &&
		 bytes > ((double)memory.totalram + (double)memory.totalswap) * memory.mem_unit)
		found(c, CORRECT, "shared_buffers is larger than this machine's memory");
	else if (lacks_huge_pages(c, bytes))
		found(c, "Raise vm.nr_hugepages, also in /etc/sysctl.d, or set huge_pages to try.",
			"huge_pages is on, and this machine has too few of them for shared_buffers");
}

static bool library_is_in(struct check *c, const char *dir, const char *name)
{
	char path[2 * LIMIT_PATH];
	struct stat st;
	for (int suffixed = 0; suffixed <= 1; suffixed++) {
		AUTO(buf) given = BUF_INIT(LIMIT_PATH);
		buf_addf(&given, "%s%s%s%s", dir, dir[0] != '\0' ? "/" : "", name,
			suffixed ? ".so" : "");
		bool macro = str_starts(buf_str(&given), "$libdir");
		snprintf(path, sizeof(path), "%s%s",
			macro ? json_path_or_empty(c->request,
					START_REQUEST_POSTGRES "." START_POSTGRES_LIBDIR)
			      : "",
			buf_str(&given) + (macro ? strlen("$libdir") : 0));
		if (stat(path, &st) == 0 && S_ISREG(st.st_mode))
			return watch(c, path).size > 0 && access(path, R_OK) == 0;
	}
	return false;
}

static bool library_exists(struct check *c, const char *name)
{
	AUTO_FREE char *dirs = strdup(setting(c, "dynamic_library_path"));
	char *rest = dirs;
	/* From version 18 on, dynamic_library_path can also apply to a name with this prefix. */
	const char *bare = str_starts(name, "$libdir/") ? name + strlen("$libdir/") : name;
	if (strchr(name, '/') != NULL && library_is_in(c, "", name))
		return true;
	for (const char *dir; strchr(bare, '/') == NULL && (dir = strsep(&rest, ":")) != NULL;) {
		if (library_is_in(c, dir, bare))
			return true;
	}
	return false;
}

static void check_libraries(struct check *c)
{
	AUTO_FREE char *list = strdup(setting(c, "shared_preload_libraries"));
	for (char *rest = list, *name; (name = strsep(&rest, ",")) != NULL;) {
		name += strspn(name, " \t\"");
		for (size_t len = strlen(name); len > 0 && strchr(" \t\"", name[len - 1]) != NULL;)
			name[--len] = '\0';
		if (name[0] != '\0' && !library_exists(c, name))
			found(c, "Install that library, or remove it from the setting.",
				"the library %s of shared_preload_libraries is missing", name);
	}
}

/* Returns the state of the file that the setting names. Its mode is 0 if it cannot be used. */
static struct files_stat need_file(struct check *c, const char *name)
{
	struct files_stat file = watch(c, setting(c, name));
	if (access(setting(c, name), R_OK) == 0 && file.size > 0)
		return file;
	found(c, RESTORE, "the file of %s %s", name,
		file.mode == 0	 ? "is missing"
		: file.size == 0 ? "is empty"
				 : "cannot be read");
	return (struct files_stat){ 0 };
}

static void check_tls(struct check *c)
{
	struct err err = ERR_INIT;
	bool on = false;
	if (!value_parse_setting_bool(setting(c, "ssl"), &on) || !on)
		return;
	struct files_stat cert = need_file(c, "ssl_cert_file"), key = need_file(c, "ssl_key_file");
	note_expiry(c, "ssl_cert_file", setting(c, "ssl_cert_file"));
	if (setting(c, "ssl_ca_file")[0] != '\0')
		need_file(c, "ssl_ca_file");
	if (setting(c, "ssl_crl_file")[0] != '\0')
		need_file(c, "ssl_crl_file");
	/* The group may read a key that belongs to root. */
	if ((key.mode & ((key.own ? S_IRWXG : S_IWGRP | S_IXGRP) | S_IRWXO)) != 0)
		found(c, RESTORE, "the file of ssl_key_file has mode %04o instead of 0600",
			key.mode & 0777U);
	if (cert.mode != 0 && key.mode != 0 && setting(c, "ssl_passphrase_command")[0] == '\0' &&
		tls_library_try_pair(setting(c, "ssl_cert_file"), setting(c, "ssl_key_file"), NULL,
			&err) == ERR_INVAL)
		found(c, RESTORE, "ssl_cert_file and ssl_key_file cannot be used: %s", err.text);
}

int oneshot_check_start(void)
{
	const char *text = getenv(CHECK_START_REQUEST);
	json_auto_t *request = json_read_str(text != NULL ? text : "");
	json_auto_t *result = json_object(), *files = json_array();
	struct check c = { request, result, files, HASH_START, false };
	if (request == NULL || unsetenv(CHECK_START_REQUEST) < 0)
		return 2;
	watch_configuration(&c);
	check_rest_key(&c);
	check_programs(&c);
	c.in_postgres = true;
	check_data_directory(&c);
	check_settings(&c);
	check_libraries(&c);
	need_file(&c, "hba_file");
	watch(&c, setting(&c, "ident_file"));
	check_tls(&c);
	c.in_postgres = false;
	check_unit(&c);
	watch(&c, LIBRARY_CACHE);
	watch(&c, "postmaster.opts"); /* Each start of PostgreSQL rewrites it. */
	json_object_set_new(result, START_FIELD_REPLACED, replaced_library_find());
	json_object_set(result, START_FIELD_FILES, files);
	json_object_set_new(result, START_FIELD_STATE, json_sprintf("%" PRIu64, c.state));
	return json_dumpf(result, stdout, JSON_COMPACT) < 0 || fflush(stdout) != 0;
}

/* Checks of words, directories and programs. See checks.h; addresses are in checks_net.c. */
#include "common/config/validate/checks.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/config/load/dynamic.h"
#include "common/config/load/setting.h"
#include "common/config/validate/program.h"
#include "common/config/sections/fast_failover.h"
#include "common/config/quantity.h"
#include "common/config/validate/validate.h"
#include "common/config/sections/retention.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/model/pg_upgrade.h"
#include "common/ext/json.h"

#define CHECK(name)                                                                                \
	void check_##name(struct validate *v, const char *path, const json_t *value,               \
		const struct schema_row *row)

/* ---- words ---- */

CHECK(name)
{
	(void)row;
	static const char reserved[] = "__patroni_strict_sync_replica_placeholder__";
	if (strcmp(json_string_value(value), reserved) == 0)
		validate_fail(v, path, value, "Node 'name' can't be set to '%s'", reserved);
}

CHECK(users)
{
	(void)row;
	if (json_truthy(value))
		validate_warn(v, path,
			"has no effect: no users are created (as in Patroni since 4.0); use "
			"bootstrap.post_bootstrap");
}

CHECK(log_dir)
{
	(void)row;
	const char *dir = json_string_value(value);
	struct stat st;
	if (dir[0] != '\0' && (stat(dir, &st) < 0 || !S_ISDIR(st.st_mode) || access(dir, W_OK) < 0))
		validate_warn(v, path,
			"%s is not a writable directory: the log will go to standard error", dir);
}

/* No error: the directory may be one that the service makes when it starts. */
CHECK(pgpass)
{
	(void)row;
	const char *file = json_string_value(value),
		   *last = file != NULL ? strrchr(file, '/') : NULL;
	char dir[LIMIT_PATH];
	struct stat st;
	if (last != NULL && str_copy_n(dir, sizeof(dir), file, (size_t)(last - file) + 1) &&
		stat(dir, &st) < 0)
		validate_warn(v, path,
			"%s: its directory cannot be used (%m); without it this member cannot be a "
			"replica",
			file);
}

static bool log_field_ok(const json_t *field)
{
	if (json_is_string(field))
		return true;
	void *first = json_is_object(field) ? json_object_iter((json_t *)field) : NULL;
	return first != NULL && json_object_size(field) == 1 &&
	       json_is_string(json_object_iter_value(first));
}

CHECK(log_format)
{
	(void)row;
	size_t i;
	json_t *item;
	if (json_is_string(value))
		return;
	if (!json_is_array(value)) {
		validate_fail(v, path, value, "Should be a string or a list");
		return;
	}
	if (json_array_size(value) == 0)
		validate_fail(v, path, value, "should contain at least one item");
	json_array_foreach((json_t *)value, i, item)
	{
		if (log_field_ok(item))
			continue;
		validate_fail(v, path, value,
			"each item should be a string or a dictionary with string values");
		return;
	}
}

CHECK(synchronous_mode)
{
	(void)row;
	if (!dynamic_sync_mode_valid(value))
		validate_fail(v, path, value,
			"invalid value for synchronous_mode (allowed: on, off, quorum)");
}

CHECK(hang_timeout)
{
	int64_t n;
	if (!setting_parse(row, value, &n) || !schema_in_range(row, n))
		validate_fail(v, path, value,
			"Wrong value (allowed: 0 for never, or %lld to %lld seconds); write %s",
			(long long)row->min, (long long)row->max, quantity_forms(row->unit));
}

CHECK(fast_failover)
{
	(void)row;
	struct fast_failover_setting setting;
	if (!fast_failover_read(value, &setting))
		validate_fail(v, path, value, "Wrong value (allowed: " FAST_FAILOVER_VALUES ")");
}

CHECK(watchdog_mode)
{
	(void)row;
	const char *word = json_string_value(value);
	if (word == NULL && !json_is_boolean(value))
		validate_fail(v, path, value, "expected type is not a string");
	else if (word != NULL ? strcmp(word, "off") != 0 && strcmp(word, "automatic") != 0 &&
					strcmp(word, "required") != 0
			      : json_is_true(value))
		validate_fail(v, path, value, "Wrong value (allowed: off, automatic, required)");
}

CHECK(pod_namespace)
{
	(void)row;
	const char *s = json_string_value(value);
	if (s != NULL &&
		(s[0] == '\0' || strspn(s, "abcdefghijklmnopqrstuvwxyz0123456789-") != strlen(s)))
		validate_fail(v, path, value,
			"Wrong value (allowed: lowercase letters, digits and \"-\")");
}

CHECK(pod_ip)
{
	(void)row;
	struct in_addr four;
	struct in6_addr six;
	const char *ip = json_string_value(value);
	if (ip != NULL && (inet_aton(ip, &four) != 0 || inet_pton(AF_INET6, ip, &six) == 1))
		return;
	validate_fail(v, path, value, "Is not a valid ipv4 address");
	validate_fail(v, path, value, "Is not a valid ipv6 address");
}

static void check_port(struct validate *v, const char *at, const json_t *item)
{
	char name_at[160], port_at[160];
	const json_t *name = json_object_get(item, "name"), *port = json_object_get(item, "port");
	if (!json_is_object(item)) {
		validate_add(v, at, item, "is not a dictionary");
		return;
	}
	if (!str_format(name_at, sizeof(name_at), "%s.name", at) ||
		!str_format(port_at, sizeof(port_at), "%s.port", at))
		return;
	/* The element is shown whole, as Patroni does. */
	if (!json_is_string(name))
		validate_add(
			v, name_at, item, name == NULL ? "is not defined." : "is not a string");
	if (!json_is_integer(port))
		validate_add(
			v, port_at, item, port == NULL ? "is not defined." : "is not an integer");
	else if (json_integer_value(port) > 65535)
		validate_fail(v, port_at, item, "Wrong value (allowed: an integer, at most 65535)");
}

CHECK(ports)
{
	(void)row;
	size_t i;
	json_t *item;
	if (!json_is_array(value))
		validate_add(v, path, value, "is not a list");
	else if (json_array_size(value) == 0)
		validate_add(v, path, value, "is an empty list");
	json_array_foreach((json_t *)value, i, item)
	{
		char at[128];
		if (str_format(at, sizeof(at), "%s.%zu", path, i))
			check_port(v, at, item);
	}
}

static bool port_list_ok(const char *text)
{
	for (;;) {
		char *end;
		long port = strtol(text, &end, 10); /* libpq takes an empty one for the default */
		end += strspn(end, " ");
		if (port < 0 || port > 65535 || (*end != ',' && *end != '\0'))
			return false;
		if (*end == '\0')
			return true;
		text = end + 1;
	}
}

CHECK(port_list)
{
	(void)row;
	static const char allowed[] = "a port, at most 65535, or one for each host: \"5432,5433\"";
	char text[LIMIT_PORTS];
	if (json_is_null(value) || (json_text(value, text, sizeof(text)) && port_list_ok(text)))
		return;
	if (v->whole)
		validate_fail(v, path, value, "Wrong value (allowed: %s)", allowed);
	else
		validate_warn(v, path, "is invalid; allowed: %s", allowed);
}

CHECK(http_codes)
{
	(void)row;
	size_t i;
	json_t *item;
	bool bad = false;
	if (json_is_integer(value) || json_is_boolean(value))
		return;
	json_array_foreach((json_t *)value, i, item) bad |= !json_is_integer(item);
	if (json_array_size(value) > 0 && !bad)
		return;
	validate_add(v, path, value, "is not an integer");
	if (!json_is_array(value))
		validate_add(v, path, value, "is not a list");
	else if (json_array_size(value) == 0)
		validate_add(v, path, value, "is an empty list");
	json_array_foreach((json_t *)value, i, item)
	{
		char at[128];
		if (!json_is_integer(item) && str_format(at, sizeof(at), "%s.%zu", path, i))
			validate_add(v, at, item, "is not an integer");
	}
}

/* ---- directories and programs ---- */

static const char *bin_dir_of(const struct validate *v)
{
	return json_path_or_empty(v->root, "postgresql.bin_dir");
}

static const char *bin_name_of(const struct validate *v, const char *program)
{
	const char *name = json_string_value(
		json_object_get(json_path(v->root, "postgresql.bin_name"), program));
	return name != NULL ? name : program;
}

CHECK(binary)
{
	(void)row;
	char found[LIMIT_PATH];
	const char *name = json_string_value(value), *dir = bin_dir_of(v);
	if (name[0] == '\0')
		validate_fail(v, path, value, "is an empty string");
	else if (!program_find(dir, name, found, sizeof(found)))
		validate_fail(v, path, value, "does not contain '%s' in '%s'", name,
			dir[0] != '\0' ? dir : "$PATH");
}

/* Also without a value: then the programs come from PATH. */
CHECK(bin_dir)
{
	(void)row;
	static const char *const needed[] = { "pg_ctl", "initdb", "pg_controldata", "pg_basebackup",
		"postgres", "pg_isready" };
	const char *dir = bin_dir_of(v);
	struct stat st;
	if (value != NULL && !json_is_string(value) && !json_is_null(value)) {
		validate_add(v, path, value, "is not a string");
		return;
	}
	if (dir[0] != '\0' && stat(dir, &st) < 0) {
		validate_add(v, path, NULL, "Directory '%s' does not exist.", dir);
		return;
	}
	if (dir[0] != '\0' && !S_ISDIR(st.st_mode)) {
		validate_add(v, path, NULL, "'%s' is not a directory.", dir);
		return;
	}
	for (unsigned i = 0; i < ARRAY_LEN(needed); i++) {
		char found[LIMIT_PATH];
		const char *name = bin_name_of(v, needed[i]);
		if (!program_find(dir, name, found, sizeof(found)))
			validate_add(v, path, NULL, "does not contain '%s' in '%s'", name,
				dir[0] != '\0' ? dir : "$PATH");
	}
}

/* Nothing in it that PostgreSQL would mind. False with errno: it cannot be read. */
static bool dir_is_empty(const char *dir, bool *out_empty)
{
	char control[LIMIT_PATH];
	struct stat st;
	DIR *d = opendir(dir);
	if (d == NULL)
		return false;
	*out_empty = !(str_format(control, sizeof(control), "%s/global/pg_control", dir) &&
		       stat(control, &st) == 0);
	for (struct dirent *e; *out_empty && (e = readdir(d)) != NULL;)
		*out_empty = e->d_name[0] == '.' || strcmp(e->d_name, "lost+found") == 0;
	closedir(d);
	return true;
}

static bool read_version(const char *dir, char *out, size_t len)
{
	char path[LIMIT_PATH];
	if (!str_format(path, sizeof(path), "%s/PG_VERSION", dir))
		return false;
	AUTO_FD fd = open(path, O_RDONLY | O_CLOEXEC);
	ssize_t n = fd >= 0 ? read(fd, out, len - 1) : -1;
	if (n <= 0)
		return false;
	out[n] = '\0';
	out[strcspn(out, " \r\n\t")] = '\0';
	return out[0] != '\0';
}

/* The worker then looks for the programs of the data's version, whatever bin_dir says. */
static bool upgraded_by_agent(const char *dir)
{
	char path[LIMIT_PATH];
	return (str_format(path, sizeof(path), "%s/" PGU_BIN_DIR_FILE, dir) &&
		       access(path, F_OK) == 0) ||
	       (str_format(path, sizeof(path), "%s/" PGU_KEPT_FILE, dir) &&
		       access(path, F_OK) == 0);
}

static void check_cluster(struct validate *v, const char *path, const json_t *value)
{
	const char *dir = json_string_value(value);
	char have[32], wal[LIMIT_PATH], program[32];
	struct err err = ERR_INIT;
	struct stat st;
	if (!read_version(dir, have, sizeof(have))) {
		validate_fail(v, path, value, "doesn't look like a valid data directory");
		return;
	}
	const char *wal_name = program_version_number(have) >= 100000 ? "pg_wal" : "pg_xlog";
	if (!str_format(wal, sizeof(wal), "%s/%s", dir, wal_name) || stat(wal, &st) < 0 ||
		!S_ISDIR(st.st_mode)) {
		validate_fail(v, path, value,
			"data dir for the cluster is not empty, but doesn't contain \"%s\" "
			"directory",
			wal_name);
		return;
	}
	if (program_version(bin_dir_of(v), bin_name_of(v, "postgres"), PROGRAM_REQUIRED_MS, program,
		    sizeof(program), &err) != ERR_OK)
		validate_fail(v, path, value, "%s", err.text);
	else if (strcmp(have, program) != 0 && !upgraded_by_agent(dir))
		validate_fail(v, path, value,
			"data_dir directory postgresql version (%s) doesn't match with 'postgres "
			"--version' output (%s)",
			have, program);
}

CHECK(data_dir)
{
	(void)row;
	const char *dir = json_string_value(value);
	struct stat st;
	bool empty = true;
	if (dir[0] == '\0')
		validate_fail(v, path, value, "is an empty string");
	else if (stat(dir, &st) < 0)
		return;
	else if (!S_ISDIR(st.st_mode))
		validate_fail(v, path, value, "is not a directory");
	else if (!dir_is_empty(dir, &empty))
		validate_fail(v, path, value, "cannot be read: %m");
	else if (!empty)
		check_cluster(v, path, value);
}

void check_retention(
	struct validate *v, const char *path, const json_t *value, const struct schema_row *row)
{
	struct retention retention;
	(void)row;
	if (!retention_parse(value, &retention))
		validate_fail(v, path, value, RETENTION_ALLOWED);
}

/* See pooler.h. */
#include "common/config/access/hba.h"
#include "common/config/sections/pooler.h"

#include <string.h>

#include "common/config/load/local.h"
#include "common/config/load/setting.h"
#include "common/config/validate/program.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define ROLE_NAME_MAX 63
#define PASSWORD_MAX  150 /* PgBouncer 1.18 ignores a user with a longer one */

/* The agent finds, controls and logs in through PgBouncer by these. */
static const char *const reserved[] = { "listen_addr", "listen_port", "unix_socket_dir",
	"auth_file", "auth_user", "auth_query", "pidfile", "user", "conffile", "syslog_ident" };

bool pooler_parameter_text(const json_t *value, char out[static LIMIT_PATH])
{
	if (json_is_boolean(value))
		return str_copy(out, LIMIT_PATH, json_is_true(value) ? "1" : "0");
	return !json_is_null(value) && json_text(value, out, LIMIT_PATH) && str_is_one_line(out);
}

static enum err_code check_parameters(json_t *parameters, struct err *err)
{
	const char *name;
	json_t *value;
	char text[LIMIT_PATH];
	json_object_foreach(parameters, name, value)
	{
		AUTO(buf) shown = BUF_INIT(LIMIT_CONFIG_FILE);
		buf_add_shown(&shown, name);
		if (name[0] == '\0' ||
			name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789_")] != '\0')
			return err_set(err, ERR_INVAL, 0,
				"pooler.parameters \"%.80s\": the name of a PgBouncer setting is allowed, in small letters",
				buf_str(&shown));
		for (unsigned i = 0; i < ARRAY_LEN(reserved); i++) {
			if (str_eq(name, reserved[i]))
				return err_set(err, ERR_INVAL, 0,
					"pooler.parameters.%s is not allowed: the agent sets it",
					name);
		}
		if (!json_is_null(value) && !pooler_parameter_text(value, text))
			return err_set(err, ERR_INVAL, 0,
				"pooler.parameters.%.80s: a number, a Boolean or one line of at most %d bytes is allowed",
				name, LIMIT_PATH - 1);
	}
	return ERR_OK;
}

static enum err_code read_listen(struct pooler_settings *set, enum pool_kind kind, struct err *err)
{
	const char *key = kind == POOL_WRITE ? "listen" : "read_listen";
	const json_t *value = json_object_get(set->section, key);
	char text[LIMIT_URL] = "", *hosts = set->listen[kind].hosts;
	int *port = &set->listen[kind].port;
	if (value == NULL || json_is_null(value))
		return kind == POOL_READ
			       ? ERR_OK
			       : err_set(err, ERR_INVAL, 0, "pooler.listen is not defined.");
	if (!json_text(value, text, sizeof(text)) || !str_is_one_line(text))
		text[0] = '\0';
	if (!local_split_address(text, -1, hosts, LIMIT_URL, port) || *port < 1 || *port > 65535 ||
		hosts[strspn(hosts, "0123456789")] == '\0')
		return err_set(
			err, ERR_INVAL, 0, "pooler.%s \"%s\": host:port is allowed", key, text);
	if (kind == POOL_READ && *port == set->listen[POOL_WRITE].port)
		return err_set(err, ERR_INVAL, 0,
			"pooler.read_listen \"%s\": a port other than that of pooler.listen is allowed",
			text);
	return ERR_OK;
}

static enum err_code read_login(const json_t *tree, struct pooler_settings *set, struct err *err)
{
	static const char *const others[] = { "superuser", "replication", "rewind" };
	const json_t *login = json_object_get(set->section, "authentication");
	const char *key;
	json_t *value;
	json_object_foreach((json_t *)login, key, value)
	{
		if (json_is_string(value) && !str_is_one_line(json_string_value(value)))
			return err_set(err, ERR_INVAL, 0,
				"pooler.authentication.%.40s contains a control character: only printable characters are allowed",
				key);
	}
	set->by_certificate = str_eq_nocase(json_path_str(login, "method"), "cert");
	if (set->by_certificate && (set->sslcert == NULL || set->sslkey == NULL))
		return err_set(err, ERR_INVAL, 0,
			"pooler.authentication.method \"cert\": only password is allowed without sslcert and sslkey");
	if (set->password == NULL)
		return err_set(err, ERR_INVAL, 0, "pooler.authentication.password is not defined.");
	if (strlen(set->password) > PASSWORD_MAX)
		return err_set(err, ERR_INVAL, 0,
			"pooler.authentication.password is longer than %d bytes", PASSWORD_MAX);
	bool own = strlen(set->user) <= ROLE_NAME_MAX && !str_eq(set->user, "pgbouncer");
	for (unsigned i = 0; i < ARRAY_LEN(others); i++) {
		const json_t *other =
			json_object_get(json_path(tree, "postgresql.authentication"), others[i]);
		own = own && !str_eq(set->user, json_path_str(other, "username"));
	}
	if (!own)
		return err_set(err, ERR_INVAL, 0,
			"pooler.authentication.username \"%.80s\": a name of at most %d bytes is allowed that is neither pgbouncer nor a role of postgresql.authentication",
			set->user, ROLE_NAME_MAX);
	return ERR_OK;
}

static struct pooler_settings without_pooler(void)
{
	return (struct pooler_settings){ .drain_ms =
						 setting_default("pooler.drain_timeout") * 1000 };
}

enum err_code pooler_settings_read(const json_t *tree, struct pooler_settings *out, struct err *err)
{
	const json_t *section = json_object_get(tree, "pooler");
	*out = without_pooler();
	if (json_object_size(section) == 0)
		return ERR_OK;
	out->section = json_deep_copy(section);
	json_auto_t *own_copy = json_pack("{s:O}", "pooler", out->section);
	enum err_code rc = read_listen(out, POOL_WRITE, err);
	if (rc == ERR_OK)
		rc = read_listen(out, POOL_READ, err);
	if (rc == ERR_OK)
		rc = setting_read_section(SCHEMA_IN_POOLER, own_copy, out, err);
	if (rc == ERR_OK)
		rc = read_login(tree, out, err);
	if (rc == ERR_OK)
		rc = check_parameters(json_object_get(out->section, "parameters"), err);
	if (rc != ERR_OK)
		pooler_settings_done(out);
	return rc;
}

void pooler_settings_done(struct pooler_settings *set)
{
	json_decref(set->section);
	*set = without_pooler();
}

void pooler_certificate_rule(const char *role, struct buf *out)
{
	buf_adds(out, "hostssl all ");
	buf_add_quoted(out, '"', role);
	buf_adds(out, " all cert");
}

void pooler_amend_pg_hba(const json_t *tree, json_t *postgresql)
{
	AUTO(buf) rule = BUF_INIT(LIMIT_PATH);
	struct pooler_settings set;
	struct err err = ERR_INIT;
	if (pooler_settings_read(tree, &set, &err) == ERR_OK && set.by_certificate)
		pooler_certificate_rule(set.user, &rule);
	pooler_settings_done(&set);
	for (unsigned i = 0; rule.len > 0 && i < HBA_LISTS; i++) {
		json_t *rules = json_object_get(postgresql, hba_lists[i]);
		json_auto_t *amended = json_pack("[s]", buf_str(&rule));
		if (json_array_size(rules) > 0 && json_array_extend(amended, rules) == 0)
			json_object_set(postgresql, hba_lists[i], amended);
	}
}

enum err_code pooler_find_program(const json_t *tree, char out[static LIMIT_PATH], struct err *err)
{
	const char *named = json_path_text(tree, "pooler.program");
	if (named != NULL && strchr(named, '/') != NULL && named[0] != '/')
		return err_set(err, ERR_INVAL, 0,
			"pooler.program \"%.200s\": an absolute path or a name in PATH is allowed",
			named);
	if (named != NULL)
		return program_find(NULL, named, out, LIMIT_PATH)
			       ? ERR_OK
			       : err_set(err, ERR_NOTFOUND, 0,
					 "pooler.program \"%.200s\" is not an executable file",
					 named);
	/* Debian installs it where the PATH of an ordinary user does not look. */
	if (program_find(NULL, "pgbouncer", out, LIMIT_PATH) ||
		program_find("/usr/sbin", "pgbouncer", out, LIMIT_PATH))
		return ERR_OK;
	return err_set(err, ERR_NOTFOUND, 0,
		"the section pooler needs the program pgbouncer, which is neither in PATH nor in /usr/sbin: install the package pgbouncer, or set pooler.program");
}

/* See hba_change.h. */
#include "common/config/access/hba_change.h"

#include <string.h>

#include "common/config/access/hba.h"
#include "common/config/access/node_rules.h"
#include "common/config/load/dynamic.h"
#include "common/config/sections/pooler.h"
#include "common/config/validate/auth_lines.h"
#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"

#define WHY_BYTES 1024

static json_t *list_of(const json_t *config, const char *key)
{
	return json_object_get(json_object_get(config, "postgresql"), key);
}

static const char *line_at(const json_t *lines, size_t index)
{
	return json_string_value(json_array_get(lines, index));
}

/* The index of the rule, or the size of the list. */
static size_t find_rule(const json_t *lines, const char *rule)
{
	size_t i = 0;
	while (i < json_array_size(lines) && !hba_same_rule(line_at(lines, i), rule))
		i++;
	return i;
}

/* The rule is shown without its options, which may hold a password. */
static enum err_code check_syntax(const char *rule, enum schema_pg what, struct err *err)
{
	AUTO(buf) why = BUF_INIT(WHY_BYTES);
	AUTO(buf) joined = BUF_INIT(LIMIT_CONFIG_FILE);
	for (const char *p = rule; *p != '\0'; p++) {
		if (p[0] == '\\' && p[1] == '\n')
			p++;
		else
			buf_add(&joined, p, 1);
	}
	if (auth_line_ok(what, buf_str(&joined), &why))
		return ERR_OK;
	size_t shown = strcspn(rule, "=#\n");
	return err_set(err, ERR_INVAL, 0, "PostgreSQL would not accept the rule \"%.*s\": %s",
		(int)utf8_fit(rule, shown, 120), rule, buf_str(&why));
}

/* ---- one rule ---- */

enum err_code hba_change_add(json_t *config, const char *rule, struct err *err)
{
	json_auto_t *added = json_string(rule), *general = hba_lines(list_of(config, "pg_hba"));
	if (added == NULL || strpbrk(rule, "\r\n") != NULL || str_ends(rule, "\\") ||
		!hba_same_rule(rule, rule))
		return err_set(err, ERR_INVAL, 0,
			"one line of pg_hba.conf is allowed, such as \"hostssl shop shop 10.0.0.0/24 scram-sha-256\"");
	if (check_syntax(rule, SCHEMA_PG_HBA, err) != ERR_OK)
		return err->code;
	if (general == NULL)
		return err_set(err, ERR_STATE, 0,
			"the dynamic configuration has no list postgresql.pg_hba, so this rule would replace all of pg_hba.conf. "
			"Put the present rules into that list first");
	for (unsigned i = 0; i < HBA_LISTS; i++) {
		json_auto_t *lines = hba_lines(list_of(config, hba_lists[i]));
		if (lines == NULL || find_rule(lines, rule) < json_array_size(lines))
			continue;
		/* The nodes' rules stay first, as members of earlier releases need them. */
		size_t at = 0;
		while (at < json_array_size(lines) &&
			str_ends(line_at(lines, at), " cert map=" CLIENT_MAP))
			at++;
		json_array_insert(lines, at, added);
		json_object_set(json_object_get(config, "postgresql"), hba_lists[i], lines);
	}
	return ERR_OK;
}

enum err_code hba_change_remove(json_t *config, const char *rule, struct err *err)
{
	bool found = false;
	for (unsigned i = 0; i < HBA_LISTS; i++) {
		json_auto_t *lines = hba_lines(list_of(config, hba_lists[i]));
		if (find_rule(lines, rule) == json_array_size(lines))
			continue;
		while (json_array_remove(lines, find_rule(lines, rule)) == 0)
			found = true;
		/* An empty list would leave the file as it is, with the removed rule. */
		if (json_array_size(lines) == 0)
			json_array_append_new(lines, json_string("# no rules"));
		json_object_set(json_object_get(config, "postgresql"), hba_lists[i], lines);
	}
	return found ? ERR_OK
		     : err_set(err, ERR_NOTFOUND, 0, "postgresql.pg_hba has no rule \"%.*s\"",
			       (int)strcspn(rule, "="), rule);
}

/* ---- a cluster of init ---- */

static bool differs(const json_t *before, const json_t *after, const char *key)
{
	return list_of(before, key) != list_of(after, key) &&
	       !json_equal(list_of(before, key), list_of(after, key));
}

bool hba_change_touches(const json_t *before, const json_t *after)
{
	bool touches = false;
	for (unsigned i = 0; i < HBA_LISTS; i++)
		touches |= differs(before, after, hba_lists[i]) ||
			   differs(before, after, hba_ident_lists[i]);
	return touches;
}

const char *hba_change_text(
	const json_t *before, const json_t *after, unsigned list, struct buf *out)
{
	const char *key = list < HBA_LISTS ? hba_lists[list] : hba_ident_lists[list - HBA_LISTS];
	json_auto_t *lines = hba_lines(list_of(after, key));
	if (lines == NULL || !differs(before, after, key))
		return NULL;
	buf_reset(out);
	for (size_t i = 0; i < json_array_size(lines); i++)
		buf_addf(out, "%s\n", line_at(lines, i));
	/* PostgreSQL refuses a file without a rule, but the agents may add theirs. */
	buf_adds(out, list < HBA_LISTS ? "\nlocal all all reject\n" : "");
	return key;
}

static enum err_code check_list(const json_t *tree, const json_t *before, const json_t *after,
	const char *key, const char *old_members, struct err *err)
{
	bool is_hba = str_starts(key, "pg_hba");
	json_auto_t *old = hba_lines(list_of(before, key)), *lines = hba_lines(list_of(after, key));
	/* PostgreSQL would keep its file, but PgBouncer would get no rule for any client. */
	if (lines == NULL && old != NULL && str_eq(key, "pg_hba") && list_of(tree, key) == NULL &&
		dynamic_bool(json_object_get(tree, "pooler"), "use_pg_hba", false))
		return err_set(err, ERR_INVAL, 0,
			"postgresql.pg_hba must remain a list of rules, or the poolers admit no client");
	if (lines == NULL || !differs(before, after, key))
		return ERR_OK;
	for (size_t i = 0; i < json_array_size(lines); i++) {
		const char *line = line_at(lines, i);
		if (check_syntax(line, is_hba ? SCHEMA_PG_HBA : SCHEMA_PG_IDENT, err) != ERR_OK &&
			!json_names(old, line))
			return err->code;
	}
	json_auto_t *missing =
		is_hba ? node_rules_missing(tree, lines) : node_rules_missing_ident(tree, lines);
	if (old_members[0] == '\0' || json_array_size(missing) == 0)
		return ERR_OK;
	return err_set(err, ERR_STATE, 0,
		"postgresql.%s must begin with \"%s\" while an earlier release runs on %.100s, which does not add the nodes' rules. "
		"Run pgregentctl upgrade there first",
		key, line_at(missing, 0), old_members);
}

enum err_code hba_change_check(const json_t *tree, const json_t *before, const json_t *after,
	const char *old_members, struct err *err)
{
	for (unsigned i = 0; json_is_true(json_path(tree, "raft.managed")) && i < HBA_LISTS; i++) {
		if (check_list(tree, before, after, hba_lists[i], old_members, err) != ERR_OK ||
			check_list(tree, before, after, hba_ident_lists[i], old_members, err) !=
				ERR_OK)
			return err->code;
	}
	return ERR_OK;
}

/* ---- other clusters ---- */

struct comparison {
	const char *key;
	const json_t *old, *lines, *members;
	struct buf *out;
};

/* A login that the former list shut out too may be one that this cluster does without. */
static bool is_shut_out(const struct comparison *c, struct hba_login login)
{
	return hba_admits(c->lines, &login) == HBA_NO &&
	       (c->old == NULL || hba_admits(c->old, &login) != HBA_NO);
}

static void warn_of_members(
	const struct comparison *c, struct hba_login login, const char *who, const char *effect)
{
	AUTO(buf) names = BUF_INIT(LIMIT_CONFIG_FILE);
	for (size_t i = 0; i < json_array_size(c->members); i++) {
		const json_t *member = json_array_get(c->members, i);
		login.address = json_path_text(member, "host");
		if (is_shut_out(c, login)) {
			buf_adds(&names, names.len > 0 ? ", " : "");
			buf_add_shown(&names, json_path_or_empty(member, "name"));
		}
	}
	if (names.len > 0)
		buf_addf(c->out, "postgresql.%s does not admit the %s %s%sfrom %s, so %s\n", c->key,
			who, login.user != NULL ? login.user : "", login.user != NULL ? " " : "",
			buf_str(&names), effect);
}

/* Without a member's file, neither the names of the roles nor the agent's way are known. */
static void warn_of_agent(const struct comparison *c, const json_t *postgresql)
{
	const json_t *superuser = json_path(postgresql, "authentication.superuser");
	const char *database = json_path_text(postgresql, "database");
	bool by_socket = dynamic_bool(postgresql, "use_unix_socket", false);
	struct hba_login login = { .user = json_path_text(superuser, "username"),
		.database = database != NULL ? database : "postgres",
		.lacks_password =
			superuser != NULL && json_path_text(superuser, "password") == NULL };
	const char *listen = json_path_or_empty(postgresql, "listen");
	login.way = superuser == NULL ? HBA_ANY_WAY : by_socket ? HBA_SOCKET : HBA_TCP;
	bool on_loopback = str_starts(listen, "127.0.0.1") || str_starts(listen, "0.0.0.0") ||
			   str_starts(listen, "*") || str_starts(listen, "localhost");
	if (login.way == HBA_TCP && !on_loopback) {
		warn_of_members(
			c, login, "superuser", "the agent cannot log in to PostgreSQL there");
		return;
	}
	struct hba_login over_ipv6 = login;
	login.address = login.way == HBA_TCP ? "127.0.0.1" : NULL;
	over_ipv6.address = "::1";
	bool may_use_ipv6 = login.way == HBA_TCP && (listen[0] == '*' || listen[0] == 'l');
	if (is_shut_out(c, login) && !(may_use_ipv6 && hba_admits(c->lines, &over_ipv6) != HBA_NO))
		buf_addf(c->out,
			"postgresql.%s does not admit the superuser %s, so the agents cannot log in to PostgreSQL\n",
			c->key,
			by_socket		? "at the Unix socket"
			: login.address != NULL ? "from 127.0.0.1"
						: "at all");
}

static void warn_of_list(const struct comparison *c, const json_t *tree, const json_t *postgresql)
{
	const char *rewind = json_path_text(postgresql, "authentication.rewind.username");
	struct hba_login login = { .way = HBA_TCP,
		.user = json_path_text(postgresql, "authentication.replication.username"),
		.database = "replication" };
	struct pooler_settings pooler;
	struct err err = ERR_INIT;
	warn_of_agent(c, postgresql);
	warn_of_members(c, login, "replication role", "replicas there cannot stream");
	login.database = "postgres";
	login.user = rewind != NULL
			     ? rewind
			     : json_path_text(postgresql, "authentication.superuser.username");
	if (dynamic_bool(postgresql, "use_pg_rewind", false))
		warn_of_members(c, login, "role", "pg_rewind fails there");
	if (pooler_settings_read(tree, &pooler, &err) == ERR_OK && pooler.section != NULL &&
		!pooler.by_certificate) {
		login.user = pooler.user;
		warn_of_members(c, login, "role", "the pooler there cannot serve clients");
	}
	pooler_settings_done(&pooler);
}

void hba_change_warn(const json_t *tree, const json_t *before, const json_t *after,
	const json_t *members, struct buf *out)
{
	if (json_is_true(json_path(tree, "raft.managed")))
		return;
	json_auto_t *postgresql = dynamic_postgresql(after, tree);
	for (unsigned i = 0; i < HBA_LISTS; i++) {
		json_auto_t *old = hba_lines(list_of(before, hba_lists[i]));
		json_auto_t *lines = hba_lines(list_of(after, hba_lists[i]));
		if (lines != NULL && differs(before, after, hba_lists[i]))
			warn_of_list(&(struct comparison){ hba_lists[i], old, lines, members, out },
				tree, postgresql);
	}
}

/* Compares this member's pooler with the rules and limits of its PostgreSQL. See checks.h. Worker
 * process. */
#include "common/config/sections/pooler.h"

#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/checks/checks.h"

/* A value of pooler.parameters, which takes precedence over what the agent sets. */
static const char *parameter(const struct pooler_settings *set, const char *name,
	const char *otherwise, char out[static LIMIT_PATH])
{
	const json_t *value = json_object_get(json_object_get(set->section, "parameters"), name);
	return value != NULL && pooler_parameter_text(value, out) ? out : otherwise;
}

static int64_t number(const struct pooler_settings *set, const char *name, int64_t otherwise)
{
	char text[LIMIT_PATH];
	int64_t value;
	bool valid = str_to_i64(parameter(set, name, "", text), &value);
	return valid && value >= 0 && value <= INT32_MAX ? value : otherwise;
}

static bool verifies(const char *sslmode)
{
	return str_eq_nocase(sslmode, "verify-ca") || str_eq_nocase(sslmode, "verify-full");
}

/* ---- who is admitted ---- */

static bool has_remote_clients(const struct pooler_settings *set)
{
	for (enum pool_kind kind = 0; kind < POOL_COUNT; kind++) {
		char hosts[LIMIT_URL], *rest = hosts;
		memcpy(hosts, set->listen[kind].hosts, sizeof(hosts));
		for (const char *host; (host = strsep(&rest, ", ")) != NULL;) {
			if (host[0] != '\0' && !str_starts(host, "127.") && !str_eq(host, "::1") &&
				!str_eq(host, "localhost"))
				return true;
		}
	}
	return false;
}

static bool is(const json_t *rule, const char *flag)
{
	return json_is_true(json_object_get(rule, flag));
}

static bool matches_all(const json_t *rule)
{
	return is(rule, "everyone") && is(rule, "anywhere");
}

static bool requires_tls(const json_t *rules)
{
	bool admits_tls = false, plain_is_over = false;
	for (size_t i = 0; i < json_array_size(rules); i++) {
		const json_t *rule = json_array_get(rules, i);
		const char *type = json_path_str(rule, "type");
		bool for_plain = !str_eq(type, "hostssl") && !plain_is_over;
		if (for_plain && !is(rule, "rejects"))
			return false;
		plain_is_over |= for_plain && matches_all(rule);
		admits_tls |= !is(rule, "rejects") && !str_eq(type, "hostnossl");
	}
	return admits_tls;
}

/* PostgreSQL sees the client's role and database also behind the pooler, but not its address. */
static const json_t *rule_by_address(const json_t *rules)
{
	const json_t *first = NULL;
	for (size_t i = 0; i < json_array_size(rules); i++) {
		const json_t *rule = json_array_get(rules, i);
		if (matches_all(rule) && !is(rule, "rejects"))
			return NULL;
		if (!is(rule, "anywhere") && is(rule, "rejects"))
			return rule;
		if (!is(rule, "anywhere") && first == NULL)
			first = rule;
	}
	return first;
}

static void check_clients(struct checks *ck, const struct pooler_settings *set, const json_t *rules)
{
	char type_text[LIMIT_PATH], mode_text[LIMIT_PATH];
	const char *self = ck->g->welcome.name;
	const char *type = parameter(set, "auth_type", set->use_pg_hba ? "hba" : "md5", type_text);
	const char *mode = parameter(set, "client_tls_sslmode", "prefer", mode_text);
	const json_t *rule = rule_by_address(rules);
	if (!has_remote_clients(set) || str_eq_nocase(type, "hba"))
		return;
	if (requires_tls(rules) && !str_eq_nocase(mode, "require") && !verifies(mode))
		checks_found(ck->doc, FINDING_POOLER_PLAINTEXT, self,
			"the pooler admits clients without TLS, which pg_hba.conf refuses");
	if (rule != NULL)
		checks_found(ck->doc, FINDING_POOLER_IGNORES_HBA, self,
			"the pooler admits clients from any address, although line %lld of pg_hba.conf %s %s",
			(long long)json_path_int(rule, "line_number"),
			is(rule, "rejects") ? "rejects" : "admits only",
			json_path_or_empty(rule, "network"));
}

/* ---- the servers ---- */

/* If replication verifies the servers, their certificates and an authority are known to work. */
static void check_verification(struct checks *ck, const struct pooler_settings *set)
{
	char text[LIMIT_PATH];
	const json_t *login = json_path(ck->g->tree, "postgresql.authentication.replication");
	const char *authority = json_path_text(login, "sslrootcert");
	const char *mode = parameter(
		set, "server_tls_sslmode", set->sslmode != NULL ? set->sslmode : "prefer", text);
	if (verifies(json_path_or_empty(login, "sslmode")) && !verifies(mode))
		checks_found(ck->doc, FINDING_POOLER_UNVERIFIED, ck->g->welcome.name,
			"the pooler connects to PostgreSQL with sslmode %s, and replication with sslmode %s%s%s",
			mode, json_path_str(login, "sslmode"),
			authority != NULL ? " and sslrootcert " : "",
			authority != NULL ? authority : "");
}

static int64_t at_most(int64_t value, int64_t limit)
{
	return limit > 0 && limit < value ? limit : value;
}

/* Whoever sets a limit for each database or role counts on most of them being idle. Such a limit
 * is reported only if one database or role can use up the connections. */
static void check_pool_sizes(struct checks *ck, const struct pooler_settings *set, json_t *result)
{
	const struct cluster *c = ck->store->c;
	int64_t per_database = number(set, "max_db_connections", 0);
	int64_t per_role = number(set, "max_user_connections", 0);
	int64_t size = number(set, "default_pool_size", POOLER_DEFAULT_POOL_SIZE) +
		       number(set, "reserve_pool_size", 0);
	int64_t databases = per_database > 0 ? 1 : json_path_int(result, "databases");
	int64_t roles = per_role > 0 ? 1 : json_path_int(result, "roles");
	int64_t each = at_most(at_most(databases * roles * size, per_database), per_role);
	int64_t poolers = 0, limit;
	for (unsigned i = 0; i < c->member_count; i++)
		poolers += c->members[i].has_pooler;
	if ((set->limit_connections && number(set, "max_db_connections", -1) < 0) ||
		!str_to_i64(json_path_or_empty(result, "settings.max_connections"), &limit) ||
		poolers * each < limit)
		return;
	checks_found(ck->doc, CONDITION_POOLER_CAN_EXHAUST, ck->g->welcome.name,
		"the write ports can open %lld connections, and max_connections is %lld (poolers: %lld, databases: %lld, roles: %lld, pool size: %lld)",
		(long long)(poolers * each), (long long)limit, (long long)poolers,
		(long long)databases, (long long)roles, (long long)size);
}

void checks_of_pooler(struct checks *ck, json_t *result)
{
	AUTO(pooler_settings) set = { .section = NULL };
	struct err err = ERR_INIT;
	if (pooler_settings_read(ck->g->tree, &set, &err) != ERR_OK)
		checks_skipped(
			ck->doc, ck->g->welcome.name, "the pooler's settings", "%s", err.text);
	if (set.section == NULL)
		return;
	check_clients(ck, &set, json_object_get(result, "remote_rules"));
	check_verification(ck, &set);
	check_pool_sizes(ck, &set, result);
}

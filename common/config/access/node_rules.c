/* See node_rules.h. */
#include "common/config/access/node_rules.h"

#include <arpa/inet.h>
#include <string.h>

#include "common/config/access/hba.h"
#include "common/config/load/local.h"
#include "common/config/params.h"
#include "common/config/sections/pooler.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/model/managed.h"

#define BY_CERTIFICATE "cert map=" CLIENT_MAP
#define LOOPBACK       "127.0.0.1"

/* ---- the nodes ---- */

static void add_host(json_t *hosts, const char *host)
{
	struct in6_addr unused;
	if (!json_names(hosts, host) &&
		(inet_pton(AF_INET, host, &unused) == 1 || inet_pton(AF_INET6, host, &unused) == 1))
		json_array_append_new(hosts, json_string(host));
}

static void add_place(json_t *hosts, const char *place)
{
	char host[LIMIT_URL];
	int port;
	if (local_split_address(place, 0, host, sizeof(host), &port))
		add_host(hosts, host);
}

static json_t *own_hosts(const json_t *tree)
{
	json_t *hosts = json_array(), *node;
	const char *place;
	json_object_foreach(json_path(tree, "raft.nodes"), place, node)
	{
		add_place(hosts, place);
	}
	add_place(hosts, json_path_or_empty(tree, "raft.self_addr"));
	return hosts;
}

static json_t *hosts_of_both_sites(const json_t *tree)
{
	json_t *hosts = own_hosts(tree);
	AUTO_FREE char *list = strdup(json_path_or_empty(tree, "raft.site.standby_cluster.host"));
	for (char *rest = list, *host; (host = strsep(&rest, ",")) != NULL;)
		add_host(hosts, host);
	return hosts;
}

static const char *mask_of(const char *host)
{
	return strchr(host, ':') != NULL ? "/128" : "/32";
}

/* NULL: that login does not depend on the node's certificate, because the user has changed it. */
static const char *role_of(const json_t *tree, const char *purpose)
{
	const json_t *login =
		json_object_get(json_path(tree, "postgresql.authentication"), purpose);
	bool applies = json_is_true(json_path(tree, "raft.managed")) &&
		       str_ends(json_path_or_empty(login, "sslcert"), "/postgres-client.crt") &&
		       json_path_text(login, "password") == NULL;
	return applies ? json_path_text(login, "username") : NULL;
}

static const char *agents_database(const json_t *tree)
{
	const char *name = json_path_text(tree, "postgresql.database");
	return name != NULL ? name : "postgres";
}

/* ---- the logins of the agents and the commands ---- */

static bool admits(const json_t *tree, const json_t *lines, struct hba_login login)
{
	if (hba_admits(lines, &login) != HBA_YES)
		return false;
	/* A rule for any database may come after one for the agent's. */
	login.database = login.database[0] == '\0' ? agents_database(tree) : login.database;
	return hba_admits(lines, &login) == HBA_YES;
}

static struct hba_login by_certificate(const char *role, const char *database, const json_t *host)
{
	return (struct hba_login){ .way = HBA_TLS,
		.user = role,
		.database = database,
		.address = json_string_value(host),
		.by_node_certificate = true };
}

/* Only the nodes use this role, so its rule needs no address. */
static void need_own_role(const json_t *tree, const json_t *lines, const char *role,
	const char *database, json_t *out)
{
	json_auto_t *hosts = hosts_of_both_sites(tree);
	bool admitted = true;
	/* The agent also opens a replication connection to its own server. */
	if (str_eq(database, "replication"))
		add_host(hosts, LOOPBACK);
	for (size_t i = 0; role != NULL && i < json_array_size(hosts); i++)
		admitted &= admits(
			tree, lines, by_certificate(role, database, json_array_get(hosts, i)));
	if (!admitted)
		json_array_append_new(out, json_sprintf("hostssl %s %s all " BY_CERTIFICATE,
						   database[0] != '\0' ? database : "all", role));
}

/* People log in as the superuser too, so their rules stay in effect for all other addresses. */
static void need_superuser(const json_t *tree, const json_t *lines, const char *role, json_t *out)
{
	json_auto_t *hosts = hosts_of_both_sites(tree);
	for (size_t i = 0; i < json_array_size(hosts); i++) {
		const json_t *host = json_array_get(hosts, i);
		if (!admits(tree, lines, by_certificate(role, "", host)))
			json_array_append_new(out,
				json_sprintf("hostssl all %s %s%s " BY_CERTIFICATE, role,
					json_string_value(host), mask_of(json_string_value(host))));
	}
}

/* An adopted server keeps its superuser's logins, and has a role of ours instead. raft.adopted is
 * missing for a moment after an upgrade from 0.3.0, and then neither is assumed. */
json_t *node_rules_missing(const json_t *tree, const json_t *lines)
{
	const json_t *adopted = json_path(tree, "raft.adopted");
	const char *superuser = role_of(tree, "superuser");
	json_t *missing = json_array();
	need_own_role(tree, lines, role_of(tree, "replication"), "replication", missing);
	need_own_role(tree, lines, role_of(tree, "rewind"), "", missing);
	if (superuser == NULL)
		return missing;
	if (json_is_true(adopted))
		need_own_role(tree, lines, ADMIN_ROLE, "", missing);
	if (json_is_false(adopted))
		need_superuser(tree, lines, superuser, missing);
	struct hba_login agent = { .way = HBA_SOCKET,
		.user = superuser,
		.database = json_is_false(adopted) ? "" : agents_database(tree),
		.lacks_password = true };
	if (!admits(tree, lines, agent))
		json_array_append_new(missing, json_sprintf("local all %s peer", superuser));
	return missing;
}

json_t *node_rules_missing_ident(const json_t *tree, const json_t *lines)
{
	const char *roles[] = { role_of(tree, "superuser"), role_of(tree, "replication"),
		role_of(tree, "rewind"),
		json_is_true(json_path(tree, "raft.adopted")) ? ADMIN_ROLE : NULL };
	json_t *missing = json_array();
	for (unsigned i = 0; i < ARRAY_LEN(roles); i++) {
		if (roles[i] == NULL)
			continue;
		json_auto_t *needed = json_sprintf(CLIENT_MAP " " CLIENT_NAME " %s", roles[i]);
		bool present = needed == NULL;
		for (size_t k = 0; !present && k < json_array_size(lines); k++)
			present = hba_same_rule(json_string_value(json_array_get(lines, k)),
				json_string_value(needed));
		if (!present)
			json_array_append(missing, needed);
	}
	return missing;
}

/* ---- the poolers' connections for their clients ---- */

static bool poolers_apply_rules(const json_t *tree)
{
	struct pooler_settings set;
	struct err err = ERR_INIT;
	bool applies = pooler_settings_read(tree, &set, &err) == ERR_OK && set.by_certificate &&
		       set.use_pg_hba && json_path(set.section, "parameters.auth_type") == NULL;
	pooler_settings_done(&set);
	return applies;
}

/* md5 also accepts SCRAM, and is needed only where roles may still have such a password. */
static const char *password_method(const json_t *lines)
{
	for (size_t i = 0; i < json_array_size(lines); i++) {
		if (strstr(json_string_value(json_array_get(lines, i)), "md5") != NULL)
			return "md5";
	}
	return "scram-sha-256";
}

static void admit_pooler(const char *rejection, const char *host, const char *method, json_t *out)
{
	struct hba_field f[HBA_FIELDS_MAX];
	AUTO_FREE char *texts = NULL;
	if (!hba_rejects_address(rejection, host) || hba_split(rejection, f, &texts) < 3 ||
		str_eq(f[1].text, "replication"))
		return;
	json_array_append_new(out,
		json_sprintf("hostssl %.*s %.*s %s%s %s clientcert=verify-ca", f[1].written_len,
			f[1].written, f[2].written_len, f[2].written, host, mask_of(host), method));
}

/* PostgreSQL sees a pooler's address, and PgBouncer has applied the rules to the client's. So once
 * a rule has admitted clients at other addresses, no later rejection may stop the pooler. It passes
 * with the client's password and its own certificate. Directly before a rejection, such a rule
 * takes nothing from any other client. */
static json_t *with_poolers(const json_t *tree, const json_t *lines)
{
	json_auto_t *hosts = own_hosts(tree), *left_out = json_array();
	json_t *all = json_array(), *line, *host;
	const char *method = password_method(lines);
	size_t i, k;
	json_array_foreach(lines, i, line)
	{
		json_array_foreach(left_out, k, host)
		{
			admit_pooler(json_string_value(line), json_string_value(host), method, all);
		}
		json_array_append(all, line);
		json_array_foreach(hosts, k, host)
		{
			if (hba_admits_elsewhere(json_string_value(line), json_string_value(host)))
				add_host(left_out, json_string_value(host));
		}
	}
	json_array_foreach(left_out, k, host)
	{
		struct hba_login anybody = { .way = HBA_TLS,
			.user = "",
			.database = "",
			.address = json_string_value(host) };
		if (hba_admits(all, &anybody) != HBA_YES)
			admit_pooler("host all all all reject", anybody.address, method, all);
	}
	return all;
}

/* Takes `missing`. */
static void put_in_front(json_t *postgresql, const char *key, json_t *missing, json_t *lines)
{
	if (json_array_extend(missing, lines) == 0)
		json_object_set(postgresql, key, missing);
	json_decref(missing);
}

/* A standby synchronizes failover slots in an ordinary session of the replication role. */
static json_t *missing_with_slot_sync(
	const json_t *tree, const json_t *postgresql, const json_t *lines)
{
	AUTO(buf) value = BUF_INIT(LIMIT_NAME);
	json_t *missing = node_rules_missing(tree, lines);
	params_text(params_get(json_object_get(postgresql, "parameters"), "sync_replication_slots"),
		&value);
	if (params_equal("bool", NULL, "on", buf_str(&value)))
		need_own_role(tree, lines, role_of(tree, "replication"), "", missing);
	return missing;
}

void node_rules_add(const json_t *tree, json_t *postgresql)
{
	if (!json_is_true(json_path(tree, "raft.managed")))
		return;
	for (unsigned i = 0; i < HBA_LISTS; i++) {
		json_auto_t *given = hba_lines(json_object_get(postgresql, hba_lists[i]));
		json_auto_t *maps = hba_lines(json_object_get(postgresql, hba_ident_lists[i]));
		json_auto_t *rules = given != NULL && poolers_apply_rules(tree)
					     ? with_poolers(tree, given)
					     : json_incref(given);
		if (rules != NULL)
			put_in_front(postgresql, hba_lists[i],
				missing_with_slot_sync(tree, postgresql, rules), rules);
		if (maps != NULL)
			put_in_front(postgresql, hba_ident_lists[i],
				node_rules_missing_ident(tree, maps), maps);
	}
}

/* pgregent init --standby-of: what the first node of a second site asks of the first site.
 * pgregent-setup. */
#include <stdio.h>
#include <string.h>

#include "common/config/load/dynamic.h"
#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "common/model/commit_module.h"
#include "worker/programs/etcd/managed/site.h"
#include "worker/programs/setup/setup.h"

#define LOGIN_MS 60000 /* a node at rest reads the registry every 5 s */
#define POLL_MS	 500

enum err_code second_site_check(struct setup *s, struct err *err)
{
	json_auto_t *identity = node_files_identity(s, err);
	json_auto_t *more = json_pack("{s:s}", "scope", s->node.scope);
	json_auto_t *facts =
		identity != NULL ? join_call(s, identity, "site-check", more, err) : NULL;
	if (facts == NULL)
		return err->code;
	print_warnings(json_object_get(facts, "warnings"));
	if (machine_postgres(s, (int)json_path_int(facts, "postgres_major"), err) != ERR_OK ||
		software_check_locale(s, facts, err) != ERR_OK)
		return err->code;
	return software_check_libraries(s, json_object_get(facts, "parameters"), err);
}

/* A standby needs the primary's max_connections, and after an exchange of roles the applications
 * need its pg_hba. Slots and the state of commands belong to the first site. */
static json_t *first_configuration(const struct setup *s, const json_t *theirs)
{
	static const char *const kept[] = { "ttl", "loop_wait", "retry_timeout", "fast_failover",
		"postgresql" };
	char slot[64];
	site_slot_name(json_path_or_empty(s->registry, "site.scope"), slot);
	json_t *config = json_pack("{s:o,s:{s:o}}", "standby_cluster",
		site_standby_section(s->registry), "slots", slot, site_slot());
	for (unsigned i = 0; i < ARRAY_LEN(kept); i++)
		json_object_set(config, kept[i], json_object_get(theirs, kept[i]));
	if (machine_has_commit_module(s))
		json_object_set_new(config, COMMIT_MODULE_SETTING,
			json_boolean(dynamic_bool(theirs, COMMIT_MODULE_SETTING, true)));
	else if (dynamic_bool(theirs, COMMIT_MODULE_SETTING, false))
		printf("Warning: the first site has " COMMIT_MODULE_SETTING
		       " on, and this site does not, because PostgreSQL %d of this machine lacks the module " COMMIT_MODULE
		       ". Install it on each node (Debian: postgresql-%d-pgregent), and set " COMMIT_MODULE_SETTING
		       " with pgregentctl edit-config.\n",
			s->major, s->major);
	return config;
}

enum err_code second_site_link(struct setup *s, const json_t *identity, struct err *err)
{
	json_auto_t *more = json_pack("{s:s,s:o}", "scope", s->node.scope, "site",
		site_describe(s->registry, s->authorities, NULL));
	json_auto_t *response = join_call(s, identity, "site-link", more, err);
	if (response == NULL ||
		site_store(s->registry, json_object_get(response, "site"), err) != ERR_OK)
		return err->code;
	json_object_set(s->registry, "adopted", json_object_get(response, "adopted"));
	s->standby_config = first_configuration(s, json_object_get(response, "config"));
	if (s->standby_config == NULL || json_object_set(s->authorities, "postgres",
						 json_object_get(response, "authority")) < 0)
		return err_set(err, ERR_PROTO, 0, "the first site's response is malformed");
	return ERR_OK;
}

enum err_code second_site_await_login(struct setup *s, struct err *err)
{
	json_auto_t *section = site_standby_section(s->registry);
	for (struct wait w = wait_begin(LOGIN_MS, POLL_MS);;) {
		PGconn *conn = node_login(s, json_path_str(section, "host"),
			json_path_str(section, "port"), REWIND_ROLE, "read-write");
		const char *why = PQerrorMessage(conn);
		enum err_code rc =
			PQstatus(conn) == CONNECTION_OK
				? ERR_OK
				: err_set(err, ERR_STATE, 0,
					  "this node is set up, but could not log in to the primary of %s within %d s. Correct that, and repeat this command. "
					  "That site keeps WAL for this one until you run there: pgregent leave --site %s. The cause: %.500s",
					  json_path_or_empty(s->registry, "site.scope"),
					  LOGIN_MS / 1000, s->node.scope, why);
		PQfinish(conn);
		if (rc == ERR_OK || !wait_more(&w))
			return rc;
	}
}

/* A replica learns of a new role by replay, and a pooler of a new database at its next check. So
 * create-app logs in as the application before it prints the strings. See app.h. */
#include <string.h>

#include "common/config/sections/pooler.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/sql/app.h"

#define PROBE_WAIT_MS 30000
#define PROBE_POLL_MS 250

struct probe {
	const struct login *login;
	const struct app *app;
	struct wait wait;
	bool told_of_rules;
};

/* The rules may admit the application's hosts, and not this node. The second text is PgBouncer's.
 */
static bool is_shut_out(const char *why)
{
	return strstr(why, "pg_hba.conf") != NULL || strstr(why, "login rejected") != NULL;
}

static PGconn *log_in(const struct probe *p, const char *host, const char *port)
{
	const json_t *own = json_path(p->login->tree, "postgresql.authentication.superuser");
	const char *password = p->app->password != NULL ? p->app->password : "unknown";
	bool verifies = login_is_of_init(p->login);
	const struct sql_word words[] = { { "host", host }, { "port", port },
		{ "user", p->app->role }, { "password", password }, { "dbname", p->app->database },
		{ "connect_timeout", "5" },
		{ "sslmode", verifies ? json_path_text(own, "sslmode") : NULL },
		{ "sslrootcert", verifies ? json_path_text(own, "sslrootcert") : NULL }, { 0 } };
	return sql_open(NULL, words);
}

static void await_port(struct probe *p, const json_t *member, int64_t number)
{
	char port[16], why[512];
	put_format(port, sizeof(port), "%lld", (long long)number);
	for (;;) {
		PGconn *conn = log_in(p, member_str(member, "host"), port);
		bool works = PQstatus(conn) == CONNECTION_OK;
		str_copy_first_line(why, sizeof(why), sql_error(conn), strlen(sql_error(conn)));
		PQfinish(conn);
		/* A pooler asks for the password only once it knows the database. */
		if (works ||
			(p->app->password == NULL && strstr(why, "authentication failed") != NULL))
			return;
		if (is_shut_out(why)) {
			if (!p->told_of_rules)
				(void)fprintf(stderr,
					"Note: pg_hba does not admit the role from this node. "
					"pgregentctl edit-config --add-hba admits the "
					"application's hosts.\n");
			p->told_of_rules = true;
			return;
		}
		/* Only a server that responds is waited for. */
		if (strstr(why, "FATAL") == NULL && strstr(why, "ERROR") == NULL)
			break;
		if (!wait_more(&p->wait))
			break;
	}
	(void)fprintf(stderr, "Warning: the role could not log in at port %s of %s: %s\n", port,
		member_str(member, "name"), why);
}

static bool serves(const json_t *member)
{
	static const char *const states[] = { "running", "streaming", "in archive recovery", NULL };
	return member_str(member, "host")[0] != '\0' &&
	       str_among(member_str(member, "state"), states);
}

void app_probe_await(const struct view *v, const struct login *l, const struct app *app)
{
	struct probe p = { l, app, wait_begin(PROBE_WAIT_MS, PROBE_POLL_MS), false };
	struct pooler_settings pooler;
	struct err err = ERR_INIT;
	size_t index;
	json_t *m;
	/* The servers come first, because a pooler waits after a login that its server refused. */
	json_array_foreach(json_object_get(v->doc, "members"), index, m)
	{
		bool unread = document_is_on(json_object_get(m, "tags"), "noloadbalance");
		if (serves(m) && (member_is_leader(m) || !unread))
			await_port(&p, m, json_path_int(m, "port"));
	}
	if (pooler_settings_read(l->tree, &pooler, &err) != ERR_OK)
		return;
	json_array_foreach(json_object_get(v->doc, "members"), index, m)
	{
		/* Only in a cluster of init do all poolers have the ports of this node's. */
		bool known = login_is_of_init(l) ||
			     str_eq(member_str(m, "name"), json_path_str(l->tree, "name"));
		for (unsigned i = 0; serves(m) && known && i < ARRAY_LEN(pooler.listen); i++) {
			if (pooler.listen[i].port != 0)
				await_port(&p, m, pooler.listen[i].port);
		}
	}
	pooler_settings_done(&pooler);
}

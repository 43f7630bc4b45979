/* A replica learns of a new role by replay, and a pooler of a new database at its next check. So
 * create-app logs in as the application before it prints the strings. See app.h. */
#include <string.h>

#include "common/config/sections/chart.h"
#include "common/config/sections/pooler.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/document.h"
#include "ctl/access/login.h"
#include "ctl/access/view.h"
#include "ctl/commands/create_app/app.h"
#include "ctl/terminal/fail.h"

#define PROBE_WAIT_MS 30000
#define PROBE_POLL_MS 250
/* Each agent lists the databases for its pooler once a second. Where no login can show that a
 * pooler has the new one, it gets this long. */
#define LISTING_MS 3000

struct probe {
	const struct login *login;
	struct wait wait;
	bool shut_out;
};

/* The rules may admit the application's hosts, and not this node. The last text is PgBouncer's. */
static bool is_shut_out(const char *why)
{
	return strstr(why, "pg_hba.conf") != NULL || strstr(why, "client certificate") != NULL ||
	       strstr(why, "login rejected") != NULL;
}

static PGconn *log_in(
	const struct probe *p, const struct app *app, const char *host, const char *port)
{
	const json_t *own = json_path(p->login->tree, "postgresql.authentication.superuser");
	bool verifies = login_is_of_init(p->login);
	const struct sql_word words[] = { { "host", host }, { "port", port }, { "user", app->role },
		{ "password", app->password != NULL ? app->password : "unknown" },
		{ "dbname", app->database }, { "connect_timeout", "5" },
		{ "sslmode", verifies ? json_path_text(own, "sslmode") : NULL },
		{ "sslrootcert", verifies ? json_path_text(own, "sslrootcert") : NULL }, { 0 } };
	return sql_open(NULL, words);
}

/* False: the login has shown nothing, because the rules or the missing password have ended it. */
static bool await_port(struct probe *p, const struct app *app, const json_t *member, int64_t number)
{
	char port[16], why[512];
	put_format(port, sizeof(port), "%lld", (long long)number);
	do {
		PGconn *conn = log_in(p, app, member_str(member, "host"), port);
		bool works = PQstatus(conn) == CONNECTION_OK;
		str_copy_first_line(why, sizeof(why), sql_error(conn), strlen(sql_error(conn)));
		PQfinish(conn);
		if (works)
			return true;
		p->shut_out |= is_shut_out(why);
		if (is_shut_out(why) ||
			(app->password == NULL && strstr(why, "authentication failed") != NULL))
			return false;
		/* Only a server that responds is waited for. */
	} while ((strstr(why, "FATAL") != NULL || strstr(why, "ERROR") != NULL) &&
		 wait_more(&p->wait));
	(void)fprintf(stderr, "Warning: %s could not log in at port %s of %s: %s\n", app->role,
		port, member_str(member, "name"), why);
	return true;
}

static bool await_pooler(struct probe *p, const struct app *app, const json_t *member,
	const struct pooler_settings *pooler)
{
	bool conclusive = true;
	for (unsigned i = 0; i < ARRAY_LEN(pooler->listen); i++) {
		if (pooler->listen[i].port != 0)
			conclusive &= await_port(p, app, member, pooler->listen[i].port);
	}
	return conclusive;
}

static bool serves(const json_t *member)
{
	static const char *const states[] = { "running", "streaming", "in archive recovery", NULL };
	return member_str(member, "host")[0] != '\0' &&
	       str_among(member_str(member, "state"), states);
}

void app_probe_await(const struct view *v, const struct login *l, const struct app *app)
{
	struct probe p = { l, wait_begin(PROBE_WAIT_MS, PROBE_POLL_MS), false };
	struct pooler_settings pooler;
	struct err err = ERR_INIT;
	bool conclusive = true;
	size_t index;
	json_t *m;
	/* The servers come first, because a pooler waits after a login that its server refused. */
	json_array_foreach(json_object_get(v->doc, "members"), index, m)
	{
		bool unread = document_is_on(json_object_get(m, "tags"), "noloadbalance");
		if (serves(m) && (member_is_leader(m) || !unread))
			(void)await_port(&p, app, m, json_path_int(m, "port"));
	}
	if (p.shut_out && chart_is_used(l->tree))
		(void)fputs(
			"Note: the chart's value pgHba does not admit the role from this pod. Check that it admits the application's pods.\n",
			stderr);
	else if (p.shut_out)
		(void)fprintf(stderr,
			"Note: pg_hba does not admit the role from this node. "
			"If it does not admit the application's hosts either, use pgregentctl edit-config --add-hba.\n");
	if (pooler_settings_read(l->tree, &pooler, &err) != ERR_OK)
		return;
	json_array_foreach(json_object_get(v->doc, "members"), index, m)
	{
		/* Only with init or the chart do all poolers have the ports of this node's. */
		bool known = login_is_of_init(l) || chart_is_used(l->tree) ||
			     str_eq(member_str(m, "name"), json_path_str(l->tree, "name"));
		if (serves(m) && known)
			conclusive &= await_pooler(&p, app, m, &pooler);
	}
	if (!conclusive && pooler.list_databases)
		wait_sleep(LISTING_MS);
	pooler_settings_done(&pooler);
}

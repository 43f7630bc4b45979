/* See other_site.h. */
#include "ctl/shared/other_site.h"

#include <string.h>

#include "common/core/str.h"
#include "common/core/wait.h"
#include "common/ext/json.h"
#include "common/ext/sql.h"
#include "common/model/managed.h"
#include "common/model/session_options.h"
#include "ctl/access/document.h"
#include "ctl/access/gather.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/shared/site_servers.h"
#include "ctl/terminal/fail.h"

#define QUERY_MS    5000
#define CATCH_UP_MS 15000
#define REPORT_MS   7000 /* a site that runs reports within this time */
#define POLL_MS	    500
#define LAG_BYTES   (64 * 1024 * 1024) /* that a shutdown of the primary can still send */

struct site {
	const char *name;
	char slot[64];			       /* from which it streams as a standby cluster */
	char primary[64];		       /* the host; "" = none responds as one */
	bool follows;			       /* a server streams from that slot, or tries to */
	struct position end;		       /* the furthest of its standbys */
	char source_host[64], source_port[16]; /* its primary, or else that standby */
	struct buf silent, refusal;
};

static void site_done(struct site *s)
{
	buf_done(&s->silent);
	buf_done(&s->refusal);
}

static json_t *node_configuration(struct ctl *c, const char *scope)
{
	if (!c->store)
		source_connect(c, scope);
	return c->store ? json_incref(c->tree) : agent_configuration(c);
}

json_t *other_site_section(struct ctl *c, const char *scope)
{
	json_auto_t *tree = node_configuration(c, scope);
	return json_deep_copy(json_path(tree, "raft.site.standby_cluster"));
}

/* ---- one server ---- */

PGresult *site_server_ask(const json_t *tree, struct address at, const char *role, const char *sql,
	struct buf *out_error)
{
	const json_t *login = json_object_get(json_path(tree, "postgresql.authentication"), role);
	const struct sql_word words[] = { { "host", at.host }, { "port", at.port },
		{ "dbname", "postgres" }, { "connect_timeout", "3" },
		{ "options", SESSION_OPTIONS },
		{ "replication", str_eq(role, "replication") ? "true" : NULL },
		{ "user", json_path_str(login, "username") },
		{ "sslmode", json_path_str(login, "sslmode") },
		{ "sslrootcert", json_path_str(login, "sslrootcert") },
		{ "sslcert", json_path_str(login, "sslcert") },
		{ "sslkey", json_path_str(login, "sslkey") }, { 0 } };
	PGconn *conn = sql_open(NULL, words);
	PGresult *r = sql_run(conn, sql, QUERY_MS);
	if (PQresultStatus(r) != PGRES_TUPLES_OK || PQntuples(r) != 1) {
		const char *why = sql_error(conn);
		if (out_error != NULL)
			buf_addf(out_error, "%s (%.*s)", at.host, (int)strcspn(why, "\n"), why);
		PQclear(r);
		r = NULL;
	}
	PQfinish(conn);
	return r;
}

static bool responds(struct address at)
{
	const char *keys[] = { "host", "port", "connect_timeout", NULL };
	const char *values[] = { at.host, at.port, "3", NULL };
	return PQpingParams(keys, values, 0) != PQPING_NO_RESPONSE;
}

struct position site_server_position(const json_t *tree, struct address at, struct buf *out_error)
{
	struct position p = { 0 };
	PGresult *r = site_server_ask(tree, at, "replication", "IDENTIFY_SYSTEM", out_error);
	if (r != NULL && !(PQnfields(r) > 2 && str_to_i64(PQgetvalue(r, 0, 1), &p.timeline) &&
				 str_to_lsn(PQgetvalue(r, 0, 2), &p.lsn)))
		p.timeline = 0;
	if (p.timeline != 0)
		str_copy_or_empty(p.system_id, sizeof(p.system_id), PQgetvalue(r, 0, 0));
	PQclear(r);
	return p;
}

static bool is_before(struct position a, struct position b)
{
	return a.timeline != b.timeline ? a.timeline < b.timeline : a.lsn < b.lsn;
}

/* Before PostgreSQL 12 no query shows the slot of a standby that is not connected. */
static void ask_server(const json_t *tree, struct address at, struct site *s)
{
	static const char sql[] = "SELECT pg_catalog.pg_is_in_recovery(),"
				  " pg_catalog.current_setting('primary_slot_name', true)";
	AUTO(buf) error = BUF_INIT(SITE_TEXT_BYTES);
	PGresult *r = site_server_ask(tree, at, "rewind", sql, &error);
	bool is_source = false;
	if (r != NULL && PQgetvalue(r, 0, 0)[0] == 'f') {
		is_source = true;
		put_copy(s->primary, sizeof(s->primary), at.host);
	} else if (r != NULL) {
		struct position p = site_server_position(tree, at, &error);
		s->follows |= PQgetisnull(r, 0, 1) || str_eq(PQgetvalue(r, 0, 1), s->slot);
		is_source = s->primary[0] == '\0' && is_before(s->end, p);
		s->end = is_before(s->end, p) ? p : s->end;
	}
	if (is_source) {
		put_copy(s->source_host, sizeof(s->source_host), at.host);
		put_copy(s->source_port, sizeof(s->source_port), at.port != NULL ? at.port : "");
	}
	if (error.len > 0) {
		bool refuses = r != NULL || responds(at);
		struct buf *list = refuses ? &s->refusal : &s->silent;
		buf_addf(list, "%s%s", list->len > 0 ? ", " : "",
			refuses ? buf_str(&error) : at.host);
	}
	PQclear(r);
}

static struct site ask_site(const json_t *tree)
{
	struct site s = { .name = json_path_or_empty(tree, "raft.site.name"),
		.silent = BUF_INIT(SITE_TEXT_BYTES),
		.refusal = BUF_INIT(SITE_TEXT_BYTES) };
	char hosts[1024], ports[256], *next_host = hosts, *next_port = ports;
	put_copy(s.slot, sizeof(s.slot), json_path_or_empty(tree, "raft.site.slot"));
	put_copy(hosts, sizeof(hosts), json_path_or_empty(tree, "raft.site.standby_cluster.host"));
	put_copy(ports, sizeof(ports), json_path_or_empty(tree, "raft.site.standby_cluster.port"));
	for (const char *host; (host = strsep(&next_host, ",")) != NULL;)
		ask_server(tree, (struct address){ host, strsep(&next_port, ",") }, &s);
	return s;
}

struct address site_member_address(const json_t *member, char port[static 24])
{
	put_format(port, 24, "%lld", (long long)json_path_int(member, "port"));
	return (struct address){ json_path_or_empty(member, "host"), port };
}

/* The host is "" without a leader. */
static struct address leader_address(const struct view *v, char port[static 24])
{
	return site_member_address(member_find(v, v->leader), port);
}

/* ---- what the agents have heard ---- */

json_t *other_site_report_in(const json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	json_t *best = NULL;
	for (size_t i = 0; i < json_array_size(members); i++) {
		json_t *report = json_object_get(json_array_get(members, i), "other_site");
		const char *key = json_path_int(report, "next_promotion") !=
						  json_path_int(best, "next_promotion")
					  ? "next_promotion"
					  : "contact";
		if (json_is_object(report) &&
			(best == NULL || json_path_int(report, key) > json_path_int(best, key)))
			best = report;
	}
	return best;
}

json_t *other_site_report(struct ctl *c, const char *scope)
{
	AUTO(buf) error = BUF_INIT(GATHER_ERROR_BYTES);
	json_auto_t *tree = node_configuration(c, scope);
	json_auto_t *status = json_path(tree, "raft.site") != NULL || tree == NULL
				      ? gather_try_status(c, scope, &error)
				      : NULL;
	return json_incref(other_site_report_in(status));
}

bool other_site_supersedes(const json_t *report)
{
	const char *promoted = json_path_str(report, "promoted");
	return str_eq(promoted, "later") || str_eq(promoted, "concurrently");
}

/* An exchange of roles needs a standby site that can get all WAL of the primary site. */
static _Noreturn void refuse_parted(const char *primary_site, const char *standby_site)
{
	fail("The site %s has data that is not in the history of %s, and nothing was changed. "
	     "After a failover it is rewound by itself, but after a restore or a major upgrade it "
	     "never catches up.\n"
	     "To keep the data of %s, run at %s: pgregentctl reinit %s --from-remote\n"
	     "To go back to the data of %s, run pgregentctl stop at %s, and promote-cluster at %s. "
	     "Then run start and demote-cluster at %s.",
		standby_site, primary_site, primary_site, standby_site, standby_site, standby_site,
		primary_site, standby_site, primary_site);
}

/* ---- the demotion ---- */

/* The demotion drops the slot, and with it the WAL that the other site still needs. */
static void check_follower(const json_t *tree, const struct view *v, const struct site *s)
{
	char port[24], sql[300];
	put_format(sql, sizeof(sql),
		"SELECT FROM pg_catalog.pg_replication_slots WHERE slot_name = '%s' AND active AND "
		"pg_catalog.pg_current_wal_lsn() - restart_lsn < %d",
		s->slot, LAG_BYTES);
	PGresult *streams = site_server_ask(tree, leader_address(v, port), "rewind", sql, NULL);
	if (streams == NULL && site_has_parted(tree, leader_address(v, port),
				       (struct address){ s->source_host, s->source_port }))
		refuse_parted(v->scope, s->name);
	if (streams == NULL && s->end.timeline != 0)
		fail("The site %s does not stream from this one, or lags by more than %d MB, so it could not be promoted without loss. "
		     "Wait until it has caught up.",
			s->name, LAG_BYTES / 1024 / 1024);
	/* A slot stays active for a minute after a network cut. */
	if (s->end.timeline == 0)
		printf("Warning: the site %s does not respond. The demotion drops its slot, so it may need a new base backup. "
		       "If it is promoted without this site's last commits, they are lost.\n",
			s->name);
	else
		printf("The demotion discards nothing: the site %s streams from this one.\n",
			s->name);
	PQclear(streams);
}

/* A site of 0.3.0 does not report. That release left minimum_timeline after the loss of a site. */
static bool is_rival(const struct view *v, const json_t *report, const struct site *s)
{
	const json_t *primary_cluster = json_object_get(report, "primary_cluster");
	if (s->primary[0] != '\0' || json_is_boolean(primary_cluster))
		return s->primary[0] != '\0' || json_is_true(primary_cluster);
	return !s->follows && json_path_int(v->config, "minimum_timeline") > 0;
}

/* Without a report, the promotion after a loss is the one that has skipped timeline IDs. */
static bool was_promoted_later(
	const json_t *tree, const struct view *v, const json_t *report, const struct site *s)
{
	char port[24];
	if (json_path_str(report, "promoted") != NULL)
		return str_eq(json_path_str(report, "promoted"), "later");
	if (s->primary[0] == '\0')
		return false;
	struct address other = { s->source_host, s->source_port };
	int64_t own = site_server_position(tree, leader_address(v, port), NULL).timeline;
	return own != 0 && own < site_server_position(tree, other, NULL).timeline;
}

/* The timelines of two database systems cannot be compared. */
static void print_loss(
	const json_t *tree, const struct view *v, const json_t *report, const struct site *s)
{
	const char *system_id = json_path_str(report, "system_id");
	if (system_id == NULL || v->system_id[0] == '\0' || str_eq(system_id, v->system_id)) {
		site_loss_print(
			tree, v, s->name, (struct address){ s->source_host, s->source_port });
		return;
	}
	printf("The demotion discards an unknown amount of WAL: the site %s has another system identifier, as after a major upgrade. "
	       "This site can follow it only after pgregentctl reinit %s --from-remote, which replaces all data here.\n",
		s->name, v->scope);
}

void other_site_check_demotion(
	struct ctl *c, const struct view *v, const json_t *report, struct demotion_options o)
{
	json_auto_t *tree = node_configuration(c, v->scope);
	if (json_path(tree, "raft.site") == NULL)
		return;
	/* The primary would keep running, while the other site takes this one for its standby. */
	if (document_paused(v->config))
		fail("This cluster is in maintenance mode, in which its members are not demoted. Nothing was changed. Run pgregentctl resume first.");
	AUTO(site) s = ask_site(tree);
	if (!is_rival(v, report, &s)) {
		if (o.to_other_site && str_is_slot_name(s.slot))
			check_follower(tree, v, &s);
		return;
	}
	print_loss(tree, v, report, &s);
	(void)fflush(stdout);
	if (o.discard_commits || was_promoted_later(tree, v, report, &s))
		return;
	if (s.source_host[0] == '\0' && s.refusal.len == 0)
		fail("The site %s does not respond, and may lack this site's commits, so nothing was changed. "
		     "To give them up, as at the end of a drill, repeat this command with --discard-commits before the sites are in contact again. "
		     "To keep them, leave this site as it is, and demote %s when it returns.",
			s.name, s.name);
	fail("%s, so nothing was changed. To keep this site's commits, run demote-cluster at %s instead. "
	     "To give them up, repeat this command with --discard-commits.",
		str_eq(json_path_str(report, "promoted"), "earlier")
			? "This site was promoted last"
			: "The other site is not known to have been promoted later",
		s.name);
}

/* ---- the promotion ---- */

/* Appends why this cluster must not be promoted now. */
static void find_obstacle(
	const json_t *tree, const struct view *v, const struct site *s, struct buf *out)
{
	char port[24], lsn[20];
	struct address leader = leader_address(v, port);
	str_from_lsn(s->end.lsn, lsn);
	if (s->refusal.len > 0)
		buf_addf(out,
			"Could not ask a running server of the site %s whether it is a primary: %s. Correct that, or stop its agent.",
			s->name, buf_str(&s->refusal));
	else if (s->end.timeline != 0 && !s->follows)
		buf_addf(out,
			"No primary of the site %s responds, but that site does not follow this one, and may elect a primary at any time. "
			"Run demote-cluster there, or stop all its agents.",
			s->name);
	else if (s->end.timeline != 0 &&
		 (leader.host[0] == '\0' ||
			 is_before(site_server_position(tree, leader, NULL), s->end)))
		buf_addf(out,
			"The site %s has WAL up to %s on timeline %lld, which no standby leader of this cluster is known to have. "
			"Promote %s again, wait until this cluster streams, and repeat the exchange. To give that WAL up, stop all agents of %s first.",
			s->name, lsn, (long long)s->end.timeline, s->name, s->name);
}

/* The agents have a port of their own, and may still be in contact while PostgreSQL's is closed.
 * A site that has just been lost has left such a report too, so only a later one counts. */
static bool primary_reports(
	struct ctl *c, const struct view *v, const json_t *earlier, struct wait *next_report)
{
	do {
		json_auto_t *report = other_site_report(c, v->scope);
		if (!json_is_true(json_object_get(report, "responds")) ||
			!str_eq(json_path_str(report, "role"), "primary"))
			return false;
		if (json_path_int(report, "contact") != json_path_int(earlier, "contact"))
			return true;
	} while (wait_more(next_report));
	return false;
}

static void print_outcome(const json_t *tree, const struct site *s)
{
	char lsn[20];
	str_from_lsn(s->end.lsn, lsn);
	if (s->silent.len > 0)
		printf("Warning: could not ask %s of the site %s. A primary that runs there causes split brain, and commits that only those servers have are lost. "
		       "Such a primary stops when the sites are in contact again, also after a drill.\n",
			buf_str(&s->silent), s->name);
	else
		printf("The site %s has no primary, and this cluster has all of its WAL (%s).\n",
			s->name, lsn);
	if (json_object_get(tree, "backup") == NULL)
		printf("This site has no managed backups; pgregent set --backup adds them.\n");
	else
		printf("A standby cluster archives no WAL, so take a backup after the promotion.\n");
}

enum site_verdict other_site_check_promotion(
	struct ctl *c, const struct view *v, const json_t *report)
{
	json_auto_t *tree = node_configuration(c, v->scope);
	if (json_path(tree, "raft.site") == NULL) {
		if (str_starts(json_path_or_empty(v->config, "standby_cluster.primary_slot_name"),
			    SITE_SLOT_PREFIX))
			printf("Warning: the other site is not checked, because it is not linked, or this user cannot read the node's files.\n");
		return SITE_NOT_ASKED;
	}
	struct wait next_report = wait_begin(REPORT_MS, POLL_MS);
	for (struct wait w = wait_begin(CATCH_UP_MS, POLL_MS);;) {
		AUTO(buf) obstacle = BUF_INIT(2 * SITE_TEXT_BYTES);
		AUTO(site) s = ask_site(tree);
		char port[24];
		if (s.primary[0] != '\0' &&
			json_object_size(json_object_get(v->config, "standby_cluster")) > 0 &&
			site_has_parted(tree, (struct address){ s.source_host, s.source_port },
				leader_address(v, port)))
			refuse_parted(s.name, v->scope);
		if (s.primary[0] != '\0')
			fail("The site %s has a primary at %s, and a promotion would cause split brain. Run %s demote-cluster%s there first. "
			     "To part the sites for good, run pgregent leave --site %s here.",
				s.name, s.primary, c->prog,
				other_site_supersedes(report) ? " --discard-commits" : "", s.name);
		find_obstacle(tree, v, &s, &obstacle);
		if (obstacle.len == 0 && s.silent.len > 0 &&
			primary_reports(c, v, report, &next_report))
			buf_addf(&obstacle,
				"PostgreSQL at %s of the site %s does not respond, but that site's agents report a primary, so a promotion would cause split brain. "
				"Open PostgreSQL's port between the sites. To give up the commits that have not arrived, run %s stop %s there first.",
				buf_str(&s.silent), s.name, c->prog, s.name);
		if (obstacle.len == 0) {
			print_outcome(tree, &s);
			if (other_site_supersedes(report))
				printf("Warning: the site %s has been promoted since this one. Its commits since then are not here, and are lost when it follows this site.\n",
					s.name);
			return s.silent.len > 0 ? SITE_LOST : SITE_HANDS_OVER;
		}
		if (!wait_more(&w))
			fail("%s", buf_str(&obstacle));
	}
}

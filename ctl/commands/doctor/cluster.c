/* Collects the members' own checks, and makes those that compare members or concern the whole
 * cluster: clocks, versions, and settings that defeat failover. Part of pgregentctl. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "ctl/access/rest.h"
#include "ctl/access/view.h"
#include "ctl/commands/doctor/doctor.h"
#include "ctl/terminal/fail.h"

#define CHECKS_MS	   12000 /* longer than pgregent-api waits for its worker */
#define SKEW_MAX_US	   2000000
#define EMBEDDED_NODES_MIN 3
#define LIST_BYTES	   1500

static const char own_checks[] = "its settings, clock and connections to other members";

/* ---- the members' checks ---- */

/* The member received the request after sent_us and responded before a->wall_us, so the offset of
 * its clock from ours lies between two bounds. A slow network widens them, and causes no finding.
 */
static void take_response(
	struct doctor *d, const char *name, const struct answer *a, int64_t sent_us)
{
	const char *body = a->body != NULL ? a->body : "";
	json_auto_t *doc = answer_json_ok(a);
	if (a->status == 401 || a->status == 403) {
		checks_skipped(d->doc, name, own_checks,
			"its REST API refuses the request with status %ld; set ctl.authentication or ctl.certfile, or run this on a node of restapi.allowlist",
			a->status);
	} else if (a->status == 0) {
		checks_skipped(d->doc, name, own_checks, "%s", body);
	} else if (!json_is_array(json_object_get(doc, "findings")) ||
		   !str_eq(json_path_str(doc, "name"), name)) {
		checks_skipped(d->doc, name, own_checks,
			"unexpected response with status %ld: %.200s", a->status, body);
	} else {
		int64_t received_us = status_time_us(json_object_get(doc, "received"));
		int64_t responded_us = status_time_us(json_object_get(doc, "time"));
		json_array_extend(
			json_object_get(d->doc, "findings"), json_object_get(doc, "findings"));
		json_array_extend(json_object_get(d->doc, "not_checked"),
			json_object_get(doc, "not_checked"));
		if (received_us == 0 || responded_us == 0)
			checks_skipped(d->doc, name, "clock", "its response has no time");
		else
			json_object_set_new(doc, "offset_us",
				json_pack("{s:I,s:I}", "min",
					(json_int_t)(responded_us - a->wall_us), "max",
					(json_int_t)(received_us - sent_us)));
		json_object_set(json_object_get(d->doc, "round_trips_us"), name,
			json_object_get(doc, "round_trips_us"));
		json_object_set(d->responses, name, doc);
	}
}

void doctor_ask_members(struct doctor *d)
{
	json_auto_t *asked = json_array();
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(d->status, "members"), index, m)
	{
		if (str_eq(member_str(m, "source"), "agent"))
			json_array_append(asked, m);
		else
			checks_skipped(d->doc, member_str(m, "name"), own_checks, "%s",
				json_is_true(json_object_get(m, "unreachable"))
					? "its REST API does not respond"
					: "it runs Patroni or a release of pgregent before 0.2.0");
	}
	struct answer *answers = calloc(json_array_size(asked) + 1, sizeof(*answers));
	if (answers == NULL)
		fail("out of memory");
	int64_t sent_us = clock_wall_us();
	rest_call_each(d->c, asked, "POST", "/pgregent/checks", NULL, CHECKS_MS, answers);
	json_array_foreach(asked, index, m)
	{
		take_response(d, member_str(m, "name"), &answers[index], sent_us);
		answer_done(&answers[index]);
	}
	free(answers);
}

/* ---- comparisons ---- */

static void check_clocks(struct doctor *d)
{
	const char *name, *ahead = NULL, *behind = NULL;
	int64_t ahead_us = 0, behind_us = 0;
	json_t *response;
	json_object_foreach(d->responses, name, response)
	{
		if (json_object_get(response, "offset_us") == NULL)
			continue;
		if (ahead == NULL || json_path_int(response, "offset_us.min") > ahead_us) {
			ahead = name;
			ahead_us = json_path_int(response, "offset_us.min");
		}
		if (behind == NULL || json_path_int(response, "offset_us.max") < behind_us) {
			behind = name;
			behind_us = json_path_int(response, "offset_us.max");
		}
	}
	if (ahead != behind && ahead_us - behind_us > SKEW_MAX_US)
		checks_found(d->doc, FINDING_CLOCK_SKEW, NULL,
			"the clock of %s is at least %.1f s ahead of the clock of %s", ahead,
			(double)(ahead_us - behind_us) / 1e6, behind);
}

/* 150018 is 15.18, and 90624 is 9.6.24. */
static int64_t major_of(int64_t version)
{
	return version >= 100000 ? version / 10000 * 100 : version / 100;
}

static void check_postgres_versions(struct doctor *d)
{
	AUTO(buf) list = BUF_INIT(LIST_BYTES);
	int64_t first = 0;
	bool minor_differs = false, major_differs = false;
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(d->status, "members"), index, m)
	{
		long long version = json_path_int(m, "server_version");
		if (version == 0) {
			checks_skipped(d->doc, member_str(m, "name"), "PostgreSQL's version",
				"the member did not report it");
			continue;
		}
		buf_addf(&list, "%s%s %lld.", first != 0 ? ", " : "", member_str(m, "name"),
			version / 10000);
		if (version < 100000)
			buf_addf(&list, "%lld.", version / 100 % 100);
		buf_addf(&list, "%lld", version % 100);
		first = first != 0 ? first : version;
		minor_differs |= version != first;
		major_differs |= major_of(version) != major_of(first);
	}
	if (minor_differs)
		checks_found(d->doc,
			major_differs ? FINDING_POSTGRES_MAJOR_DIFFERS
				      : FINDING_POSTGRES_MINOR_DIFFERS,
			NULL, "the versions of PostgreSQL differ: %s", buf_str(&list));
}

static void check_agent_versions(struct doctor *d)
{
	AUTO(buf) list = BUF_INIT(LIST_BYTES);
	const json_t *members = json_object_get(d->status, "members");
	const json_t *first = json_array_get(members, 0);
	bool differs = false;
	for (size_t i = 0; i < json_array_size(members); i++) {
		const json_t *m = json_array_get(members, i);
		buf_addf(&list, "%s%s %s %s", i > 0 ? ", " : "", member_str(m, "name"),
			member_str(m, "agent"), member_str(m, "version"));
		differs |= !str_eq(member_str(m, "agent"), member_str(first, "agent")) ||
			   !str_eq(member_str(m, "version"), member_str(first, "version"));
	}
	if (differs)
		checks_found(d->doc, FINDING_AGENT_DIFFERS, NULL,
			"the versions of the agents differ: %s", buf_str(&list));
}

/* ---- settings ---- */

static bool has_tag(const json_t *member, const char *tag)
{
	return json_truthy(json_object_get(json_object_get(member, "tags"), tag));
}

/* Where the nodes of the DCS are not known, the members are taken to be as many. */
static void check_quorum(struct doctor *d, long long standbys)
{
	long long nodes = json_path_int(d->status, "dcs.embedded_nodes");
	long long count = json_path_int(d->status, "settings.synchronous_node_count");
	nodes = nodes > 0 ? nodes : standbys + 1;
	long long wanted = (nodes - 1) / 2 < standbys ? (nodes - 1) / 2 : standbys;
	if (count > 0 && count < wanted)
		checks_found(d->doc, FINDING_QUORUM_TOO_LOW, NULL,
			"synchronous_node_count is %lld; to survive the loss of any %lld of the %lld nodes, it must be %lld",
			count, wanted, nodes, wanted);
}

static void check_replicas(struct doctor *d, bool synchronous)
{
	const char *leader = json_path_str(d->status, "leader");
	unsigned replicas = 0, candidates = 0, standbys = 0;
	size_t index;
	json_t *m;
	if (leader == NULL) {
		checks_skipped(
			d->doc, NULL, "number and tags of the replicas", "there is no leader");
		return;
	}
	json_array_foreach(json_object_get(d->status, "members"), index, m)
	{
		if (str_eq(member_str(m, "name"), leader))
			continue;
		bool candidate = json_path_int(m, "failover_priority") > 0;
		replicas++;
		candidates += candidate;
		standbys += !has_tag(m, "nosync") && !has_tag(m, "nostream");
	}
	if (replicas == 0)
		checks_found(d->doc, FINDING_NO_REPLICA, NULL, "%s is the only member", leader);
	else if (candidates == 0)
		checks_found(d->doc, FINDING_ALL_NOFAILOVER, NULL,
			"the tags of every replica forbid its promotion");
	if (synchronous)
		check_quorum(d, standbys);
	if (synchronous && standbys < 2 &&
		json_is_true(json_path(d->status, "settings.synchronous_mode_strict")))
		checks_found(d->doc, FINDING_STRICT_TOO_FEW, NULL,
			"synchronous_mode_strict is on, and %s replica can be a synchronous standby",
			standbys == 0 ? "no" : "only one");
}

static void check_poolers(struct doctor *d)
{
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(d->status, "members"), index, m)
	{
		const char *version = json_path_str(m, "pooler.write.version");
		if (version != NULL && strverscmp(version, "1.21") < 0)
			checks_found(d->doc, FINDING_NO_PREPARED_STATEMENTS, member_str(m, "name"),
				"PgBouncer %s cannot serve prepared statements", version);
		if (json_is_object(json_object_get(m, "pooler")) &&
			strverscmp(member_str(m, "version"), "0.3.0") < 0)
			checks_skipped(d->doc, member_str(m, "name"), "the pooler's settings",
				"it runs a release before 0.3.0; run pgregentctl upgrade there");
	}
}

void doctor_check_cluster(struct doctor *d)
{
	bool synchronous = !str_eq(json_path_str(d->status, "settings.synchronous_mode"), "off");
	long long nodes = json_path_int(d->status, "dcs.embedded_nodes");
	check_clocks(d);
	check_postgres_versions(d);
	check_agent_versions(d);
	check_poolers(d);
	if (nodes > 0 && nodes < EMBEDDED_NODES_MIN)
		checks_found(d->doc, CONDITION_NO_AUTOMATIC_FAILOVER, NULL,
			"the embedded etcd has %lld node%s", nodes, nodes == 1 ? "" : "s");
	if (!json_is_true(json_path(d->status, "dcs.reachable"))) {
		checks_skipped(d->doc, NULL, "the cluster's failover settings and tags",
			"the DCS does not respond");
		return;
	}
	if (json_is_true(json_path(d->status, "settings.pause")))
		checks_found(d->doc, CONDITION_MAINTENANCE_MODE, NULL,
			"the cluster is in maintenance mode");
	if (!synchronous && json_path_int(d->status, "settings.maximum_lag_on_failover") <= 0)
		checks_found(
			d->doc, FINDING_MAXIMUM_LAG_ZERO, NULL, "maximum_lag_on_failover is 0");
	check_replicas(d, synchronous);
	doctor_check_fences(d);
}

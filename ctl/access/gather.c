/* See gather.h. Part of pgregentctl. */
#include "ctl/access/gather.h"

#include <stdlib.h>
#include <string.h>

#include "common/config/sections/citus.h"
#include "common/config/load/dynamic.h"
#include "common/core/clock.h"
#include "common/config/load/managed.h"
#include "common/core/str.h"
#include "common/model/managed.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "ctl/access/groups.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/terminal/fail.h"

#define MEMBER_MS 3000 /* longer than pgregent-api waits for its worker */
/* Members see a change in the DCS within this time of each other, if their clocks are close. */
#define SAME_EVENT_US 10000000

static json_t *document_of(const struct answer *a, const char *array_key)
{
	json_t *doc = answer_json_ok(a);
	if (json_is_array(json_object_get(doc, array_key)))
		return doc;
	json_decref(doc);
	return NULL;
}

/* ---- the first document ---- */

static json_t *status_from_dcs(struct ctl *c, const char *scope, struct err *err)
{
	struct cluster *cluster = source_try_read(c, scope, err);
	struct settings set = { .ttl_ms = 0 };
	if (cluster == NULL)
		return NULL;
	if (cluster->member_count == 0 && !cluster->init_present)
		fail("The DCS has no cluster named %s%s. Check scope and namespace", scope,
			c->dcs_group >= 0 ? " with that Citus group" : "");
	json_auto_t *config = cluster->config_valid ? json_read(cluster->config_json,
							      strlen(cluster->config_json), NULL)
						    : json_object();
	/* A value that cannot be used keeps its default, as it does on the members. */
	json_auto_t *empty = json_object();
	json_auto_t *local =
		json_pack("{s:{s:O*}}", "raft", "quorum", json_path(c->tree, "raft.quorum"));
	if (dynamic_settings(empty, empty, true, false, &set, err) != ERR_OK ||
		dynamic_settings(config, local, true, false, &set, err) == ERR_NOMEM)
		fail("%s", err->text);
	set.citus = c->dcs_group >= 0;
	set.citus_group = c->dcs_group;
	json_t *status = status_build(&(struct status_source){ .scope = scope,
		.cluster = cluster,
		.set = &set,
		.dcs_reachable = true,
		.embedded_nodes = raft_node_count(c->tree),
		.wall_us = clock_wall_us() });
	settings_done(&set);
	cluster_free(cluster);
	return status;
}

/* member NULL: the agent of this node. */
static json_t *status_from_agent(struct ctl *c, const json_t *member, struct err *err)
{
	struct answer a;
	rest_call(c, member, "GET", "/pgregent/status", NULL, MEMBER_MS, &a);
	json_t *status = document_of(&a, "members");
	json_auto_t *other = status == NULL ? answer_json(&a) : NULL;
	bool is_health_check = json_object_get(other, "patroni") != NULL;
	if (status == NULL)
		err_set(err, ERR_CLOSED, 0, "%s",
			is_health_check	 ? "it runs Patroni or a release of pgregent before 0.2.0"
			: a.body != NULL ? a.body
					 : "no response");
	answer_done(&a);
	return status;
}

/* A member's file names its own REST API, which may still respond when the DCS does not. */
static json_t *status_from_own_member(struct ctl *c, const char *scope, struct err *err)
{
	const char *address = json_path_text(c->tree, "restapi.connect_address");
	char url[LIMIT_URL];
	if (address == NULL)
		address = json_path_text(c->tree, "restapi.listen");
	if (address == NULL || !str_eq(scope, json_path_str(c->tree, "scope")) ||
		groups_chosen(c) != citus_group_of(c->tree)) {
		err_set(err, ERR_NOTFOUND, 0, "the configuration names no member of this cluster");
		return NULL;
	}
	put_format(url, sizeof(url), "http%s://%s/",
		json_path_text(c->tree, "restapi.certfile") != NULL ? "s" : "", address);
	json_auto_t *member = json_pack("{s:s}", "api_url", url);
	return status_from_agent(c, member, err);
}

static json_t *first_status(struct ctl *c, const char *scope, struct buf *out_error)
{
	struct err dcs_error = ERR_INIT, agent_error = ERR_INIT;
	json_t *status;
	if (c->store) {
		status = status_from_dcs(c, scope, &dcs_error);
		if (status == NULL)
			status = status_from_own_member(c, scope, &agent_error);
		if (status == NULL)
			buf_addf(out_error,
				"could not read cluster %s from the DCS: %s\ncould not ask an agent either: %s",
				scope, dcs_error.text, agent_error.text);
		return status;
	}
	source_connect(c, scope);
	status = status_from_agent(c, NULL, &agent_error);
	if (status == NULL)
		buf_addf(out_error, "could not get the status from the agent at %s: %s", c->socket,
			agent_error.text);
	groups_check_agent(c, json_object_get(status, "citus_group"));
	put_copy(c->socket_member, sizeof(c->socket_member), member_str(status, "observer"));
	return status;
}

/* ---- the members' reports ---- */

static struct answer *ask_members(struct ctl *c, const json_t *members, const char *path)
{
	struct answer *answers = calloc(json_array_size(members) + 1, sizeof(*answers));
	if (answers == NULL)
		fail("out of memory");
	rest_get_each(c, members, path, MEMBER_MS, answers);
	return answers;
}

/* Patroni responds to an unknown path with its health check, and keeps what the DCS says of it. */
static void take_report(json_t *status, const char *name, const struct answer *a, json_t *reports)
{
	json_auto_t *report = document_of(a, "conditions");
	json_auto_t *refusal = a->status == 503 ? answer_json(a) : NULL;
	char other[2 * LIMIT_NAME + 80];
	if (report != NULL && str_eq(json_path_str(report, "name"), name) &&
		str_eq(json_path_str(report, "scope"), json_path_str(status, "scope"))) {
		json_array_append(reports, report);
	} else if (report != NULL) {
		snprintf(other, sizeof(other), "member %s of cluster %s responds at its address",
			member_str(report, "name"), member_str(report, "scope"));
		json_array_append_new(reports, json_pack("[s,s]", name, other));
	} else if (a->status == 0 || json_path_str(refusal, "error") != NULL) {
		json_array_append_new(
			reports, json_pack("[s,s]", name,
					 a->status != 0	   ? json_path_str(refusal, "error")
					 : a->body != NULL ? a->body
							   : ""));
	}
}

/* Each element is a report, or the pair of a member's name and why there is none. */
static json_t *collect_reports(struct ctl *c, json_t *status)
{
	const json_t *members = json_object_get(status, "members");
	struct answer *answers = ask_members(c, members, "/pgregent/member");
	json_t *reports = json_array();
	for (size_t i = 0; i < json_array_size(members); i++) {
		take_report(status, member_str(json_array_get(members, i), "name"), &answers[i],
			reports);
		answer_done(&answers[i]);
	}
	free(answers);
	return reports;
}

/* This node may be the only one that is cut off from the DCS. */
static json_t *status_with_dcs(struct ctl *c, const json_t *reports)
{
	struct err err = ERR_INIT;
	for (size_t i = 0; i < json_array_size(reports); i++) {
		const json_t *report = json_array_get(reports, i);
		if (json_is_true(json_path(report, "dcs.reachable")))
			return status_from_agent(c, report, &err);
	}
	return NULL;
}

/* No condition can report it while the agent is down. */
static void warn_of_changed_address(const struct ctl *c)
{
	AUTO(buf) reason = BUF_INIT(GATHER_ERROR_BYTES);
	if (str_eq(c->config_path, AGENT_CONFIG) && managed_address_changed(c->tree, &reason))
		fprintf(stderr,
			"Warning: the address of this node has changed: %s. Run pgregent move. "
			"Or restore the old address, unless this machine is a copy of the node.\n",
			buf_str(&reason));
}

json_t *gather_status(struct ctl *c, const char *scope)
{
	AUTO(buf) error = BUF_INIT(GATHER_ERROR_BYTES);
	warn_of_changed_address(c);
	json_t *status = gather_try_status(c, scope, &error);
	if (status == NULL)
		fail("%s", buf_str(&error));
	return status;
}

json_t *gather_try_status(struct ctl *c, const char *scope, struct buf *out_error)
{
	json_t *status = first_status(c, scope, out_error);
	if (status == NULL)
		return NULL;
	json_auto_t *reports = collect_reports(c, status);
	json_t *better = json_is_true(json_path(status, "dcs.reachable"))
				 ? NULL
				 : status_with_dcs(c, reports);
	if (better != NULL) {
		json_decref(status);
		status = better;
	}
	for (size_t i = 0; i < json_array_size(reports); i++) {
		const json_t *report = json_array_get(reports, i);
		if (json_is_object(report))
			status_merge_report(status, report);
		else
			status_mark_unreachable(status,
				json_string_value(json_array_get(report, 0)),
				json_string_value(json_array_get(report, 1)));
	}
	status_assess(status);
	return status;
}

/* ---- events ---- */

struct timed {
	int64_t wall_us;
	json_t *event;
};

static int by_time(const void *a, const void *b)
{
	const struct timed *x = a, *y = b;
	return (x->wall_us > y->wall_us) - (x->wall_us < y->wall_us);
}

/* Each member's copy of an event is matched with one listed event only, so two changes that follow
 * each other closely stay two. */
static bool merge_with_listed(const struct timed *listed, size_t count, const struct timed *next)
{
	static const char *const same[] = { "name", "kind", "message" };
	const char *observer = member_str(next->event, "observer");
	size_t i = count;
	if (!json_is_null(json_object_get(next->event, "member")))
		return false;
	while (i > 0 && next->wall_us - listed[i - 1].wall_us < SAME_EVENT_US)
		i--;
	for (; i < count; i++) {
		json_t *seen_by = json_object_get(listed[i].event, "seen_by");
		bool equal = seen_by != NULL && json_object_get(seen_by, observer) == NULL;
		for (unsigned k = 0; equal && k < ARRAY_LEN(same); k++)
			equal = str_eq(json_path_str(listed[i].event, same[k]),
				json_path_str(next->event, same[k]));
		if (equal)
			return json_object_set_new(seen_by, observer, json_true()) == 0;
	}
	json_object_set_new(next->event, "seen_by", json_pack("{s:b}", observer, true));
	return false;
}

static json_t *one_timeline(const json_t *events)
{
	size_t total = json_array_size(events), count = 0;
	struct timed *rows = calloc(total + 1, sizeof(*rows));
	json_t *out = json_array();
	if (rows == NULL)
		fail("out of memory");
	for (size_t i = 0; i < total; i++) {
		rows[i].event = json_array_get(events, i);
		rows[i].wall_us = status_time_us(json_object_get(rows[i].event, "time"));
	}
	qsort(rows, total, sizeof(*rows), by_time);
	for (size_t i = 0; i < total; i++) {
		if (!merge_with_listed(rows, count, &rows[i]))
			rows[count++] = rows[i];
	}
	for (size_t i = 0; i < count; i++) {
		json_object_del(rows[i].event, "seen_by");
		json_array_append(out, rows[i].event);
	}
	free(rows);
	return out;
}

json_t *gather_events(struct ctl *c, const json_t *status, json_t *out_missing)
{
	json_auto_t *members = json_array(), *events = json_array();
	size_t index;
	json_t *m, *event;
	json_array_foreach(json_object_get(status, "members"), index, m)
	{
		if (str_eq(member_str(m, "source"), "agent"))
			json_array_append(members, m);
		else
			json_array_append_new(out_missing,
				json_pack("{s:s,s:s}", "name", member_str(m, "name"), "reason",
					json_is_true(json_object_get(m, "unreachable"))
						? "its REST API does not respond"
						: "its agent records none"));
	}
	struct answer *answers = ask_members(c, members, "/pgregent/events");
	for (size_t i = 0; i < json_array_size(members); i++) {
		json_auto_t *doc = document_of(&answers[i], "events");
		const char *name = member_str(json_array_get(members, i), "name");
		if (doc == NULL)
			json_array_append_new(
				out_missing, json_pack("{s:s,s:s}", "name", name, "reason",
						     "its REST API does not respond"));
		json_array_foreach(json_object_get(doc, "events"), index, event)
		{
			if (json_object_set_new(event, "observer", json_string(name)) == 0)
				json_array_append(events, event);
		}
		answer_done(&answers[i]);
	}
	free(answers);
	return one_timeline(events);
}

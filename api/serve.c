/* What each route answers. Reads the pages, hands commands to actions.c. Api process. */
#include <stdio.h>
#include <string.h>

#include "api/api.h"
#include "api/documents.h"
#include "api/login_routes.h"
#include "api/metrics.h"
#include "api/static_files.h"
#include "common/config/validate/change.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define METRICS_MAX (256 * 1024 + LIMIT_SLOTS * 1024) /* a line for each slot, with its labels */

static void serve_status(
	struct request *r, unsigned status, const struct health_facts *f, const json_t *facts)
{
	struct api *a = r->api;
	if (route_status_only(r->verb, r->route)) {
		reply_line(r, status);
		return;
	}
	const char *text = document_status_text(&a->status, &a->view, f, facts, &a->settings);
	if (text != NULL)
		reply_doc(r, status, text, a->status.len,
			(struct reply_extra){ .lsn = -1, .json = true });
	else
		reply_json(r, status, NULL);
}

static void own_metrics(
	const struct view *v, const struct health_facts *f, struct metrics_input *in)
{
	static const enum shm_sup_scalar restarts[METRICS_PROCESSES] = {
		[METRICS_WORKER] = SUP_WORKER_RESTARTS,
		[METRICS_FILES] = SUP_FILES_RESTARTS,
		[METRICS_API] = SUP_API_RESTARTS,
		[METRICS_DEADMAN] = SUP_DEADMAN_RESTARTS,
		[METRICS_STORE] = SUP_STORE_RESTARTS
	};
	int64_t left_ms = view_lease_until_ms(v) - f->now_ms;
	in->lag_bytes = health_lag_bytes(f);
	in->lease_left_ms = left_ms > 0 ? left_ms : 0;
	in->ttl_ms = f->ttl_ms;
	in->fences = view_supervisor(v, SUP_FENCES);
	for (unsigned i = 0; i < METRICS_PROCESSES; i++)
		in->restarts[i] = view_supervisor(v, restarts[i]);
	for (unsigned i = 0; i < SHM_RENEWAL_CLASSES; i++)
		in->renewals[i] = view_get(v, WRK_RENEWALS + i);
	in->renewals_ms = view_get(v, WRK_RENEWALS_MS);
	in->renewals_late = view_get(v, WRK_RENEWALS_LATE);
}

static void serve_metrics(struct request *r, const struct health_facts *f, const json_t *facts)
{
	struct api *a = r->api;
	AUTO(buf) out = BUF_INIT(METRICS_MAX);
	json_auto_t *status = document_status(&a->view, f, facts, &a->settings);
	bool unknown = str_eq(json_path_str(status, "state"), "unknown");
	struct metrics_input in = { .status = status,
		.patroni_version = a->settings.patroni_version,
		.scope = a->settings.scope,
		.name = a->settings.name,
		.state = unknown ? -1 : (int)f->mem_state,
		.failsafe_enabled = view_get(&a->view, WRK_FAILSAFE_MODE) != 0,
		.failsafe_member =
			json_object_get(view_doc(&a->view, DOC_FAILSAFE), a->settings.name) != NULL,
		.wal_space = json_object_get(view_doc(&a->view, DOC_MEMBER), "wal_space"),
		.pooler = json_object_get(view_doc(&a->view, DOC_MEMBER), "pooler"),
		.etcd_nodes = json_object_get(view_doc(&a->view, DOC_MEMBER), "etcd_nodes"),
		.subscriptions = json_object_get(view_doc(&a->view, DOC_MEMBER), "subscriptions"),
		.backup = json_object_get(view_doc(&a->view, DOC_MEMBER), "backup"),
		.conditions = json_object_get(view_doc(&a->view, DOC_MEMBER), "conditions"),
		.health = json_object_get(view_doc(&a->view, DOC_MEMBER), "health"),
		.history = view_doc(&a->view, DOC_HISTORY),
		.tags = json_object_get(view_doc(&a->view, DOC_MEMBER), "tags") };
	own_metrics(&a->view, f, &in);
	if (status != NULL)
		metrics_write(&in, &out);
	if (status == NULL || out.failed) {
		reply_text(r, 500, "no memory");
		return;
	}
	reply_doc(r, 200, buf_str(&out), out.len, (struct reply_extra){ .lsn = -1, .plain = true });
}

static void serve(struct request *r, const json_t *facts, bool asked)
{
	struct health_facts f;
	view_refresh(&r->api->view);
	view_facts(&r->api->view, clock_boot_ms(), facts, &f);
	f.not_asked = !asked;
	if (!f.query_ok)
		facts = NULL;
	switch (r->route->kind) {
	case ROUTE_METRICS: serve_metrics(r, &f, facts); break;
	case ROUTE_READINESS: reply_line(r, health_readiness(&f, &r->query)); break;
	case ROUTE_PATRONI: serve_status(r, 200, &f, facts); break;
	/* A lag that was asked about and cannot be measured is not small: the replica codes are 503
	 * then by D.state. */
	default: serve_status(r, health_check(r->path, &f, &r->query), &f, facts);
	}
}

void serve_with_facts(struct request *r, const json_t *facts)
{
	serve(r, facts, facts != NULL || !r->role_question);
}

static void serve_health(struct request *r)
{
	struct health_facts f;
	view_facts(&r->api->view, clock_boot_ms(), NULL, &f);
	r->role_question = health_leader_question(r->path) ||
			   (r->route->kind == ROUTE_READINESS && f.lease_valid);
	if (!r->role_question) {
		facts_want(r); /* the code of a replica needs them */
		return;
	}
	bool has_body = !route_status_only(r->verb, r->route);
	const json_t *recent = has_body ? facts_reusable(r->api, &f) : NULL;
	if (recent != NULL || !has_body || !facts_wait_a_moment(r))
		serve_with_facts(r, recent);
}

static void copy_field(json_t *to, const json_t *from, const char *key)
{
	json_t *value = json_object_get(from, key);
	if (value != NULL)
		(void)json_object_set(to, key, value);
}

static void serve_cluster(struct request *r)
{
	struct view *v = &r->api->view;
	struct cluster_view c = { .cluster = view_cluster(v, clock_boot_ms()),
		.paused = view_get(v, WRK_PAUSED) != 0,
		.standby_cluster = view_get(v, WRK_STANDBY_CLUSTER) != 0,
		.sync = view_sync_mode(v),
		.anonymous = r->anonymous,
		.scope = r->api->settings.scope };
	/* In the store's own words; they are for this machine. */
	json_t *trouble = r->listener->local
				  ? json_object_get(view_doc(v, DOC_MEMBER), "store_trouble")
				  : NULL;
	char text[600];
	if (c.cluster == NULL) {
		(void)snprintf(text, sizeof(text), "%s%s%s",
			"the cluster state cannot be read from the DCS",
			trouble != NULL ? ": " : "",
			trouble != NULL ? json_string_value(trouble) : "");
		reply_text(r, 503, text);
		return;
	}
	json_t *doc = document_cluster(&c);
	if (trouble != NULL) {
		(void)json_object_set(doc, "store_trouble", trouble);
		copy_field(doc, view_doc(v, DOC_MEMBER), "store_trouble_code");
	}
	if (json_truthy(json_object_get(c.cluster, "members_omitted")))
		copy_field(doc, c.cluster, "members_omitted");
	if (r->listener->local) {
		copy_field(doc, c.cluster, "initialize");
		copy_field(doc, c.cluster, "config_unreadable");
		copy_field(doc, c.cluster, "citus_group");
		copy_field(doc, c.cluster, "operations");
	}
	reply_json(r, 200, doc);
}

static void serve_document(struct request *r, enum shm_worker_doc doc, const char *absent)
{
	const json_t *v = view_doc(&r->api->view, doc);
	if (v != NULL)
		reply_json(r, 200, json_incref((json_t *)v));
	else
		reply_page(r, 502, absent);
}

static void serve_config(struct request *r)
{
	char absent[200] = "no dynamic configuration is known";
	if (json_object_get(view_doc(&r->api->view, DOC_CLUSTER), "config_unreadable") != NULL)
		(void)snprintf(absent, sizeof(absent), CHANGE_UNREADABLE, LIMIT_DCS_VALUE);
	serve_document(r, DOC_CONFIG, absent);
}

static void serve_history(struct request *r)
{
	const json_t *v = view_doc(&r->api->view, DOC_HISTORY);
	if (!view_known(&r->api->view))
		reply_text(r, 503, "the cluster state cannot be read from the DCS");
	else
		reply_json(r, 200, json_is_array(v) ? json_incref((json_t *)v) : json_array());
}

static void serve_liveness(struct request *r)
{
	struct health_facts f;
	view_facts(&r->api->view, clock_boot_ms(), NULL, &f);
	reply_line(r, health_liveness(&f));
}

/* A port that is paused for a switchover still leads to the leader, and holds its clients. */
static void serve_pooler(struct request *r)
{
	const json_t *port = json_path(view_doc(&r->api->view, DOC_MEMBER), "pooler.write");
	bool serves = json_path_str(port, "leads_to") != NULL &&
		      !str_eq(json_path_str(port, "state"), "down");
	reply_line(r, serves ? 200 : 503);
}

static void serve_refused(struct request *r)
{
	const char *text = r->refused.text;
	reply_doc(r, r->refused.status, text, strlen(text),
		(struct reply_extra){ .lsn = -1, .challenge = r->refused.challenge });
}

void serve_request(struct request *r)
{
	if (r->refused.status != 0 && r->route->kind != ROUTE_LOGIN) {
		serve_refused(r);
		return;
	}
	if (!r->query_ok) {
		reply_page(r, 400, "too many tag filters in the query string");
		return;
	}
	bool hidden = r->route->local_only && !r->listener->local;
	switch (hidden ? ROUTE_UNSUPPORTED : r->route->kind) {
	case ROUTE_LIVENESS: serve_liveness(r); break;
	case ROUTE_POOLER: serve_pooler(r); break;
	case ROUTE_HEALTH:
		if (!static_file_redirect_browser(r))
			serve_health(r);
		break;
	case ROUTE_READINESS: serve_health(r); break;
	case ROUTE_PATRONI:
	case ROUTE_METRICS: facts_want(r); break;
	case ROUTE_CLUSTER: serve_cluster(r); break;
	case ROUTE_HISTORY: serve_history(r); break;
	case ROUTE_CONFIG: serve_config(r); break;
	case ROUTE_FAILSAFE: serve_document(r, DOC_FAILSAFE, "no failsafe key is known"); break;
	case ROUTE_REPORT: reports_serve(r); break;
	case ROUTE_STREAM: stream_serve(r); break;
	case ROUTE_UI:
		if (!static_file_serve(r))
			serve_health(r);
		break;
	case ROUTE_NOT_FOUND:
		if (!static_file_serve(r))
			reply_json(r, 404,
				json_pack("{s:s}", "error",
					"no such route; see /pgregent/openapi.json"));
		break;
	case ROUTE_LOGIN: login_serve(r); break;
	case ROUTE_LOGIN_LINK: login_serve_link(r); break;
	case ROUTE_ACTION: action_start(r); break;
	case ROUTE_UNSUPPORTED: reply_page(r, 501, "Server does not support this operation"); break;
	}
}

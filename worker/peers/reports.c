/* See reports.h. */
#include "worker/peers/reports.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "worker/peers/peers.h"

#define ASK_EVERY_MS 4000
#define RESPONSE_MS  3000
#define RECENT_MS    10000

static void on_report(const struct http_reply *r, void *arg)
{
	struct peer_report *row = arg;
	row->call = NULL;
	json_decref(row->doc);
	row->doc = r->status == 200 ? json_read(r->body, r->len, NULL) : NULL;
	row->received_ms = clock_boot_ms();
	row->responded = r->status != 0;
}

void peer_reports_refresh(struct peer_reports *all, struct worker_base *g, const struct cluster *c)
{
	int64_t now_ms = clock_boot_ms();
	if (now_ms - all->asked_ms < ASK_EVERY_MS)
		return;
	all->asked_ms = now_ms;
	for (unsigned i = 0; i < c->member_count && i < ARRAY_LEN(all->rows); i++) {
		const struct member *m = &c->members[i];
		struct peer_report *row = &all->rows[i];
		const char *slash = strrchr(m->api_url, '/');
		char url[LIMIT_URL + 16];
		if (row->call != NULL || !m->is_pgregent || str_eq(m->name, g->welcome.name) ||
			slash == NULL ||
			!str_format(url, sizeof(url), "%.*s/pgregent/member",
				(int)(slash - m->api_url), m->api_url))
			continue;
		struct http_request req = { .method = "GET",
			.url = url,
			.deadline_ms = now_ms + RESPONSE_MS,
			.resolve_first = true };
		peers_access(g->tree, &req);
		if (!str_eq(row->name, m->name))
			row->received_ms = 0;
		memcpy(row->name, m->name, sizeof(row->name));
		row->call = http_send(g->http, &req, on_report, NULL, row);
	}
}

/* Each figure has grown older by the time that its report has waited here. */
static json_t *load_aged(const json_t *report, int64_t age_ms)
{
	json_t *load = json_deep_copy(json_object_get(report, "load")), *figure;
	const char *name;
	json_object_foreach(load, name, figure)
	{
		int64_t own_ms = json_path_int(figure, "age_ms");
		if (own_ms <= INT64_MAX - age_ms)
			json_object_set_new(figure, "age_ms", json_integer(own_ms + age_ms));
	}
	return load;
}

/* States and conditions are left out, because the DCS may have newer ones. */
void peer_reports_merge(const struct peer_reports *all, json_t *status)
{
	static const char *const keys[] = { "dcs", "disk", "archive", "verification", "slots",
		"pooler", "vip" };
	for (unsigned i = 0; i < ARRAY_LEN(all->rows); i++) {
		const struct peer_report *row = &all->rows[i];
		int64_t age_ms = clock_boot_ms() - row->received_ms;
		if (row->received_ms == 0 || age_ms > RECENT_MS)
			continue;
		json_t *member = status_member(status, row->name);
		json_object_set_new(member, "api_responds", json_boolean(row->responded));
		if (!str_eq(json_path_str(row->doc, "name"), row->name) ||
			!str_eq(json_path_str(row->doc, "scope"), json_path_str(status, "scope")))
			continue;
		json_object_set_new(member, "load", load_aged(row->doc, age_ms));
		for (unsigned k = 0; k < ARRAY_LEN(keys); k++)
			json_object_set(member, keys[k], json_object_get(row->doc, keys[k]));
		if (str_eq(row->name, json_path_str(status, "leader")))
			json_object_set(member, "lease_left_ms",
				json_object_get(row->doc, "lease_left_ms"));
	}
}

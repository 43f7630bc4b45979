/* One run of the checks: which connections it makes, how many at once, and the response. See
 * checks.h. Worker process. */
#include "worker/checks/checks.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/etcd/embedded/embedded.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "worker/requests/parts.h"

#define PARALLEL_MAX 12 /* the worker's descriptors and time are for the lease first */
#define PROBE_MS     3000
#define STARTING_MS  4000 /* no probe starts later, so a run ends within the sum of the two */

static void plan(struct checks *ck, enum check_kind kind, const char *member, const char *url)
{
	struct check_probe *probe = &ck->probes[ck->probe_count];
	probe->checks = ck;
	probe->kind = kind;
	if (str_copy(probe->member, sizeof(probe->member), member) &&
		str_copy(probe->url, sizeof(probe->url), url))
		ck->probe_count++;
}

static void plan_members(struct checks *ck)
{
	const struct cluster *c = ck->store->c;
	const char *self = ck->g->welcome.name;
	if (c->member_count == 0)
		checks_skipped(ck->doc, self, "connections to other members",
			"it has read no member key from the DCS");
	for (unsigned i = 0; i < c->member_count; i++) {
		const struct member *m = &c->members[i];
		if (str_eq(m->name, self))
			continue;
		plan(ck, CHECK_REST, m->name, m->api_url);
		if (!str_eq(m->state, "running")) {
			checks_skipped(ck->doc, self, "logins to other members",
				"PostgreSQL does not run on %s", m->name);
			continue;
		}
		plan(ck, CHECK_REPLICATION, m->name, m->conn_url);
		if (ck->g->set.use_pg_rewind)
			plan(ck, CHECK_REWIND, m->name, m->conn_url);
	}
}

static void plan_embedded_etcd(struct checks *ck)
{
	struct raft_settings raft;
	struct err err = ERR_INIT;
	char url[LIMIT_URL];
	if (raft_node_count(ck->g->tree) == 0 ||
		raft_read(&raft, json_object_get(ck->g->tree, "raft"), &err) != ERR_OK)
		return;
	for (unsigned i = 0; i < raft.partner_count; i++) {
		raft_client_url(&raft.partners[i], url);
		plan(ck, CHECK_ETCD, "", url);
		if (raft.self.text[0] != '\0' &&
			str_format(url, sizeof(url), "https://%s", raft.partners[i].text))
			plan(ck, CHECK_ETCD, "", url);
	}
}

/* The two times let the client compute this member's clock offset, however long the run took. */
static void finish(struct checks *ck)
{
	json_object_set_new(ck->doc, "name", json_string(ck->g->welcome.name));
	for (unsigned i = 0; i < ck->waiter_count; i++) {
		json_object_set_new(
			ck->doc, "received", status_time(ck->waiters[i].received_wall_us));
		json_object_set_new(ck->doc, "time", status_time(clock_wall_us()));
		AUTO_FREE char *text = ck->doc != NULL ? json_compact(ck->doc) : NULL;
		requests_answer(ck->requests, ck->waiters[i].id, text != NULL ? 200 : 503,
			text != NULL ? API_JSON : API_TEXT,
			text != NULL ? text : "could not run the checks: out of memory");
	}
	json_decref(ck->doc);
	free(ck->probes);
	ck->doc = NULL;
	ck->probes = NULL;
	ck->probe_count = ck->waiter_count = 0;
}

/* It runs from a timer, because a connection must not be freed within its own callback. */
static void advance(struct loop *l, void *arg)
{
	struct checks *ck = arg;
	int64_t now_ms = clock_boot_ms();
	unsigned running = 0;
	char label[LIMIT_URL + 40];
	(void)l;
	/* Probes start in order, so all that run are counted before the first that waits. */
	for (unsigned i = 0; i < ck->probe_count; i++) {
		struct check_probe *probe = &ck->probes[i];
		if (probe->state == CHECK_WAITS && now_ms >= ck->start_until_ms) {
			probe->state = CHECK_ENDED;
			checks_skipped(ck->doc, ck->g->welcome.name,
				checks_probe_label(probe, label),
				"other connections used up the time for the checks");
		} else if (probe->state == CHECK_WAITS && running < PARALLEL_MAX) {
			probe->state = CHECK_RUNS;
			checks_probe_begin(probe, now_ms + PROBE_MS);
		}
		if (probe->state == CHECK_ENDED)
			pgc_done(&probe->conn);
		running += probe->state == CHECK_RUNS;
	}
	if (running > 0)
		return;
	loop_timer_stop(&ck->g->loop, &ck->timer);
	finish(ck);
}

void checks_probe_ended(struct check_probe *probe)
{
	struct checks *ck = probe->checks;
	probe->state = CHECK_ENDED;
	loop_timer_set(&ck->g->loop, &ck->timer, clock_boot_ms(), advance, ck);
}

static void start(struct checks *ck)
{
	size_t most = 2 + 3 * (size_t)ck->store->c->member_count + 2 * RAFT_PARTNERS_MAX;
	ck->probes = calloc(most, sizeof(*ck->probes));
	ck->doc = ck->probes != NULL ? checks_document_new() : NULL;
	if (ck->doc == NULL) {
		finish(ck);
		return;
	}
	ck->start_until_ms = clock_boot_ms() + STARTING_MS;
	checks_of_agent(ck);
	plan(ck, CHECK_SETTINGS, "", "");
	plan(ck, CHECK_LAYOUT, "", "");
	plan_embedded_etcd(ck);
	plan_members(ck);
	advance(&ck->g->loop, ck);
}

bool checks_request(struct checks *ck, const struct ipc_msg *m)
{
	const struct msg_api_req *request = m->payload;
	if (m->type != MSG_API_REQ || m->id == 0 || request->kind != API_CHECKS)
		return false;
	if (ck->waiter_count == CHECKS_WAITERS) {
		requests_answer(ck->requests, m->id, 503, API_TEXT,
			"too many requests wait for the checks that are in progress");
		return true;
	}
	ck->waiters[ck->waiter_count].id = m->id;
	ck->waiters[ck->waiter_count++].received_wall_us = clock_wall_us();
	if (ck->doc == NULL)
		start(ck);
	return true;
}

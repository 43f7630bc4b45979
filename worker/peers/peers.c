/* Questions to the other members over REST: positions for the race, the failsafe round, the name
 * check at start. In parallel, 2 s each, less for a member that stops. Worker process. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/config/load/managed.h"
#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/dcs/decode.h"
#include "common/ext/http_plain.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"
#include "worker/peers/own_host.h"
#include "worker/peers/peers.h"

#define PEER_MS	   2000
#define LEAVING_MS 300
#define EXPIRED_MS 500
#define AGAIN_MS   100

struct question {
	struct peers *ps;
	struct peer_round *round;
	uint32_t serial;
	unsigned index;
	bool retried;
	char name[LIMIT_NAME];
	char url[LIMIT_URL];
	char *body;
	int64_t deadline_ms; /* for the LSN, however often the member is asked */
	struct loop_timer again;
};

void peers_access(const json_t *tree, struct http_request *req)
{
	const char *cert = json_path_text(tree, "ctl.certfile"),
		   *ca = json_path_text(tree, "ctl.cacert");
	if (ca == NULL)
		ca = json_path_text(tree, "restapi.cafile");
	req->tls = (struct http_tls){ .cert = cert,
		.key = json_path_text(tree, "ctl.keyfile"),
		.key_password = json_path_text(tree, "ctl.keyfile_password"),
		.cacert = cert != NULL ? ca : NULL,
		.verify = cert != NULL ? HTTP_VERIFY_CHAIN : HTTP_VERIFY_NONE };
	req->user = json_path_text(tree, "ctl.authentication.username");
	req->password = json_path_text(tree, "ctl.authentication.password");
	if (req->user == NULL) {
		req->user = json_path_text(tree, "restapi.authentication.username");
		req->password = json_path_text(tree, "restapi.authentication.password");
	}
}

static void prepare(struct peers *ps, struct http_request *req)
{
	peers_access(ps->g->tree, req);
	req->deadline_ms = clock_boot_ms() + PEER_MS;
	req->connect_ms = PEER_MS;
	req->resolve_first = true;
}

static void rules_answered(void *arg)
{
	const struct peers *ps = arg;
	const struct peer_round *r = &ps->round;
	if (turn_awaits(ps->g, r->failsafe ? AWAIT_FAILSAFE : AWAIT_PEERS))
		turn_result(ps->g, (struct ha_result){ .outcome = HA_OUT_OK,
					   .failsafe_ok = r->failsafe && r->failsafe_ok });
}

static void round_done(struct peer_round *r)
{
	r->running = false;
	r->done(r->arg);
}

static bool still_asked(const struct question *q)
{
	return q->round->running && q->serial == q->round->serial;
}

static void answered(struct question *q)
{
	struct peer_round *r = q->round;
	bool counts = still_asked(q);
	free(q->body);
	free(q);
	if (!counts)
		return;
	r->due--;
	if (r->due == 0 || (r->heard != NULL && r->heard(r->arg)))
		round_done(r);
}

static void read_peer(struct ha_peer *p, const json_t *doc)
{
	const json_t *x = json_object_get(doc, "xlog");
	if (x == NULL)
		x = json_object_get(doc, "wal");
	if (!json_is_object(x))
		return; /* counts as not reachable */
	const char *role = json_path_str(doc, "role");
	json_int_t location = json_path_int(x, "location");
	json_int_t received = json_path_int(x, "received_location");
	json_int_t replayed = json_path_int(x, "replayed_location");
	p->answered = true;
	p->in_recovery = location == 0 && !str_eq(role, "primary") && !str_eq(role, "master");
	p->position = (uint64_t)(location > 0	       ? location
				 : received > replayed ? received
						       : replayed);
	p->timeline = json_path_int(doc, "timeline");
	struct tags tags;
	const json_t *t = json_object_get(doc, "tags");
	decode_tags(json_is_object(t) ? t : NULL, &tags);
	p->nofailover = tags.nofailover;
	p->failover_priority = tags.failover_priority;
	p->watchdog_failed = json_truthy(json_object_get(doc, "watchdog_failed"));
}

/* It has said so itself, in its answer or in its key: a member that stops or starts has no
 * position, and that is no fault. */
static bool is_on_its_way(const struct peers *ps, const char *name, const json_t *answer)
{
	const struct member *m = cluster_member_peek(ps->store->c, name);
	const char *state = json_path_str(answer, "state");
	if (state == NULL && m != NULL)
		state = m->state;
	return str_eq(state, "stopping") || str_eq(state, "stopped") || str_eq(state, "starting") ||
	       str_eq(state, "restarting") || str_eq(state, "creating replica");
}

static void send_position_question(struct question *q);

static void on_again(struct loop *l, void *arg)
{
	struct question *q = arg;
	(void)l;
	if (still_asked(q))
		send_position_question(q);
	else
		answered(q);
}

/* A replica whose PostgreSQL needs more than API_FACTS_MS for its state responds with "unknown" and
 * no LSN. Leaving it out of the leader race at once would discard WAL that only it has. */
static bool lsn_may_follow(const struct question *q, const json_t *answer)
{
	return q->round != &q->ps->aside && str_eq(json_path_str(answer, "state"), "unknown") &&
	       str_eq(json_path_str(answer, "role"), "replica") &&
	       json_object_get(answer, "not_answering_since") == NULL &&
	       clock_boot_ms() + 2 * AGAIN_MS < q->deadline_ms;
}

const char *peers_namespace(const json_t *tree)
{
	if (json_object_get(tree, "kubernetes") == NULL)
		return NULL;
	const char *name = json_path_text(tree, "namespace");
	if (name == NULL)
		name = json_path_text(tree, "kubernetes.namespace");
	return name != NULL ? name : DEFAULT_KUBE_NAMESPACE;
}

static bool differs(const char *reported, const char *expected)
{
	return reported != NULL && expected != NULL && !str_eq(reported, expected);
}

/* After a copied connect_address, one member's vote would count twice. And the address of a lost
 * pod can go to a pod of the same name in another cluster (S5). During a major upgrade the members
 * have different system identifiers, so another one rules out only a replica without a member key.
 */
static bool is_another_member(const struct peers *ps, const char *name, const json_t *doc)
{
	const struct cluster *c = ps->store->c;
	const char *scope = json_path_str(doc, "patroni.scope");
	const char *id = json_path_str(doc, "database_system_identifier");
	return differs(json_path_str(doc, "patroni.name"), name) ||
	       (scope != NULL && !cluster_scope_same(scope, ps->g->welcome.scope)) ||
	       differs(json_path_str(doc, "kubernetes_namespace"), peers_namespace(ps->g->tree)) ||
	       (str_eq(json_path_str(doc, "role"), "replica") && cluster_init_valid(c) &&
		       differs(id, c->init) && cluster_member_peek(c, name) == NULL);
}

bool peers_is_for_another(const struct worker_base *g, const json_t *request)
{
	const char *scope = json_path_str(request, "to.scope");
	return differs(json_path_str(request, "to.name"), g->welcome.name) ||
	       (scope != NULL && !cluster_scope_same(scope, g->welcome.scope)) ||
	       differs(json_path_str(request, "to.kubernetes_namespace"), peers_namespace(g->tree));
}

static void on_position(const struct http_reply *r, void *arg)
{
	struct question *q = arg;
	if (still_asked(q)) {
		struct err err = ERR_INIT;
		struct ha_peer *p = &q->round->peers[q->index];
		/* A member returns its status with 200, or with 503 when it is not running. */
		bool own = r->status == 200 || r->status == 503;
		json_auto_t *doc = own ? json_read(r->body, r->len, &err) : NULL;
		bool other = is_another_member(q->ps, p->name, doc);
		if (json_is_object(doc) && !other)
			read_peer(p, doc);
		if (!p->answered && !other && lsn_may_follow(q, doc)) {
			loop_timer_set(&q->ps->g->loop, &q->again, clock_boot_ms() + AGAIN_MS,
				on_again, q);
			return;
		}
		if (!p->answered) {
			char *why = q->round->silent[q->index];
			snprintf(why, PEER_WHY, "%.110s: %.120s", q->url,
				other		 ? "another member responds there; check "
						   "restapi.connect_address"
				: r->status != 0 ? "the response has no LSN"
						 : r->text);
			/* A task asks again and again; a request tells it in its answer. */
			if (q->round == &q->ps->round)
				log_line(
					is_on_its_way(q->ps, p->name, doc) ? LOG_INFO : LOG_WARNING,
					"member %s does not answer %s", p->name, why);
		}
	}
	answered(q);
}

static void send_position_question(struct question *q)
{
	struct http_request req = { .method = "GET", .url = q->url };
	prepare(q->ps, &req);
	req.deadline_ms = q->deadline_ms;
	http_send(q->ps->g->http, &req, on_position, NULL, q);
}

static const char *api_url_of(const struct peers *ps, const char *name)
{
	const struct member *m = cluster_member_peek(ps->store->c, name);
	if (m != NULL && m->api_url[0] != '\0')
		return m->api_url;
	for (unsigned i = 0; i < ps->store->c->failsafe_count; i++) {
		if (strcmp(ps->store->c->failsafe[i].name, name) == 0)
			return ps->store->c->failsafe[i].api_url;
	}
	for (unsigned i = 0; i < ps->g->mem->failsafe.sent_count; i++) {
		if (strcmp(ps->g->mem->failsafe.sent[i].name, name) == 0)
			return ps->g->mem->failsafe.sent[i].api_url;
	}
	for (unsigned i = 0; i < ps->g->mem->seen.member_count; i++) {
		if (strcmp(ps->g->mem->seen.members[i].name, name) == 0)
			return ps->g->mem->seen.members[i].api_url;
	}
	return "";
}

static struct question *new_question(struct peers *ps, struct peer_round *r, unsigned index,
	const char name[LIMIT_NAME], const char *url)
{
	struct question *q = calloc(1, sizeof(*q));
	if (q == NULL || !str_copy(q->url, sizeof(q->url), url)) {
		free(q);
		return NULL;
	}
	q->ps = ps;
	q->round = r;
	q->serial = r->serial;
	q->index = index;
	memcpy(q->name, name, sizeof(q->name));
	return q;
}

static void on_nobody(struct loop *l, void *arg)
{
	(void)l;
	struct peer_round *r = arg;
	if (r->running && r->due == 0)
		round_done(r);
}

/* Answers to what was asked before do not count any more. */
static void begin(struct peer_round *r, bool failsafe)
{
	r->serial++;
	r->running = true;
	r->failsafe = failsafe;
	r->failsafe_ok = true;
	r->count = r->due = 0;
}

static void end_if_nobody(struct peers *ps, struct peer_round *r)
{
	if (r->due == 0)
		loop_timer_set(&ps->g->loop, &r->nobody, clock_boot_ms(), on_nobody, r);
}

/* A member that stops has no position to tell, and its address may vanish with its container: a
 * packet to it is lost then, not refused. In a cluster of pgregent init, the lost leader would
 * otherwise add PEER_MS to each failover: its member key has expired, and it was fenced before. */
static int64_t patience_ms(const struct peers *ps, const char *name)
{
	const struct member *m = cluster_member_peek(ps->store->c, name);
	if (m == NULL && !ps->g->set.failsafe_mode &&
		json_is_true(json_path(ps->g->tree, "raft.managed")))
		return EXPIRED_MS;
	bool leaves = m != NULL && (str_eq(m->state, "stopping") || str_eq(m->state, "stopped"));
	return leaves ? LEAVING_MS : PEER_MS;
}

void peers_ask_round(
	struct peers *ps, struct peer_round *r, const char (*names)[LIMIT_NAME], unsigned count)
{
	begin(r, false);
	for (unsigned i = 0; i < count && i < LIMIT_PEERS; i++) {
		struct ha_peer *p = &r->peers[r->count];
		const char *url = api_url_of(ps, names[i]);
		memset(p, 0, sizeof(*p));
		memcpy(p->name, names[i], sizeof(p->name));
		snprintf(r->silent[r->count], PEER_WHY, "%s",
			url[0] != '\0' ? "" : "its REST address is not known");
		struct question *q =
			url[0] != '\0' ? new_question(ps, r, r->count, names[i], url) : NULL;
		r->count++;
		if (q == NULL)
			continue;
		q->deadline_ms = clock_boot_ms() + patience_ms(ps, names[i]);
		r->due++;
		send_position_question(q);
	}
	end_if_nobody(ps, r);
}

void peers_poll(struct peers *ps, const char (*names)[LIMIT_NAME], unsigned count)
{
	ps->round.done = rules_answered;
	ps->round.arg = ps;
	peers_ask_round(ps, &ps->round, names, count);
}

bool peers_ask_aside(struct peers *ps, const char (*names)[LIMIT_NAME], unsigned count,
	void (*done)(void *arg), bool (*heard)(void *arg), void *arg)
{
	if (ps->aside.running)
		return false;
	ps->aside.done = done;
	ps->aside.heard = heard;
	ps->aside.arg = arg;
	peers_ask_round(ps, &ps->aside, names, count);
	return true;
}

static void send_failsafe(struct question *q);

static void on_failsafe(const struct http_reply *r, void *arg)
{
	struct question *q = arg;
	struct peers *ps = q->ps;
	bool ok = r->status == 200 && str_eq(r->body, "Accepted");
	if (!ok && r->status == 0 && !q->retried && still_asked(q)) {
		q->retried = true;
		send_failsafe(q);
		return;
	}
	char lsn[24];
	int64_t position;
	if (ok && http_header(r, "lsn", lsn, sizeof(lsn)) && str_to_i64(lsn, &position))
		ps->up->position(q->name, position, ps->arg);
	if (still_asked(q) && !ok) {
		ps->round.failsafe_ok = false;
		log_warning("failsafe: no acknowledgement from %s: status=%ld %s", q->url,
			r->status, r->status != 0 ? r->body : r->text);
	}
	answered(q);
}

static void send_failsafe(struct question *q)
{
	struct http_request req = {
		.method = "POST", .url = q->url, .body = q->body, .body_len = strlen(q->body)
	};
	prepare(q->ps, &req);
	http_send(q->ps->g->http, &req, on_failsafe, NULL, q);
}

/* ".../patroni" to ".../failsafe" */
static bool endpoint_url(const char *api_url, const char *path, char *out, size_t len)
{
	const char *p = strstr(api_url, "://");
	const char *slash = p != NULL ? strchr(p + 3, '/') : NULL;
	size_t n = slash != NULL ? (size_t)(slash - api_url) : strlen(api_url);
	return str_format(out, len, "%.*s/%s", (int)n, api_url, path);
}

/* The request names its recipient, because another pod may have got the address since (S18). */
static void ask_failsafe(
	struct peers *ps, const char name[LIMIT_NAME], const char *api_url, json_t *body)
{
	char url[LIMIT_URL];
	json_t *to = json_pack("{s:s,s:s,s:s*}", "name", name, "scope", ps->g->welcome.scope,
		"kubernetes_namespace", peers_namespace(ps->g->tree));
	if (json_object_set_new(body, "to", to) < 0) {
		ps->round.failsafe_ok = false;
		return;
	}
	struct question *q = endpoint_url(api_url, "failsafe", url, sizeof(url))
				     ? new_question(ps, &ps->round, 0, name, url)
				     : NULL;
	if (q == NULL || (q->body = json_compact(body)) == NULL) {
		ps->round.failsafe_ok = false;
		free(q);
		return;
	}
	ps->round.due++;
	send_failsafe(q);
}

void peers_failsafe_round(struct peers *ps, const char (*more)[LIMIT_NAME], unsigned more_count,
	const char *conn_url, json_t *slots, uint64_t lsn, int64_t timeline)
{
	ps->round.done = rules_answered;
	ps->round.arg = ps;
	begin(&ps->round, true);
	json_auto_t *body = json_pack("{s:s,s:s,s:s,s:I,s:I,s:I}", "name", ps->g->welcome.name,
		"conn_url", conn_url, "api_url", ps->g->api_url, "ttl",
		(json_int_t)(ps->g->set.ttl_ms / 1000), "lsn", (json_int_t)lsn, "timeline",
		(json_int_t)timeline);
	if (slots != NULL && json_object_set(body, "slots", slots) < 0)
		ps->round.failsafe_ok = false;
	bool me = false;
	for (unsigned i = 0; i < ps->store->c->failsafe_count; i++) {
		if (strcmp(ps->store->c->failsafe[i].name, ps->g->welcome.name) == 0)
			me = true;
		else
			ask_failsafe(ps, ps->store->c->failsafe[i].name,
				ps->store->c->failsafe[i].api_url, body);
	}
	for (unsigned i = 0; i < more_count; i++)
		ask_failsafe(ps, more[i], api_url_of(ps, more[i]), body);
	ps->round.failsafe_ok = ps->round.failsafe_ok && me;
	end_if_nobody(ps, &ps->round);
}

/* ---- one name, one node ---- */

static void leave(struct peers *ps, uint32_t leave_postgres)
{
	struct msg_shutdown_done m = { .leave_postgres = leave_postgres, .exit_code = 1 };
	link_leaving(ps->g);
	link_send(ps->g, MSG_SHUTDOWN_DONE, 0, &m, NULL, 0, NULL, 0);
}

/* A copy of a node's machine has its name and its keys, but not its address. It must not take that
 * node's place, also while the node's agent is down for a moment. */
static bool leaves_for_address(struct peers *ps)
{
	AUTO(buf) reason = BUF_INIT(LIMIT_URL * 3);
	if (!peers_name_open(ps) || !managed_address_changed(ps->g->tree, &reason))
		return false;
	log_fatal(
		"not starting as %s: %s. If this machine has a new address, run pgregent move. If "
		"it is a copy of %s, see docs/reference/snapshots.md",
		ps->g->welcome.name, buf_str(&reason), ps->g->welcome.name);
	leave(ps, LEAVE_HARMLESS);
	return true;
}

static void name_taken(struct peers *ps, bool here)
{
	log_fatal("Can't start; there is already a node named '%s' running%s", ps->g->welcome.name,
		here ? ": stop the other agent of this node first" : "");
	leave(ps, here ? LEAVE_AS_FOUND : LEAVE_HARMLESS);
}

static void on_other_address(const struct dns_answer *a, void *arg)
{
	bool here = a->count > 0;
	for (unsigned i = 0; i < a->count; i++)
		here = here && own_host_address(a->addrs[i]);
	name_taken(arg, here);
}

static void look_where(struct peers *ps, const char *host)
{
	if (dns_is_address(host))
		name_taken(ps, own_host_address(host));
	else
		dns_lookup(http_dns(ps->g->http), host, on_other_address, ps);
}

static void on_liveness(const struct http_reply *r, void *arg)
{
	struct peers *ps = arg;
	if (r->status != 0) {
		/* On this machine it is Patroni, say, which was not stopped before: what runs here
		 * is its. It may write its address in another way than we do. */
		const struct member *other = cluster_member_peek(ps->store->c, ps->g->welcome.name);
		const char *rest = other != NULL ? strstr(other->api_url, "://") : NULL;
		char url[LIMIT_URL], host[256], port[8];
		if (rest != NULL && !str_eq(other->api_url, ps->g->api_url) &&
			str_format(url, sizeof(url), "http%s", rest) &&
			plain_url(url, host, sizeof(host), port, sizeof(port)))
			look_where(ps, host);
		else
			name_taken(ps, other != NULL);
		return;
	}
	ps->name_checked = true;
	ps->up->name_free(ps->arg);
}

bool peers_name_open(const struct peers *ps)
{
	return !ps->name_checked && ps->g->welcome.incarnation <= 1 && !ps->g->welcome.in_handover;
}

void peers_check_name(struct peers *ps)
{
	const struct member *m = cluster_member_peek(ps->store->c, ps->g->welcome.name);
	char url[LIMIT_URL];
	if (ps->name_check_running || ps->name_checked)
		return;
	ps->name_check_running = true;
	if (leaves_for_address(ps))
		return;
	/* A later incarnation of the worker, or a supervisor that took over: it is us. */
	if (m == NULL || m->api_url[0] == '\0' || !peers_name_open(ps) ||
		!endpoint_url(m->api_url, "liveness", url, sizeof(url))) {
		ps->name_checked = true;
		ps->up->name_free(ps->arg);
		return;
	}
	struct http_request req = { .method = "GET", .url = url };
	prepare(ps, &req);
	req.deadline_ms = clock_boot_ms() + 3000;
	http_send(ps->g->http, &req, on_liveness, NULL, ps);
}

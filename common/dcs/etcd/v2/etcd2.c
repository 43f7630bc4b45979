/* The transport for etcd's API v2: requests of the layer as calls, answers as the layer wants them.
 * What concerns the leader key stands in leader_key.c. Worker and ctl. */
#include "common/dcs/etcd/v2/etcd2.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"

#define VALUE_MAX (4 * LIMIT_DCS_VALUE)

enum dcs_reply etcd2_reply_of(enum etcd2_verdict verdict)
{
	switch (verdict) {
	case ETCD2_OK: return DCS_REPLY_OK;
	case ETCD2_COMPARE:
	case ETCD2_ABSENT: return DCS_REPLY_COMPARE;
	case ETCD2_DENIED: return DCS_REPLY_DENIED;
	default: return DCS_REPLY_UNKNOWN;
	}
}

/* ---- answers for which nobody has to be asked ---- */

struct etcd2_soon {
	struct etcd2_soon *next, **prev_next;
	struct etcd2 *e;
	enum dcs_reply reply;
	char lease[DCS_LEASE];
	const char *text;
	struct dcs_way way;
	struct loop_timer timer;
};

/* For how long a key surely stays: see members.c. */
static int64_t promise_ms(const struct etcd2 *e)
{
	int64_t ms = e->l.ttl_ms - e->apart_ms;
	return ms > 1000 ? ms : 1000;
}

static void on_soon(struct loop *loop, void *arg)
{
	struct etcd2_soon s = *(struct etcd2_soon *)arg;
	loop_timer_stop(loop, &((struct etcd2_soon *)arg)->timer);
	*s.prev_next = s.next;
	if (s.next != NULL)
		s.next->prev_next = s.prev_next;
	free(arg);
	struct dcs_said said = { .reply = s.reply,
		.sent_at_ms = clock_boot_ms(),
		.ttl_ms = promise_ms(s.e),
		.lease = s.lease,
		.endpoint = s.way.endpoint,
		.text = s.text };
	s.way.fn(&s.e->l, &said, s.way.arg);
}

void etcd2_answer_soon(struct etcd2 *e, enum dcs_reply reply, const char *lease, const char *text,
	const struct dcs_way *way)
{
	struct etcd2_soon *s = calloc(1, sizeof(*s));
	INVARIANT(s != NULL);
	s->e = e;
	s->reply = reply;
	bool fits = str_copy(s->lease, sizeof(s->lease), lease);
	INVARIANT(fits);
	s->text = text;
	s->way = *way;
	s->next = e->soon;
	if (s->next != NULL)
		s->next->prev_next = &s->next;
	s->prev_next = &e->soon;
	e->soon = s;
	loop_timer_set(e->l.loop, &s->timer, clock_boot_ms(), on_soon, s);
}

/* ---- leases, and the member key that lives as long as one ---- */

static void grant(struct dcs_layer *l, const struct dcs_way *way)
{
	struct etcd2 *e = (struct etcd2 *)l;
	char lease[DCS_LEASE];
	(void)snprintf(lease, sizeof(lease), "own-%016llx", (unsigned long long)rng_next(&e->rng));
	etcd2_answer_soon(e, DCS_REPLY_OK, lease, "", way);
}

static void put_body(struct buf *out, const char *value, int64_t ttl_ms)
{
	buf_adds(out, "value=");
	buf_add_percent_encoded(out, value, "");
	if (ttl_ms != 0)
		buf_addf(out, "&ttl=%lld", (long long)(ttl_ms / 1000));
}

static void on_member(struct etcd2 *e, const struct etcd2_reply *r, void *arg)
{
	struct etcd2_node n;
	(void)arg;
	e->member_running = false;
	if (r->verdict != ETCD2_OK) {
		if (!e->l.closing && r->verdict == ETCD2_ELSEWHERE)
			etcd_stream_doubt(&e->client, "the member key could not be renewed");
		return;
	}
	e->member_ms = r->sent_at_ms;
	if (etcd2_read_node(json_object_get(r->body, "node"), &n))
		etcd2_watch_owes(e, n.modified);
}

/* It is written, not only refreshed: the stream tells of it, or is dead, and a key that was lost
 * comes back. */
static void renew_member(struct etcd2 *e)
{
	int64_t now_ms = clock_boot_ms();
	char key[LIMIT_NAME + 16];
	if (e->member == NULL || e->member_running || now_ms - e->member_ms < e->l.ttl_ms / 3)
		return;
	AUTO(buf) body = BUF_INIT(VALUE_MAX);
	put_body(&body, e->member, e->l.ttl_ms);
	if (body.failed || !str_format(key, sizeof(key), "members/%s", e->l.name))
		return;
	e->member_running = true;
	etcd2_call(e, &(struct etcd2_request){ .method = "PUT",
			      .key = key,
			      .body = buf_str(&body),
			      .deadline_ms = now_ms + e->l.retry_timeout_ms,
			      .endpoint = DCS_ANYWHERE,
			      .fn = on_member });
}

static void keep(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	struct etcd2 *e = (struct etcd2 *)l;
	renew_member(e);
	etcd2_answer_soon(e, DCS_REPLY_OK, lease, "", way);
}

/* ---- reading and writing ---- */

enum what { WHAT_READ, WHAT_WRITE, WHAT_MEMBER, WHAT_DELETE };

struct sent {
	enum what what;
	struct dcs_way way;
	char *member;
};

/* An empty directory is none: then nobody has written there yet. */
static void read_view(struct etcd2 *e, const struct etcd2_reply *r, struct dcs_said *said)
{
	struct dcs_kv *kvs = NULL;
	int n = etcd2_read_tree(e, r->body, &kvs);
	if (n >= 0)
		said->cluster = decode_cluster(kvs, (unsigned)n, r->index, r->sent_at_ms);
	dcs_kvs_free(kvs, n < 0 ? 0 : (unsigned)n);
	said->reply = said->cluster != NULL ? DCS_REPLY_OK : DCS_REPLY_UNKNOWN;
	said->text = said->cluster != NULL ? "" : "no memory";
}

static void take_member(struct etcd2 *e, struct sent *s, int64_t sent_at_ms)
{
	free(e->member);
	e->member = s->member;
	e->member_ms = sent_at_ms;
	s->member = NULL;
}

static void on_reply(struct etcd2 *e, const struct etcd2_reply *r, void *arg)
{
	struct sent s = *(struct sent *)arg;
	struct etcd2_node n;
	struct dcs_said said = { .reply = etcd2_reply_of(r->verdict),
		.sent_at_ms = r->sent_at_ms,
		.version = r->index,
		.before = r->before,
		.endpoint = r->endpoint,
		.text = r->text };
	free(arg);
	if (s.what == WHAT_READ && (r->verdict == ETCD2_OK || r->verdict == ETCD2_ABSENT)) {
		read_view(e, r, &said);
	} else if (r->verdict == ETCD2_ABSENT && s.what == WHAT_DELETE) {
		said.reply = DCS_REPLY_OK; /* it is gone, which was wanted */
	} else if (r->verdict == ETCD2_OK &&
		   etcd2_read_node(json_object_get(r->body, "node"), &n)) {
		said.version = n.modified;
		etcd2_watch_owes(e, n.modified);
		if (s.what == WHAT_MEMBER)
			take_member(e, &s, r->sent_at_ms);
	}
	free(s.member);
	s.way.fn(&e->l, &said, s.way.arg);
}

static void send(struct dcs_layer *l, enum what what, struct etcd2_request *req, const char *member,
	const struct dcs_way *way)
{
	struct sent *s = malloc(sizeof(*s));
	INVARIANT(s != NULL);
	*s = (struct sent){ what, *way, member != NULL ? strdup(member) : NULL };
	INVARIANT(member == NULL || s->member != NULL);
	req->deadline_ms = way->deadline_ms;
	req->endpoint = way->endpoint;
	req->fn = on_reply;
	req->arg = s;
	etcd2_call((struct etcd2 *)l, req);
}

static void write_key(struct dcs_layer *l, const struct dcs_call *c, const char *guard,
	const char *lease, const struct dcs_way *way)
{
	AUTO(buf) body = BUF_INIT(VALUE_MAX);
	char when[48] = "";
	if (strcmp(c->key, "leader") == 0) {
		etcd2_leader_write((struct etcd2 *)l, c, guard, lease, way);
		return;
	}
	if (c->when.is == DCS_WHEN_ABSENT)
		(void)snprintf(when, sizeof(when), "prevExist=false");
	else if (c->when.is == DCS_WHEN_AT)
		(void)snprintf(when, sizeof(when), "prevIndex=%lld", (long long)c->when.version);
	if (c->act == DCS_ACT_DELETE) {
		bool any = when[0] == '\0';
		send(l, any ? WHAT_DELETE : WHAT_WRITE,
			&(struct etcd2_request){
				.method = "DELETE", .key = c->key, .query = any ? NULL : when },
			NULL, way);
		return;
	}
	put_body(&body, c->value, lease != NULL ? l->ttl_ms : 0);
	if (when[0] != '\0')
		buf_addf(&body, "&%s", when);
	if (body.failed) {
		etcd2_answer_soon(
			(struct etcd2 *)l, DCS_REPLY_DENIED, "", "the value is too large", way);
		return;
	}
	send(l, lease != NULL ? WHAT_MEMBER : WHAT_WRITE,
		&(struct etcd2_request){ .method = "PUT", .key = c->key, .body = buf_str(&body) },
		lease != NULL ? c->value : NULL, way);
}

static void read_all(struct dcs_layer *l, const struct dcs_way *way)
{
	send(l, WHAT_READ,
		&(struct etcd2_request){
			.method = "GET", .key = "", .query = "recursive=true&quorum=true" },
		NULL, way);
}

static void clear(struct dcs_layer *l, const struct dcs_way *way)
{
	send(l, WHAT_DELETE,
		&(struct etcd2_request){ .method = "DELETE", .key = "", .query = "recursive=true" },
		NULL, way);
}

/* ---- the table ---- */

static int route(struct dcs_layer *l, bool other)
{
	return etcd_client_route(&((struct etcd2 *)l)->client, other);
}

static void drop(struct dcs_layer *l)
{
	struct etcd2 *e = (struct etcd2 *)l;
	etcd_tries_drop(&e->client);
	while (e->soon != NULL) {
		e->soon->reply = DCS_REPLY_UNKNOWN;
		on_soon(l->loop, e->soon);
	}
}

static void view_old(struct dcs_layer *l, const char *why)
{
	etcd_stream_restart(&((struct etcd2 *)l)->client, why);
}

static void view_doubt(struct dcs_layer *l, const char *why)
{
	etcd_stream_doubt(&((struct etcd2 *)l)->client, why);
}

const struct dcs_transport etcd2_transport = {
	.word = "etcd",
	.no_txn = true,
	.grant = grant,
	.keep = keep,
	.write = write_key,
	.prove = etcd2_prove,
	.read = read_all,
	.clear = clear,
	.route = route,
	.drop = drop,
	.view_old = view_old,
	.view_doubt = view_doubt,
};

const struct dcs_ops dcs_etcd = {
	.name = "etcd",
	.open = etcd2_open,
	.reconfigure = etcd2_reconfigure,
	.submit = layer_submit,
	.watch = etcd2_watch,
	.session = layer_session,
	.owns = layer_owns,
	.holding = etcd2_leader_holding,
	.close = etcd2_close,
};

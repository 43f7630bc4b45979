/* The Kubernetes transport: the requests of the layer. The API knows no sessions and no time to
 * live: a lease is a word of this process, which stands in the record of the leader as its
 * acquireTime, and whoever reads the record judges when it has ended (record.h). Worker and ctl. */
#include "common/dcs/kubernetes/kubernetes.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/iso8601.h"
#include "common/core/str.h"

/* ---- leases: nobody has to be asked ---- */

/* An answer that is known, and given from the loop. */
struct kube_soon {
	struct kube_soon *next, **prev_next;
	struct kube *k;
	struct dcs_said said;
	char lease[DCS_LEASE];
	dcs_said_fn fn;
	void *arg;
	struct loop_timer timer;
};

static void answer(struct kube_soon *a)
{
	struct dcs_said said = a->said;
	char lease[DCS_LEASE];
	struct kube *k = a->k;
	dcs_said_fn fn = a->fn;
	void *arg = a->arg;
	memcpy(lease, a->lease, sizeof(lease));
	said.lease = lease;
	loop_timer_stop(k->l.loop, &a->timer);
	*a->prev_next = a->next;
	if (a->next != NULL)
		a->next->prev_next = a->prev_next;
	free(a);
	fn(&k->l, &said, arg);
}

static void on_soon(struct loop *l, void *arg)
{
	(void)l;
	answer(arg);
}

void kube_answer_soon(struct kube *k, enum dcs_reply reply, const struct kube_lease *lease,
	const char *text, const struct dcs_way *way)
{
	struct kube_soon *a = calloc(1, sizeof(*a));
	INVARIANT(a != NULL);
	a->k = k;
	a->said = (struct dcs_said){ .reply = reply,
		.sent_at_ms = clock_boot_ms(),
		.ttl_ms = lease != NULL ? lease->ttl_ms : 0,
		.endpoint = way->endpoint,
		.text = text };
	if (lease != NULL)
		memcpy(a->lease, lease->id, sizeof(a->lease));
	a->fn = way->fn;
	a->arg = way->arg;
	a->next = k->soon;
	if (a->next != NULL)
		a->next->prev_next = &a->next;
	a->prev_next = &k->soon;
	k->soon = a;
	loop_timer_set(k->l.loop, &a->timer, clock_boot_ms(), on_soon, a);
}

/* The time of day to the second; what is below it tells two processes of one name apart. */
static void grant(struct dcs_layer *l, const struct dcs_way *way)
{
	struct kube *k = (struct kube *)l;
	struct kube_lease *lease = &k->leases[k->lease_count++ % ARRAY_LEN(k->leases)];
	int64_t second_us = clock_wall_us() / 1000000 * 1000000;
	clock_iso8601(
		second_us + (int64_t)rng_below(&k->rng, 1000000), lease->id, sizeof(lease->id));
	lease->ttl_ms = l->ttl_ms;
	kube_answer_soon(k, DCS_REPLY_OK, lease, "", way);
}

static void keep(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	struct kube *k = (struct kube *)l;
	const struct kube_lease *own = kube_lease_of(k, lease);
	kube_answer_soon(k, own != NULL ? DCS_REPLY_OK : DCS_REPLY_GONE, own,
		own != NULL ? "" : "not a lease of this process", way);
}

/* ---- reading ---- */

/* Both lists of one question; what they say is put in order with all else that is known. */
struct kube_read {
	struct kube_read *next, **prev_next;
	struct kube *k;
	struct dcs_way way;
	int64_t sent_at_ms;
	bool pods;
	uint64_t asked;
	unsigned tries;
	json_t *lists[2]; /* of all Citus groups: the objects and the pods; owned */
};

#define READS_MAX 8

static void ask(struct kube_read *r);

static void read_end(struct kube_read *r, enum dcs_reply reply, const char *text)
{
	struct kube *k = r->k;
	struct dcs_way way = r->way;
	struct dcs_said said = { .reply = reply, .sent_at_ms = r->sent_at_ms, .text = text };
	if (reply == DCS_REPLY_OK) {
		said.cluster = k->l.all_groups
				       ? kube_groups(k, r->lists[0], r->lists[1], r->sent_at_ms)
				       : kube_cluster(k, r->sent_at_ms);
		said.reply = said.cluster != NULL ? DCS_REPLY_OK : DCS_REPLY_UNKNOWN;
	}
	*r->prev_next = r->next;
	if (r->next != NULL)
		r->next->prev_next = r->prev_next;
	json_decref(r->lists[0]);
	json_decref(r->lists[1]);
	free(r);
	way.fn(&k->l, &said, way.arg);
}

static void on_part(struct kube *k, const struct kube_said *said, void *arg)
{
	struct kube_read *r = arg;
	if (said->status != 200) {
		read_end(r, said->status == 0 ? DCS_REPLY_UNKNOWN : DCS_REPLY_DENIED, said->text);
		return;
	}
	if (k->l.all_groups)
		r->lists[r->pods] = json_incref((json_t *)said->body);
	if (k->l.all_groups || kube_learn_list(k, r->pods, said->body, r->asked, false)) {
		if (r->pods) {
			read_end(r, DCS_REPLY_OK, "");
			return;
		}
		r->pods = true;
	} else if (++r->tries == READS_MAX) {
		read_end(r, DCS_REPLY_UNKNOWN, "too many conflicts with other writers");
		return;
	}
	ask(r);
}

static void ask(struct kube_read *r)
{
	struct kube *k = r->k;
	char path[LIMIT_URL + 1024];
	bool fits = str_format(path, sizeof(path), "/%s?labelSelector=%s", k->streams[r->pods].kind,
		k->set.selector);
	INVARIANT(fits);
	r->asked = k->changes;
	kube_call(k, &(struct kube_request){ .method = "GET",
			     .path = path,
			     .deadline_ms = r->way.deadline_ms,
			     .fn = on_part,
			     .arg = r });
}

void kube_read(struct dcs_layer *l, const struct dcs_way *way)
{
	struct kube *k = (struct kube *)l;
	struct kube_read *r = calloc(1, sizeof(*r));
	INVARIANT(r != NULL);
	r->k = k;
	r->way = *way;
	r->sent_at_ms = clock_boot_ms();
	r->next = k->reads;
	if (r->next != NULL)
		r->next->prev_next = &r->next;
	r->prev_next = &k->reads;
	k->reads = r;
	ask(r);
}

/* ---- clearing ---- */

static void on_cleared(struct kube *k, const struct kube_said *said, void *arg)
{
	struct dcs_way way = *(struct dcs_way *)arg;
	free(arg);
	bool ok = said->status >= 200 && said->status < 300;
	struct dcs_said own = { .reply = ok		     ? DCS_REPLY_OK
					 : said->status == 0 ? DCS_REPLY_UNKNOWN
							     : DCS_REPLY_DENIED,
		.sent_at_ms = said->sent_at_ms,
		.before = said->before,
		.text = said->text };
	way.fn(&k->l, &own, way.arg);
}

void kube_clear(struct dcs_layer *l, const struct dcs_way *way)
{
	struct kube *k = (struct kube *)l;
	char path[LIMIT_URL + 1024];
	struct dcs_way *copy = malloc(sizeof(*copy));
	bool fits = str_format(
		path, sizeof(path), "/%s?labelSelector=%s", k->streams[0].kind, k->set.selector);
	INVARIANT(fits && copy != NULL);
	*copy = *way;
	kube_call(k, &(struct kube_request){ .method = "DELETE",
			     .path = path,
			     .deadline_ms = way->deadline_ms,
			     .fn = on_cleared,
			     .arg = copy });
}

/* ---- the table ---- */

/* Another server where they are asked themselves; behind a service another connection is all that
 * can be had, and may lead to another one. */
static int route(struct dcs_layer *l, bool other)
{
	return other ? (int)((struct kube *)l)->server + 1 : DCS_ANYWHERE;
}

static bool with_leader(const char *key)
{
	return kube_slot_of(key) == KUBE_LEADER;
}

/* Whatever told it was an answer, which is known by now. */
static void view_old(struct dcs_layer *l, const char *why)
{
	(void)why;
	if (!l->closing)
		kube_show_soon((struct kube *)l);
}

static void drop(struct dcs_layer *l)
{
	struct kube *k = (struct kube *)l;
	kube_calls_drop(k);
	while (k->soon != NULL) {
		k->soon->said.reply = DCS_REPLY_UNKNOWN;
		answer(k->soon);
	}
}

const struct dcs_transport kube_transport = {
	.word = "kubernetes",
	.no_txn = true,
	.with_leader = with_leader,
	.grant = grant,
	.keep = keep,
	.write = kube_write,
	.prove = kube_renew,
	.read = kube_read,
	.clear = kube_clear,
	.route = route,
	.drop = drop,
	.view_old = view_old,
	.view_doubt = view_old,
};

/* Pods have names of their own below the one that they share. */
static bool holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING])
{
	(void)d;
	(void)c;
	out[0] = '\0';
	return false;
}

const struct dcs_ops dcs_kubernetes = {
	.name = "kubernetes",
	.open = kube_open,
	.reconfigure = kube_reconfigure,
	.submit = layer_submit,
	.watch = kube_watch,
	.session = layer_session,
	.owns = layer_owns,
	.holding = holding,
	.close = kube_close,
};

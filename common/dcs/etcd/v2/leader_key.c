/* The leader key in etcd's API v2. It ends by itself, and its value is a name that other processes
 * may write as well: a predecessor whose last request is late, or Patroni. So it is only ever
 * changed upon the index of its last change, which nobody but the holder knows to be his own. A
 * late request of a dead process names an older index and changes nothing.
 *
 * Renewals may run beside each other, and answers get lost. Then the key has an index that no
 * answer told: it is read, and what stands there counts as ours only if a request of ours may have
 * done it. Worker and ctl. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v2/etcd2.h"

#define ROUNDS_MAX    8
#define CLAIM_SEEN_MS 1000

enum what {
	TAKE_FREE = 0, /* nobody has it */
	TAKE_OVER,     /* it has my name, and no request of this process did that for certain */
	RENEW,
	GIVE_BACK,
};

struct step {
	enum what what;
	struct dcs_way way;
	char lease[DCS_LEASE]; /* that the key is held by afterwards */
	int64_t created;       /* of the holding that is meant */
	int64_t version; /* TAKE_OVER: as the view showed it; 0 = whatever came after a claim */
	int64_t upon;	 /* index of the last change */
	bool before;
	unsigned rounds;
};

static bool is_mine(const struct etcd2 *e, const struct etcd2_node *n)
{
	return strcmp(n->value, e->l.name) == 0;
}

static bool may_be_claimed(const struct etcd2 *e, const struct etcd2_node *n)
{
	return e->claim[0] != '\0' && n->created > e->claim_after &&
	       clock_boot_ms() < e->claim_until_ms;
}

void etcd2_leader_whose(const struct etcd2 *e, const struct etcd2_node *n, struct dcs_kv *kv)
{
	kv->version = n->created;
	if (!is_mine(e, n))
		return;
	if (e->held.lease[0] != '\0' && e->held.created == n->created) {
		memcpy(kv->session, e->held.lease, sizeof(kv->session));
		kv->version = e->held.taken;
	} else if (may_be_claimed(e, n)) {
		memcpy(kv->session, e->claim, sizeof(kv->session));
	}
}

/* There are no sessions; where the key was made stays the same until it is free again. */
bool etcd2_leader_holding(struct dcs *d, const struct cluster *c, char out[static DCS_HOLDING])
{
	const struct etcd2_holding *h = &((const struct etcd2 *)d)->held;
	bool taken_over = h->lease[0] != '\0' && h->taken == c->leader_version;
	(void)snprintf(out, DCS_HOLDING, "%" PRId64, taken_over ? h->created : c->leader_version);
	return true;
}

/* ---- the end of a step ---- */

static void end(struct etcd2 *e, struct step *s, enum dcs_reply reply, int64_t version,
	const struct etcd2_reply *r)
{
	struct dcs_said said = { .reply = reply,
		.sent_at_ms = r->sent_at_ms,
		.version = version,
		.renewed = reply == DCS_REPLY_OK && s->what != GIVE_BACK,
		.absent = reply == DCS_REPLY_COMPARE && r->verdict == ETCD2_ABSENT,
		.before = s->before,
		.endpoint = r->endpoint,
		.text = r->text };
	struct dcs_way way = s->way;
	free(s);
	way.fn(&e->l, &said, way.arg);
}

/* What is known of the holding does not go back. Changes upon an earlier index cannot happen any
 * more. */
static void note_index(struct etcd2_holding *h, const struct etcd2_node *n)
{
	if (h->created != n->created || n->modified <= h->index)
		return;
	h->index = n->modified;
	h->open = 0;
}

static void done(struct etcd2 *e, struct step *s, const struct etcd2_reply *r)
{
	struct etcd2_holding *h = &e->held;
	struct etcd2_node n;
	if (!etcd2_read_node(json_object_get(r->body, "node"), &n)) {
		s->before = true;
		end(e, s, DCS_REPLY_UNKNOWN, 0, r);
		return;
	}
	int64_t version = n.modified;
	switch (s->what) {
	case TAKE_FREE:
	case TAKE_OVER:
		*h = (struct etcd2_holding){
			.created = n.created, .taken = n.modified, .index = n.modified
		};
		memcpy(h->lease, s->lease, sizeof(h->lease));
		e->claim[0] = '\0';
		etcd2_watch_owes(e, n.modified);
		break;
	case RENEW:
		/* An answer may come after a newer one, or after the key was given back. */
		note_index(h, &n);
		if (h->created == n.created)
			memcpy(h->lease, s->lease, sizeof(h->lease));
		version = h->taken;
		break;
	case GIVE_BACK:
		if (h->created == s->created)
			*h = (struct etcd2_holding){ 0 };
		etcd2_watch_owes(e, n.modified);
		break;
	}
	end(e, s, DCS_REPLY_OK, version, r);
}

/* Proof that the key is not ours. */
static void lost(struct etcd2 *e, struct step *s, const struct etcd2_reply *r)
{
	if (s->what == TAKE_FREE && !s->before)
		e->claim[0] = '\0';
	if (s->what != TAKE_FREE && s->created != 0 && e->held.created == s->created)
		e->held = (struct etcd2_holding){ 0 };
	end(e, s, DCS_REPLY_COMPARE, 0, r);
}

/* ---- changing and looking ---- */

static void change(struct etcd2 *e, struct step *s);

static void on_looked(struct etcd2 *e, const struct etcd2_reply *r, void *arg)
{
	struct step *s = arg;
	struct etcd2_node n;
	if (r->verdict == ETCD2_ABSENT) {
		lost(e, s, r);
		return;
	}
	if (r->verdict != ETCD2_OK || !etcd2_read_node(json_object_get(r->body, "node"), &n)) {
		end(e, s, etcd2_reply_of(r->verdict != ETCD2_OK ? r->verdict : ETCD2_ELSEWHERE), 0,
			r);
		return;
	}
	struct dcs_kv kv = { .version = 0 };
	etcd2_leader_whose(e, &n, &kv);
	bool meant = s->what != TAKE_OVER ? n.created == s->created
		     : s->version != 0	  ? kv.version == s->version
					  : may_be_claimed(e, &n);
	if (!is_mine(e, &n) || !meant) {
		lost(e, s, r);
		return;
	}
	s->created = n.created;
	s->upon = n.modified;
	note_index(&e->held, &n);
	change(e, s);
}

static void look(struct etcd2 *e, struct step *s)
{
	etcd2_call(e, &(struct etcd2_request){ .method = "GET",
			      .key = "leader",
			      .query = "quorum=true",
			      .deadline_ms = s->way.deadline_ms,
			      .endpoint = s->way.endpoint,
			      .fn = on_looked,
			      .arg = s });
}

/* It was changed since, upon the index that we named. */
static void on_changed_since(struct etcd2 *e, struct step *s, const struct etcd2_reply *r)
{
	const struct etcd2_holding *h = &e->held;
	bool known = h->created == s->created;
	if (s->what == TAKE_FREE || r->verdict == ETCD2_ABSENT) {
		lost(e, s, r);
	} else if (++s->rounds == ROUNDS_MAX) {
		end(e, s, DCS_REPLY_UNKNOWN, 0, r); /* no proof: it was ours each time */
	} else if (s->what != TAKE_OVER && known && h->index > s->upon) {
		s->upon = h->index; /* by a renewal beside this one */
		change(e, s);
	} else if (s->what == TAKE_OVER || s->before || (known && h->open > 0)) {
		look(e, s);
	} else {
		lost(e, s, r);
	}
}

static void on_changed(struct etcd2 *e, const struct etcd2_reply *r, void *arg)
{
	struct step *s = arg;
	struct etcd2_holding *h = &e->held;
	bool unknown = r->verdict == ETCD2_ELSEWHERE;
	s->before |= r->before || unknown;
	if (!unknown && !r->before && h->open > 0 && h->created == s->created &&
		h->index == s->upon)
		h->open--;
	if (r->verdict == ETCD2_OK)
		done(e, s, r);
	else if (r->verdict == ETCD2_COMPARE || r->verdict == ETCD2_ABSENT)
		on_changed_since(e, s, r);
	else
		end(e, s, etcd2_reply_of(r->verdict), 0, r);
}

static void change(struct etcd2 *e, struct step *s)
{
	AUTO(buf) body = BUF_INIT(4096);
	char query[48] = "";
	long long upon = (long long)s->upon, ttl = (long long)(e->l.ttl_ms / 1000);
	bool unseen = s->what == RENEW && e->refreshes;
	if (s->what != GIVE_BACK && !unseen) {
		buf_adds(&body, "value=");
		buf_add_percent_encoded(&body, e->l.name, "");
		buf_adds(&body, "&");
	}
	switch (s->what) {
	case TAKE_FREE: buf_addf(&body, "ttl=%lld&prevExist=false", ttl); break;
	case TAKE_OVER: buf_addf(&body, "ttl=%lld&prevIndex=%lld", ttl, upon); break;
	/* Nobody who watches hears of a refresh: it is no news. An etcd that does not know it would
	 * empty the key. */
	case RENEW:
		buf_addf(&body, "ttl=%lld&%sprevIndex=%lld", ttl, unseen ? "refresh=true&" : "",
			upon);
		break;
	case GIVE_BACK: (void)snprintf(query, sizeof(query), "prevIndex=%lld", upon); break;
	}
	INVARIANT(!body.failed);
	if (e->held.created == s->created && e->held.index == s->upon)
		e->held.open++;
	etcd2_call(e, &(struct etcd2_request){ .method = s->what == GIVE_BACK ? "DELETE" : "PUT",
			      .key = "leader",
			      .query = query[0] != '\0' ? query : NULL,
			      .body = s->what == GIVE_BACK ? NULL : buf_str(&body),
			      .deadline_ms = s->way.deadline_ms,
			      .endpoint = s->way.endpoint,
			      .fn = on_changed,
			      .arg = s });
}

/* ---- what the layer asks for ---- */

static struct step *step_new(enum what what, const char *lease, const struct dcs_way *way)
{
	struct step *s = calloc(1, sizeof(*s));
	INVARIANT(s != NULL);
	s->what = what;
	s->way = *way;
	bool fits = str_copy(s->lease, sizeof(s->lease), lease);
	INVARIANT(fits);
	return s;
}

/* A change of what this process holds under the lease `guard`. */
static void change_held(struct etcd2 *e, enum what what, const char *guard, const char *lease,
	const struct dcs_way *way)
{
	if (e->held.lease[0] != '\0' && strcmp(e->held.lease, guard) == 0) {
		struct step *s = step_new(what, lease, way);
		s->created = e->held.created;
		s->upon = e->held.index;
		if (s->upon != 0)
			change(e, s);
		else
			look(e, s);
	} else if (e->claim[0] != '\0' && strcmp(e->claim, guard) == 0 && what == RENEW) {
		/* Created by a request without an answer, perhaps. */
		look(e, step_new(TAKE_OVER, lease, way));
	} else {
		etcd2_answer_soon(e, DCS_REPLY_COMPARE, "", "not held by this process", way);
	}
}

void etcd2_prove(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	change_held((struct etcd2 *)l, RENEW, lease, lease, way);
}

void etcd2_leader_write(struct etcd2 *e, const struct dcs_call *c, const char *guard,
	const char *lease, const struct dcs_way *way)
{
	if (c->act == DCS_ACT_DELETE) {
		/* Of another holding: that is over. */
		bool other = c->when.is == DCS_WHEN_AT && c->when.version != e->held.taken;
		change_held(e, GIVE_BACK, guard != NULL && !other ? guard : "", "", way);
	} else if (guard != NULL) {
		change_held(e, RENEW, guard, lease, way);
	} else if (c->when.is == DCS_WHEN_AT) {
		struct step *s = step_new(TAKE_OVER, lease, way);
		s->version = c->when.version;
		look(e, s);
	} else {
		bool fits = str_copy(e->claim, sizeof(e->claim), lease);
		INVARIANT(fits);
		e->claim_after = e->history.revision;
		/* What is seen later may be that of another node with my name. */
		e->claim_until_ms = way->deadline_ms + CLAIM_SEEN_MS;
		change(e, step_new(TAKE_FREE, lease, way));
	}
}

/* Sessions of Consul, and the proof whether the servers still are those of before: each write gets
 * a higher index, so a new session with a lower one than we have seen is of another history.
 * Worker. */
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/consul/consul.h"
#include "common/ext/json.h"

struct making {
	struct consul_session s;
	int64_t deadline_ms, newest;
	consul_session_fn fn;
	void *arg;
};

static void ask_create(struct consul *c, struct making *m);

void consul_begin_anew(struct consul *c, const char *why)
{
	log_warning("Consul was restored from a snapshot or wiped: %s", why);
	c->newest = c->seen_index = 0;
	c->spare.id[0] = '\0';
	memset(&c->former, 0, sizeof(c->former));
	/* Nothing of the old view may be compared with the new one, or be shown as a part of it. */
	view_lost(&c->l.view);
	view_replace(&c->l.view, NULL, 0, 0);
	c->l.view.current = false;
	layer_store_anew(&c->l, clock_boot_ms() + c->l.ttl_ms);
	consul_watch_restart(c, "Consul was restored or wiped");
}

static int64_t session_ms(const struct consul *c)
{
	int64_t half_ms = c->l.ttl_ms / 2;
	return half_ms > c->ttl_min_ms ? half_ms : c->ttl_min_ms;
}

static void end(struct consul *c, struct making *m, const struct consul_answer *a)
{
	bool ok = a->said->verdict == CONSUL_SAYS_OK && m->s.id[0] != '\0';
	m->fn(c, ok ? &m->s : NULL, a, m->arg);
	free(m);
}

static void on_renewed(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct making *m = arg;
	if (a->said->verdict == CONSUL_SAYS_NONE) {
		ask_create(c, m);
		return;
	}
	if (a->said->verdict == CONSUL_SAYS_OK) {
		int64_t index = json_path_int(json_array_get(a->body, 0), "CreateIndex");
		m->s.sent_at_ms = a->sent_at_ms;
		if (index > 0 && index < m->newest && !c->l.closing) {
			char why[100];
			bool fits = str_format(why, sizeof(why), "index %lld before, now %lld",
				(long long)m->newest, (long long)index);
			consul_begin_anew(c, fits ? why : "");
		}
		if (index > c->newest)
			c->newest = index;
	}
	end(c, m, a);
}

void consul_renew(struct consul *c, const char *id, bool fresh, int64_t deadline_ms,
	consul_done_fn fn, void *arg)
{
	char path[LIMIT_URL];
	bool fits = consul_path("/v1/session/renew/", id, "", path, sizeof(path));
	INVARIANT(fits); /* three times the length of an id at most */
	struct consul_ask ask = { .method = "PUT",
		.path = path,
		.what = "session in Consul",
		.deadline_ms = deadline_ms,
		.fresh = fresh,
		.fn = fn,
		.arg = arg };
	consul_call(c, &ask);
}

static void on_created(struct consul *c, const struct consul_answer *a, void *arg)
{
	struct making *m = arg;
	const char *id = json_path_str(a->body, "ID");
	if (a->said->verdict == CONSUL_SAYS_SHORT && a->said->min_ttl_ms > m->s.ttl_ms) {
		log_warning(
			"Consul's minimum session TTL is %lld s: a failed member is detected after twice that time",
			(long long)(a->said->min_ttl_ms / 1000));
		c->ttl_min_ms = a->said->min_ttl_ms;
		ask_create(c, m);
		return;
	}
	if (a->said->verdict == CONSUL_SAYS_OK && id != NULL &&
		str_copy(m->s.id, sizeof(m->s.id), id))
		consul_renew(c, m->s.id, false, m->deadline_ms, on_renewed, m);
	else
		end(c, m, a);
}

static void ask_create(struct consul *c, struct making *m)
{
	char name[3 * LIMIT_NAME], ttl[32], delay[32];
	const struct dcs_layer *l = &c->l;
	m->s.ttl_ms = session_ms(c);
	m->newest = c->newest;
	/* A health check may end the session at any moment, while its holder counts on it: then the
	 * key has to stay free for as long as he may. */
	bool checked = json_array_size(c->checks) > 0;
	bool fits = str_format(name, sizeof(name), "%s-%s", c->scope, l->name) &&
		    str_format(ttl, sizeof(ttl), "%lldms", (long long)m->s.ttl_ms) &&
		    str_format(delay, sizeof(delay), "%lldms", (long long)m->s.ttl_ms);
	INVARIANT(fits);
	struct consul_ask ask = { .method = "PUT",
		.path = "/v1/session/create",
		.take_body = json_pack("{s:s,s:O,s:s,s:s,s:s}", "name", name, "checks", c->checks,
			"lockdelay", checked ? delay : CONSUL_NO_DELAY, "behavior", "delete", "ttl",
			ttl),
		.what = "session in Consul",
		.deadline_ms = m->deadline_ms,
		.fn = on_created,
		.arg = m };
	consul_call(c, &ask);
}

static struct making *making_new(int64_t deadline_ms, consul_session_fn fn, void *arg)
{
	struct making *m = calloc(1, sizeof(*m));
	INVARIANT(m != NULL);
	*m = (struct making){ .deadline_ms = deadline_ms, .fn = fn, .arg = arg };
	return m;
}

void consul_session_make(struct consul *c, int64_t deadline_ms, consul_session_fn fn, void *arg)
{
	ask_create(c, making_new(deadline_ms, fn, arg));
}

void consul_session_take(struct consul *c, int64_t deadline_ms, consul_session_fn fn, void *arg)
{
	struct making *m = making_new(deadline_ms, fn, arg);
	if (c->spare.id[0] == '\0' || c->spare.ttl_ms != session_ms(c)) {
		ask_create(c, m);
		return;
	}
	m->s = c->spare; /* newest stays 0: it has proven what it can */
	c->spare.id[0] = '\0';
	consul_renew(c, m->s.id, false, deadline_ms, on_renewed, m);
}

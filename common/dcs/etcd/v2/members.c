/* Where else etcd answers, by API v2: it names the client URLs of its members, which are what its
 * administrator wrote, for other networks perhaps. So each is tried before it is used, and a
 * configured endpoint is never given up.
 *
 * The same answers tell what time it is there. API v2 keeps the end of a key as a time of day: the
 * member that takes a write counts the ttl from its clock, and the leader of etcd ends the key by
 * its own. By what the clocks differ, the leader key may end too early. Worker and ctl.
 *
 * They also tell etcd's version, which decides how the leader key is renewed. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/dcs/etcd/v2/etcd2.h"
#include "common/ext/json.h"

#define TRY_MS	   2000
#define EVERY_TTLS 10	/* the members are asked for once in so many ttl */
#define NOISE_MS   1500 /* a header tells whole seconds, and travels for a while */

struct candidate {
	struct etcd2_look *look;
	struct http_call *http;
	char url[LIMIT_URL];
	bool known, named, answers, has_time;
	int64_t ahead_ms; /* of our own clock */
};

struct etcd2_look {
	struct etcd2 *e;
	struct http_call *http;
	unsigned count, open;
	struct candidate list[ETCD_ENDPOINTS_MAX];
};

static void end(struct etcd2_look *k);

static void send(
	struct etcd2_look *k, const char *url, http_done_fn fn, void *arg, struct http_call **out)
{
	struct http_request req = { .method = "GET",
		.url = url,
		.deadline_ms = clock_boot_ms() + TRY_MS,
		.connect_ms = TRY_MS };
	etcd2_http_request(k->e, &req);
	*out = http_send(k->e->http, &req, fn, NULL, arg);
}

static void add(struct etcd2_look *k, const char *url, bool known)
{
	char clean[1][LIMIT_URL];
	unsigned n = 0;
	etcd_hosts_add(clean, &n, url);
	for (unsigned i = 0; i < k->count && n > 0; i++) {
		if (strcmp(k->list[i].url, clean[0]) == 0) {
			k->list[i].named |= !known;
			return;
		}
	}
	if (n == 0 || k->count == ETCD_ENDPOINTS_MAX)
		return;
	struct candidate *d = &k->list[k->count++];
	d->look = k;
	d->known = known;
	d->named = !known;
	memcpy(d->url, clean[0], sizeof(d->url));
}

/* ---- clocks ---- */

static void compare_clocks(const struct etcd2_look *k)
{
	struct etcd2 *e = k->e;
	int64_t least = INT64_MAX, most = INT64_MIN;
	for (unsigned i = 0; i < k->count; i++) {
		const struct candidate *d = &k->list[i];
		if (!d->has_time)
			continue;
		least = d->ahead_ms < least ? d->ahead_ms : least;
		most = d->ahead_ms > most ? d->ahead_ms : most;
	}
	int64_t apart_ms = most > least ? most - least : 0;
	char words[80];
	static const char what[] = "clocks of etcd's servers";
	(void)snprintf(words, sizeof(words), "they differ by %lld s",
		(long long)((apart_ms + 500) / 1000));
	if (apart_ms <= NOISE_MS) {
		apart_ms = 0;
		trouble_ends(&e->troubles, what, clock_boot_ms());
	} else {
		trouble_begins(&e->troubles, what, words,
			"a key may expire that much too early, so the leader shortens its lease by as much",
			clock_boot_ms());
	}
	e->apart_ms = apart_ms;
}

static void take_time(struct candidate *d, const struct http_reply *r)
{
	char text[64];
	struct tm tm = { 0 };
	if (!http_header(r, "Date", text, sizeof(text)) ||
		strptime(text, "%a, %d %b %Y %H:%M:%S GMT", &tm) == NULL)
		return;
	d->has_time = true;
	d->ahead_ms = (int64_t)timegm(&tm) * 1000 - clock_wall_us() / 1000;
}

/* ---- version ---- */

/* Of the cluster, which is that of its oldest server. */
static void take_version(struct etcd2 *e, const char *version)
{
	static const char what[] = "version of etcd";
	char *end;
	if (version == NULL || version[0] < '0' || version[0] > '9')
		return; /* not decided yet */
	long major = strtol(version, &end, 10), minor = *end == '.' ? strtol(end + 1, NULL, 10) : 0;
	e->refreshes = major > 2 || (major == 2 && minor >= 3);
	if (e->refreshes)
		trouble_ends(&e->troubles, what, clock_boot_ms());
	else
		trouble_begins(&e->troubles, what, version,
			"versions before 2.3 are untested: upgrade etcd", clock_boot_ms());
}

/* ---- endpoints ---- */

static void on_try(const struct http_reply *r, void *arg)
{
	struct candidate *d = arg;
	struct etcd2_look *k = d->look;
	d->http = NULL;
	json_auto_t *body = r->status == 200 ? json_read(r->body, r->len, NULL) : NULL;
	d->answers = json_path_str(body, "etcdserver") != NULL;
	if (d->answers) {
		take_time(d, r);
		take_version(k->e, json_path_str(body, "etcdcluster"));
	}
	if (--k->open == 0)
		end(k);
}

/* The configured ones, those in use that etcd still names, and new ones that answer. */
static void end(struct etcd2_look *k)
{
	struct etcd2 *e = k->e;
	static char list[ETCD_ENDPOINTS_MAX][LIMIT_URL];
	unsigned count = 0;
	compare_clocks(k);
	for (unsigned i = 0; i < e->hosts.seed_count; i++)
		etcd_hosts_add(list, &count, e->hosts.seeds[i]);
	for (unsigned i = 0; i < k->count && !e->hosts.fixed; i++) {
		const struct candidate *d = &k->list[i];
		if (d->named && (d->known || d->answers))
			etcd_hosts_add(list, &count, d->url);
	}
	e->look = NULL;
	free(k);
	if (count > 0)
		etcd_client_renumber(&e->client, list, count);
}

static void on_machines(const struct http_reply *r, void *arg)
{
	struct etcd2_look *k = arg;
	struct etcd2 *e = k->e;
	k->http = NULL;
	if (r->status != 200) {
		etcd_hosts_reseed(&e->hosts);
		e->look = NULL;
		free(k);
		return;
	}
	for (const char *p = r->body; *p != '\0';) {
		char url[LIMIT_URL];
		p += strspn(p, ", \r\n");
		size_t n = strcspn(p, ", \r\n");
		if (n > 0 && str_copy_n(url, sizeof(url), p, n))
			add(k, url, false);
		p += n;
	}
	k->open = 1;
	for (unsigned i = 0; i < k->count; i++) {
		char url[LIMIT_URL + 16];
		if (!str_format(url, sizeof(url), "%s/version", k->list[i].url))
			continue;
		k->open++;
		send(k, url, on_try, &k->list[i], &k->list[i].http);
	}
	if (--k->open == 0)
		end(k);
}

void etcd2_machines_ask(struct dcs_layer *l)
{
	struct etcd2 *e = (struct etcd2 *)l;
	char url[LIMIT_URL + 16];
	if (e->look != NULL || e->l.closing || e->l.short_lived || e->hosts.count == 0 ||
		!str_format(url, sizeof(url), "%s/v2/machines", etcd_hosts_current(&e->hosts)))
		return;
	struct etcd2_look *k = calloc(1, sizeof(*k));
	if (k == NULL)
		return; /* the next time tries again */
	k->e = e;
	for (unsigned i = 0; i < e->hosts.count; i++)
		add(k, e->hosts.list[i], true);
	e->look = k;
	send(k, url, on_machines, k, &k->http);
}

void etcd2_machines_drop(struct etcd2 *e)
{
	struct etcd2_look *k = e->look;
	e->look = NULL;
	if (k == NULL)
		return;
	http_cancel(k->http);
	for (unsigned i = 0; i < k->count; i++)
		http_cancel(k->list[i].http);
	free(k);
}

static void on_timer(struct loop *l, void *arg)
{
	struct etcd2 *e = arg;
	etcd2_machines_ask(&e->l);
	loop_timer_set(
		l, &e->machines_timer, clock_boot_ms() + e->l.ttl_ms * EVERY_TTLS, on_timer, e);
}

void etcd2_machines_start(struct etcd2 *e)
{
	if (!e->l.short_lived)
		loop_timer_set(e->l.loop, &e->machines_timer, clock_boot_ms() + ETCD_FIRST_LIST_MS,
			on_timer, e);
}

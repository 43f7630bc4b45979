/* Exhibitor: it knows the servers of an ensemble of ZooKeeper, and tells them over HTTP. Whatever
 * comes after that is ZooKeeper's backend. Asked beside the work, never in its way; while nobody
 * answers, the last list counts. Worker and ctl. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/zookeeper/exhibitor.h"
#include "common/dcs/zookeeper/zookeeper.h"
#include "common/ext/json.h"
#include "common/model/defaults.h"

#define ANSWER_MS      3100
#define AGAIN_FIRST_MS 5000
#define AGAIN_MS       30000
#define LIST_MAX       (64 * 1024)

static void ask_next(struct exhibitor *x);

static void on_time(struct loop *loop, void *arg)
{
	struct exhibitor *x = arg;
	(void)loop;
	x->asked = 0;
	x->first = (unsigned)rng_below(&x->z->rng, ZK_SERVERS_MAX);
	ask_next(x);
}

static void later(struct exhibitor *x, int64_t ms)
{
	loop_timer_set(x->z->l.loop, &x->timer, clock_boot_ms() + ms, on_time, x);
}

/* {"servers":["a","b"],"port":2181} */
static bool take(struct exhibitor *x, const struct http_reply *r)
{
	struct err err = ERR_INIT;
	json_auto_t *doc = r->status == 200 ? json_read(r->body, r->len, &err) : NULL;
	const json_t *servers = json_object_get(doc, "servers");
	char port[16];
	AUTO(buf) hosts = BUF_INIT(LIST_MAX);
	if (json_array_size(servers) == 0 ||
		!json_text(json_object_get(doc, "port"), port, sizeof(port)))
		return false;
	for (size_t i = 0; i < json_array_size(servers); i++) {
		const char *name = json_string_value(json_array_get(servers, i));
		if (name != NULL)
			buf_addf(&hosts, "%s%s:%s", hosts.len > 0 ? "," : "", name, port);
	}
	if (hosts.failed || !zk_hosts_replace(x->z, buf_str(&hosts), &err)) {
		if (err.code != ERR_OK)
			log_warning("exhibitor: %s", err.text);
		return err.code == ERR_OK && !hosts.failed;
	}
	log_info("exhibitor: the ZooKeeper servers are %s", buf_str(&hosts));
	return true;
}

static void on_answer(const struct http_reply *r, void *arg)
{
	struct exhibitor *x = arg;
	x->call = NULL;
	if (take(x, r)) {
		trouble_ends(&x->z->troubles, "exhibitor", clock_boot_ms());
		later(x, x->poll_ms);
		return;
	}
	(void)snprintf(x->said, sizeof(x->said), "%s",
		r->status == 0 ? r->text : "its response has no list of servers");
	ask_next(x);
}

/* The host to ask: those of the last list, which may have an exhibitor too, then the configured. */
static const char *host_at(const struct exhibitor *x, unsigned n)
{
	const struct zookeeper *z = x->z;
	if (n < z->server_count)
		return z->servers[(x->first + n) % z->server_count].host;
	n -= z->server_count;
	return n < x->count ? x->hosts[(x->first + n) % x->count] : NULL;
}

static void ask_next(struct exhibitor *x)
{
	char url[LIMIT_URL];
	struct zookeeper *z = x->z;
	const char *host = host_at(x, x->asked++);
	if (host == NULL) {
		trouble_begins(&z->troubles, "exhibitor", x->said, NULL, clock_boot_ms());
		later(x, z->server_count == 0	 ? AGAIN_FIRST_MS
			 : x->poll_ms < AGAIN_MS ? x->poll_ms
						 : AGAIN_MS);
		return;
	}
	bool v6 = strchr(host, ':') != NULL;
	if (!str_format(url, sizeof(url), "http://%s%s%s:%d/exhibitor/v1/cluster/list",
		    v6 ? "[" : "", host, v6 ? "]" : "", x->port)) {
		ask_next(x);
		return;
	}
	struct http_request req = { .method = "GET",
		.url = url,
		.deadline_ms = clock_boot_ms() + ANSWER_MS,
		.reply_max = LIST_MAX };
	x->call = http_send(z->http, &req, on_answer, NULL, x);
}

enum err_code exhibitor_set(
	struct exhibitor *x, struct zookeeper *z, const json_t *section, struct err *err)
{
	const json_t *hosts = json_object_get(section, "hosts");
	int64_t port = 0, seconds = DEFAULT_EXHIBITOR_POLL_INTERVAL_S;
	char text[24];
	x->z = z;
	x->count = 0;
	for (size_t i = 0; i < json_array_size(hosts); i++) {
		const char *host = json_string_value(json_array_get(hosts, i));
		if (host == NULL || x->count == EXHIBITORS_MAX ||
			!str_copy(x->hosts[x->count++], sizeof(x->hosts[0]), host))
			return err_set(err, ERR_INVAL, 0,
				"exhibitor.hosts: a list of at most %d names is allowed",
				EXHIBITORS_MAX);
	}
	if (x->count == 0)
		return err_set(err, ERR_INVAL, 0, "exhibitor.hosts: a list of names is needed");
	if (!json_text(json_object_get(section, "port"), text, sizeof(text)) ||
		!str_to_i64(text, &port) || port < 1 || port > 65535)
		return err_set(err, ERR_INVAL, 0, "exhibitor.port: 1 to 65535 is needed");
	const json_t *poll = json_object_get(section, "poll_interval");
	if (poll != NULL && !json_is_null(poll) &&
		(!json_text(poll, text, sizeof(text)) || !str_to_i64(text, &seconds) ||
			seconds < 1 || seconds > 86400))
		return err_set(err, ERR_INVAL, 0,
			"exhibitor.poll_interval: 1 to 86400 seconds are allowed");
	x->port = (int)port;
	x->poll_ms = seconds * 1000;
	later(x, 0);
	return ERR_OK;
}

void exhibitor_done(struct exhibitor *x)
{
	if (x->z == NULL)
		return;
	loop_timer_stop(x->z->l.loop, &x->timer);
	if (x->call != NULL)
		http_cancel(x->call);
	x->call = NULL;
}

/* Tells the clients at once that the virtual IP has moved. The holder lists their connections and
 * sends the list to the other members. The member that gets the address next has pgregent-vip wake
 * them (worker/programs/vip/wake.h). No rule may read any of this: a missing or wrong list only
 * leaves a client to its own timeout. Worker process. */
#include <arpa/inet.h>
#include <errno.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/minmax.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "worker/base/tcp_table.h"
#include "worker/vip/vip.h"

/* A connection is known to the others within a second. The worker wakes up for a scan only if
 * nothing else has woken it between these two times. */
#define SCAN_FROM_MS 500
#define SCAN_BY_MS   750

/* The pauses between the rounds of packets. A packet can be lost, a router may need a moment for
 * the new MAC address, and Linux responds to one such packet in 500 ms for each connection. */
static const int64_t round_pauses_ms[] = { 600, 1400, 4000 };

struct scan {
	const struct vip *v;
	struct client_set set;
	bool incomplete;
};

static struct vip_ip ip_of(const struct vip *v)
{
	struct vip_ip ip = { .family = strchr(v->set.address, ':') != NULL ? AF_INET6 : AF_INET };
	(void)inet_pton(ip.family, v->set.address, ip.bytes);
	return ip;
}

static bool is_served_port(const struct vip *v, int port)
{
	const struct pooler_settings *pooler = &v->pooler->set;
	int64_t postgres_port;
	return port == pooler->listen[POOL_WRITE].port || port == pooler->listen[POOL_READ].port ||
	       (str_to_i64(v->pooler->pg->local_port, &postgres_port) && port == postgres_port);
}

/* ---- this member's own connections ---- */

static void take_socket(const struct inet_diag_msg *sock, const struct tcp_info *info, void *arg)
{
	struct scan *s = arg;
	const struct vip_ip *vip = &s->v->clients.own.vip;
	struct vip_client c = { .port = ntohs(sock->id.idiag_dport),
		.server_port = ntohs(sock->id.idiag_sport) };
	(void)info;
	memcpy(c.ip, sock->id.idiag_dst, vip->family == AF_INET ? 4 : 16);
	if (is_served_port(s->v, c.server_port) && vip_client_is_valid(&c, vip->family, vip->bytes))
		s->incomplete |= !client_set_add(&s->set, &c);
}

/* In FIN_WAIT1 the server has closed the connection, but the client has not heard of it. */
static void scan_connections(struct vip *v)
{
	struct vip_clients *cl = &v->clients;
	struct scan s = { .v = v };
	struct tcp_query query = { .family = cl->own.vip.family,
		.states = 1 << TCP_ESTABLISHED | 1 << TCP_FIN_WAIT1,
		.local_ip = cl->own.vip.bytes,
		.take = take_socket,
		.arg = &s };
	uint64_t stamp = tcp_table_stamp();
	if (stamp != 0 && stamp == cl->stamp)
		return;
	bool listed = tcp_table_visit(&query);
	if (!cl->warned && (!listed || s.incomplete)) {
		log_warning(
			"could not list all connections of the virtual IP, so some clients will notice a move late: %s listed=%u",
			listed ? "there are too many" : strerror(errno), s.set.count);
		cl->warned = true;
	}
	client_set_sort(&s.set);
	if (listed && !client_set_equals(&cl->own.set, &s.set)) {
		client_set_take(&cl->own.set, &s.set);
		cl->own.changes++;
	}
	cl->stamp = listed ? stamp : 0;
	client_set_done(&s.set);
}

/* ---- the clients of earlier holders ---- */

/* A connection that exists here is alive: the address has come back, or the client has used its
 * port again. The other ports of the address are not this agent's. */
static void collect_dead(struct vip *v, struct client_set *out)
{
	unsigned kept = 0;
	scan_connections(v);
	client_lists_collect(&v->clients.earlier, &v->clients.own.set, out);
	for (unsigned i = 0; i < out->count; i++) {
		if (is_served_port(v, out->rows[i].server_port))
			out->rows[kept++] = out->rows[i];
	}
	out->count = kept;
}

static void wake_round(struct vip *v, int64_t now_ms)
{
	struct vip_clients *cl = &v->clients;
	AUTO(client_set) dead = { 0 };
	struct err err = ERR_INIT;
	if (!client_lists_are_empty(&cl->earlier))
		collect_dead(v, &dead);
	if (dead.count > 0 && vip_link_wake(v, &dead, &err) != ERR_OK)
		log_warning("could not wake the clients of the virtual IP: %s", err.text);
	else if (dead.count > 0 && cl->rounds == 0)
		log_info("waking the clients of the virtual IP's previous holder connections=%u",
			dead.count);
	if (cl->rounds < ARRAY_LEN(round_pauses_ms)) {
		cl->round_ms = now_ms + round_pauses_ms[cl->rounds++];
	} else {
		cl->round_ms = INT64_MAX;
		client_lists_done(&cl->earlier);
	}
}

/* ---- each turn ---- */

static void stop_sending(struct vip_clients *cl)
{
	client_sender_stop(&cl->own);
	client_set_done(&cl->own.set);
}

static void begin_holding(struct vip *v, int64_t now_ms)
{
	struct vip_clients *cl = &v->clients;
	cl->holds = true;
	stop_sending(cl);
	cl->own = (struct client_sender){ .g = v->g, .vip = ip_of(v) };
	cl->stamp = 0;
	cl->warned = false;
	cl->scanned_ms = cl->round_ms = now_ms;
	cl->rounds = 0;
}

/* A last list has the clients that were just logging in. The server may close connections while the
 * address is away, and their clients do not hear that. So this member keeps a copy of its list, in
 * case the address comes back. */
static void end_holding(struct vip *v)
{
	static const struct client_set none;
	struct vip_clients *cl = &v->clients;
	AUTO(client_set) copy = { 0 };
	cl->holds = false;
	scan_connections(v);
	client_sender_follow(&cl->own, v->store->c);
	(void)client_set_add_all(&copy, &cl->own.set, &none, LIMIT_VIP_CLIENTS);
	client_lists_take(&cl->earlier, cl->own.holder_id, &copy);
}

int64_t vip_clients_follow(struct vip *v, int64_t now_ms)
{
	struct vip_clients *cl = &v->clients;
	bool holds = vip_has_address(&v->lease, now_ms);
	if (holds && !cl->holds)
		begin_holding(v, now_ms);
	else if (!holds && cl->holds)
		end_holding(v);
	client_lists_expire(&cl->earlier, &v->store->c->vip, now_ms);
	if (!holds)
		return INT64_MAX;
	cl->own.holder_id = v->lease.holder_id;
	if (now_ms >= cl->round_ms)
		wake_round(v, now_ms);
	if (now_ms >= cl->scanned_ms + SCAN_FROM_MS) {
		cl->scanned_ms = now_ms;
		scan_connections(v);
		client_sender_follow(&cl->own, v->store->c);
	}
	return min64(cl->round_ms, cl->scanned_ms + SCAN_BY_MS);
}

void vip_clients_forget(struct vip *v)
{
	v->clients.holds = false;
	stop_sending(&v->clients);
	client_lists_done(&v->clients.earlier);
}

unsigned vip_clients_count(const struct vip *v)
{
	const struct vip_clients *cl = &v->clients;
	return cl->holds ? cl->own.set.count
			 : client_lists_count(&cl->earlier, v->store->c->vip.holder_id);
}

/* ---- the holder's requests ---- */

static enum err_code take_update(struct vip *v, const json_t *body, struct err *err)
{
	const struct vip_key *key = &v->store->c->vip;
	AUTO(client_update) update = { 0 };
	if (v->set.address[0] == '\0' || !str_eq(key->address, v->set.address))
		return err_set(err, ERR_DENIED, 0,
			"the DCS key vip does not name a virtual IP of this member");
	struct vip_ip vip = ip_of(v);
	enum err_code rc = client_update_decode(body, &vip, &update, err);
	return rc != ERR_OK ? rc : client_lists_update(&v->clients.earlier, &update, key, err);
}

unsigned vip_clients_request(struct vip *v, const char *body, size_t len, struct err *err)
{
	json_auto_t *doc = len > 0 ? json_read(body, len, NULL) : NULL;
	switch (take_update(v, doc, err)) {
	case ERR_OK: return 200;
	case ERR_CONFLICT: return 409;
	case ERR_DENIED: return 412;
	case ERR_NOMEM: return 503;
	default: return 400;
	}
}

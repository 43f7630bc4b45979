/* Tells pgregent-heartbeat where to listen, and the keys and addresses of the other members. Each
 * member uses the UDP port with the number of its REST API's port. Worker process. */
#include <arpa/inet.h>
#include <string.h>

#include "common/config/load/local.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/dns.h"
#include "common/ext/json.h"
#include "worker/fast_failover/fast_failover.h"

#define REST_PORT	 8008
#define REFRESH_MS	 10000 /* of an address, and of the roster */
#define LOOK_UP_AGAIN_MS 1000

static bool parse_ip(const char *text, uint8_t out[static 16])
{
	static const uint8_t mapped[12] = { [10] = 0xff, 0xff };
	memcpy(out, mapped, sizeof(mapped));
	return inet_pton(AF_INET, text, out + sizeof(mapped)) == 1 ||
	       inet_pton(AF_INET6, text, out) == 1;
}

static void on_addresses(const struct dns_answer *a, void *arg)
{
	struct heartbeat_host *h = arg;
	unsigned best = 0;
	while (best < a->count && (strchr(a->addrs[best], ':') != NULL) != h->prefers_ipv6)
		best++;
	if (a->count > 0 && parse_ip(a->addrs[best < a->count ? best : 0], h->ip))
		h->state = HOST_KNOWN;
	else if (h->state == HOST_ASKED)
		h->state = HOST_UNKNOWN;
	h->ask_at_ms = clock_boot_ms() + (h->state == HOST_KNOWN ? REFRESH_MS : LOOK_UP_AGAIN_MS);
	h->owner->roster_serial = 0;
}

/* False: the first look-up of this name has not ended. An unknown host gets port 0. */
static bool resolve(struct fast_failover *ff, struct heartbeat_host *h, const char *address,
	int default_port, bool prefers_ipv6, struct heartbeat_address *out)
{
	struct dns *dns = http_dns(ff->g->http);
	char name[sizeof(h->name)];
	int port;
	if (address == NULL ||
		!local_split_address(address, default_port, name, sizeof(name), &port))
		return true;
	if (name[0] == '\0' || str_eq(name, "*") || parse_ip(name, out->ip)) {
		if (!dns_is_address(name))
			memset(out->ip, 0, sizeof(out->ip));
		out->port = (uint32_t)port;
		return true;
	}
	if (!str_eq(h->name, name) || h->prefers_ipv6 != prefers_ipv6) {
		dns_cancel(dns, h);
		*h = (struct heartbeat_host){ .owner = ff, .prefers_ipv6 = prefers_ipv6 };
		memcpy(h->name, name, sizeof(h->name));
	}
	if (clock_boot_ms() >= h->ask_at_ms) {
		h->ask_at_ms = INT64_MAX;
		dns_lookup(dns, h->name, on_addresses, h);
	}
	ff->roster_at_ms = h->ask_at_ms < ff->roster_at_ms ? h->ask_at_ms : ff->roster_at_ms;
	memcpy(out->ip, h->ip, sizeof(out->ip));
	out->port = h->state == HOST_KNOWN ? (uint32_t)port : 0;
	return h->state != HOST_ASKED;
}

static bool add_member(struct fast_failover *ff, const struct member *m, bool prefers_ipv6,
	struct heartbeat_roster *r)
{
	const char *scheme_end = strstr(m->api_url, "://");
	char address[LIMIT_URL];
	if (!m->has_heartbeat || str_eq(m->name, ff->g->welcome.name) ||
		r->count == HEARTBEAT_PEERS || scheme_end == NULL ||
		!str_copy_n(address, sizeof(address), scheme_end + 3, strcspn(scheme_end + 3, "/")))
		return true;
	struct heartbeat_member *row = &r->members[r->count++];
	memcpy(row->key, m->heartbeat_key, sizeof(row->key));
	return resolve(ff, &ff->hosts[r->count], address,
		str_starts(m->api_url, "https") ? 443 : 80, prefers_ipv6, &row->address);
}

static bool make_roster(struct fast_failover *ff, struct heartbeat_roster *r)
{
	const struct cluster *c = ff->store->c;
	struct in6_addr own;
	if (!resolve(ff, &ff->hosts[0], json_path_text(ff->g->tree, "restapi.listen"), REST_PORT,
		    false, &r->listen))
		return false;
	memcpy(&own, r->listen.ip, sizeof(own));
	bool only_ipv6 = !IN6_IS_ADDR_V4MAPPED(&own) && !IN6_IS_ADDR_UNSPECIFIED(&own);
	bool complete = true;
	for (unsigned i = 0; i < c->member_count; i++)
		complete &= add_member(ff, &c->members[i], only_ipv6, r);
	return complete;
}

int64_t heartbeat_roster_follow(struct fast_failover *ff, int64_t pace_ms, int64_t now_ms)
{
	struct heartbeat_roster r = { .lease_ms = pace_ms };
	if (!ff->link.connected || !ff->store->fresh)
		return INT64_MAX;
	if (ff->roster_serial == ff->store->serial && pace_ms == ff->link.sent.lease_ms &&
		now_ms < ff->roster_at_ms)
		return ff->roster_at_ms;
	ff->roster_serial = ff->store->serial;
	ff->roster_at_ms = now_ms + REFRESH_MS;
	if (make_roster(ff, &r) && memcmp(&r, &ff->link.sent, sizeof(r)) != 0) {
		ff->link.sent = r;
		heartbeat_link_send(ff, MSG_HEARTBEAT_ROSTER, &r, sizeof(r));
	}
	return ff->roster_at_ms;
}

/* Names to addresses in the loop, by c-ares: a silent name server costs nothing but the answer. The
 * last good addresses of a name are cached and serve while no name server answers. Literal
 * addresses and the hosts file need no server. Worker, api and pgregentctl use it. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/buf.h"
#include "common/core/err.h"
#include "common/core/loop.h"

#define DNS_ADDRS_MAX 8
#define DNS_WAIT_MS   500 /* for a name server, before the cached addresses serve */
struct dns;
struct dns_answer {
	unsigned count;		       /* 0 = none */
	char addrs[DNS_ADDRS_MAX][64]; /* numeric, IPv6 without brackets */
	bool stale;		       /* from an earlier look-up */
};
#define DNS_LIST_LEN (DNS_ADDRS_MAX * 64)
/* All of them, "a,b,c", as libpq's hostaddr wants them: it tries each in turn. */
void dns_list(const struct dns_answer *a, char out[static DNS_LIST_LEN]);
bool dns_has(const struct dns_answer *a, const char *address);
bool dns_same(const struct dns_answer *a, const struct dns_answer *b); /* in any order */
typedef void (*dns_fn)(const struct dns_answer *a, void *arg);
struct dns_srv {
	unsigned count;
	struct {
		char host[256];
		uint16_t port;
	} rows[32];
};
typedef void (*dns_srv_fn)(const struct dns_srv *a, void *arg);

MUST_USE enum err_code dns_new(struct dns **out, struct loop *loop, struct err *err);
/* Other servers than the system's: "address[:port],...". For tests. */
MUST_USE enum err_code dns_set_servers(struct dns *d, const char *list, struct err *err);
void dns_free(struct dns *d); /* callbacks under way get an empty answer */
bool dns_is_address(const char *name);
/* Asks the name server, whatever is cached. The cached addresses serve when no server has answered
 * within DNS_WAIT_MS; a name without any waits for the end of the look-up. fn is called once, from
 * the loop. */
void dns_lookup(struct dns *d, const char *name, dns_fn fn, void *arg);
void dns_lookup_within(struct dns *d, const char *name, int64_t wait_ms, dns_fn fn, void *arg);
/* The same, but the cached addresses serve only when the look-up has ended without an answer. */
void dns_lookup_anew(struct dns *d, const char *name, dns_fn fn, void *arg);
/* For DCS servers, because a lease renewal must not wait: the cached addresses serve at once, also
 * those of a name that no longer exists. Each call refreshes, in the background, all names that
 * were asked for in this way and whose TTL has expired. */
void dns_lookup_cached(struct dns *d, const char *name, dns_fn fn, void *arg);
/* The name has no cached addresses, or their TTL has expired. */
bool dns_is_expired(struct dns *d, const char *name);
/* No callback with this argument is called any more. */
void dns_cancel(struct dns *d, const void *arg);
/* The addresses of this name do not answer: look it up again for the next caller. */
void dns_doubt(struct dns *d, const char *name);
/* What is known, for a successor: a line for each name, "name address ...". The generation changes
 * with it; 0 = nothing known yet. */
uint64_t dns_known_generation(const struct dns *d);
void dns_known_write(const struct dns *d, struct buf *out);
/* What a predecessor knew: serves until a look-up says better, look-ups under way included. Bad
 * lines are skipped. */
void dns_known_read(struct dns *d, const char *text);
void dns_lookup_srv(struct dns *d, const char *name, dns_srv_fn fn, void *arg);

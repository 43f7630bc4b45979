/* Lists of numeric addresses: read, compared, written. No I/O. See dns.h. */
#include "common/ext/dns_addresses.h"

#include <arpa/inet.h>
#include <netdb.h>
#include <string.h>

#define TTL_MAX_S 600

int dns_read_addresses(const struct ares_addrinfo *res, struct dns_answer *out)
{
	int ttl_s = TTL_MAX_S;
	for (const struct ares_addrinfo_cname *c = res->cnames; c != NULL; c = c->next)
		ttl_s = c->ttl < ttl_s ? c->ttl : ttl_s;
	for (const struct ares_addrinfo_node *n = res->nodes;
		n != NULL && out->count < DNS_ADDRS_MAX; n = n->ai_next) {
		ttl_s = n->ai_ttl < ttl_s ? n->ai_ttl : ttl_s;
		if (getnameinfo(n->ai_addr, n->ai_addrlen, out->addrs[out->count],
			    sizeof(out->addrs[0]), NULL, 0, NI_NUMERICHOST) == 0)
			out->count++;
	}
	return ttl_s > 0 ? ttl_s : 0;
}

bool dns_is_address(const char *name)
{
	unsigned char b[16];
	return inet_pton(AF_INET, name, b) == 1 || inet_pton(AF_INET6, name, b) == 1;
}

bool dns_has(const struct dns_answer *a, const char *address)
{
	for (unsigned i = 0; i < a->count; i++) {
		if (strcmp(a->addrs[i], address) == 0)
			return true;
	}
	return false;
}

bool dns_same(const struct dns_answer *a, const struct dns_answer *b)
{
	bool same = a->count == b->count;
	for (unsigned i = 0; same && i < a->count; i++)
		same = dns_has(b, a->addrs[i]) && dns_has(a, b->addrs[i]);
	return same;
}

void dns_list(const struct dns_answer *a, char out[static DNS_LIST_LEN])
{
	size_t at = 0;
	out[0] = '\0';
	for (unsigned i = 0; i < a->count; i++) {
		size_t n = strnlen(a->addrs[i], sizeof(a->addrs[i]) - 1);
		if (i > 0)
			out[at++] = ',';
		memcpy(out + at, a->addrs[i], n);
		out[at += n] = '\0';
	}
}

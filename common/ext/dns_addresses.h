/* The addresses in a result of c-ares. For dns.c alone. */
#pragma once
#include <ares.h>

#include "common/ext/dns.h"

/* Returns the shortest TTL of the records, in seconds. The hosts file has 0. */
int dns_read_addresses(const struct ares_addrinfo *res, struct dns_answer *out);

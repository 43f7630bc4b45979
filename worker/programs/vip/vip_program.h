/* Between the files of pgregent-vip. */
#pragma once
#include <net/if.h>
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"

struct address {
	int family;
	unsigned bytes; /* 4 or 16 */
	unsigned char ip[16];
	const char *text; /* borrowed */
	unsigned link;	  /* the interface's index */
	char link_name[IF_NAMESIZE];
	bool present; /* on that interface, with a limited lifetime */
};

/* address.c: the kernel's addresses, through netlink. */
/* Sets link and present. interface "": the one whose subnet contains the address. ERR_CONFLICT:
 * this machine has the address, and not from pgregent-vip. */
MUST_USE enum err_code address_find(
	struct address *a, const char *text, const char *interface, struct err *err);
MUST_USE enum err_code address_set(struct address *a, unsigned lifetime_s, struct err *err);
MUST_USE enum err_code address_remove(struct address *a, struct err *err);

/* neighbours.c: ARP and IPv6 neighbour discovery. A link without Ethernet addresses needs none. */
/* Fails if the interface is down, or has no carrier. */
MUST_USE enum err_code neighbours_check_link(const struct address *a, struct err *err);
/* ERR_CONFLICT: another machine answers for the address. */
MUST_USE enum err_code neighbours_probe(const struct address *a, struct err *err);
/* The same without a wait, for an address that this machine has. It returns a descriptor for the
 * responses, or -1. neighbours_take_rival() reads one, and returns true if it is another machine's.
 */
int neighbours_ask(const struct address *a);
bool neighbours_take_rival(int fd, const struct address *a, struct err *out_who);
MUST_USE enum err_code neighbours_announce(const struct address *a, struct err *err);

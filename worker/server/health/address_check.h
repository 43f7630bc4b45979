/* Whether a TCP address takes a new connection. Nothing is sent, so PostgreSQL 12 and later log
 * nothing. Worker process. */
#pragma once
#include "common/ext/dns.h"
#include "worker/base/coroutine.h"

/* This coroutine succeeds if any IP address of `host` accepts a connection. Otherwise it fails with
 * the last error. */
struct address_check {
	struct co co;
	struct dns *names;
	char host[LIMIT_URL], port[16];
	/* private */
	struct dns_answer addresses;
	unsigned at;
	int fd, error;
	uint32_t ticket;
	struct loop_timer timer;
};
void address_check_step(struct co *co);

/* Lists this machine's TCP connections through the kernel's sock_diag, which filters them and needs
 * no privilege. Worker process. */
#pragma once
#include <linux/inet_diag.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdint.h>

struct tcp_query {
	int family;
	uint32_t states;	   /* bits such as 1 << TCP_ESTABLISHED */
	int local_port, peer_port; /* 0 = any */
	const uint8_t *local_ip;   /* NULL = any */
	bool wants_info;
	/* info is NULL unless it was wanted. */
	void (*take)(const struct inet_diag_msg *sock, const struct tcp_info *info, void *arg);
	void *arg;
};

/* False: errno says why. Each call walks the kernel's whole hash table, even if that is empty. */
bool tcp_table_visit(const struct tcp_query *q);
/* A number that changes when this machine accepts or closes a connection; 0 = unknown. It costs far
 * less than a visit. */
uint64_t tcp_table_stamp(void);

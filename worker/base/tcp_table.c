/* See tcp_table.h. Worker process. */
#include "worker/base/tcp_table.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/core/fd.h"

#define REPLY_BYTES    32768
#define REPLIES_MAX    4096 /* for about 250,000 connections */
#define COUNTERS_BYTES 16384

/* The filter is a program of one instruction, which compares the local address. */
struct request {
	struct nlmsghdr head;
	struct inet_diag_req_v2 body;
	struct rtattr filter;
	struct inet_diag_bc_op compare;
	unsigned char condition[sizeof(struct inet_diag_hostcond) + 16];
};

static void add_filter(struct request *r, const struct tcp_query *q)
{
	size_t bytes = q->family == AF_INET ? 4 : 16;
	struct inet_diag_hostcond host = {
		.family = (uint8_t)q->family, .prefix_len = (uint8_t)(8 * bytes), .port = -1
	};
	size_t len = sizeof(r->compare) + sizeof(host) + bytes;
	r->filter = (struct rtattr){ (unsigned short)RTA_LENGTH(len), INET_DIAG_REQ_BYTECODE };
	/* A jump to the end of the program accepts a socket, and one beyond the end rejects it. */
	r->compare = (struct inet_diag_bc_op){
		.code = INET_DIAG_BC_S_COND, .yes = (uint8_t)len, .no = (uint16_t)(len + 4)
	};
	memcpy(r->condition, &host, sizeof(host));
	memcpy(r->condition + sizeof(host), q->local_ip, bytes);
	r->head.nlmsg_len += r->filter.rta_len;
}

static bool send_request(int fd, const struct tcp_query *q)
{
	struct request r = { .head = { .nlmsg_len = offsetof(struct request, filter),
				     .nlmsg_type = SOCK_DIAG_BY_FAMILY,
				     .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP },
		.body = { .sdiag_family = (uint8_t)q->family,
			.sdiag_protocol = IPPROTO_TCP,
			.idiag_ext = q->wants_info ? 1 << (INET_DIAG_INFO - 1) : 0,
			.idiag_states = q->states,
			.id = { .idiag_sport = htons((uint16_t)q->local_port),
				.idiag_dport = htons((uint16_t)q->peer_port) } } };
	if (q->local_ip != NULL)
		add_filter(&r, q);
	return send(fd, &r, r.head.nlmsg_len, 0) >= 0;
}

static void take_socket(const struct tcp_query *q, struct nlmsghdr *head)
{
	struct inet_diag_msg *sock = NLMSG_DATA(head);
	struct tcp_info info = { 0 };
	bool has_info = false;
	if (head->nlmsg_len < NLMSG_LENGTH(sizeof(*sock)))
		return;
	int left = (int)(head->nlmsg_len - NLMSG_LENGTH(sizeof(*sock)));
	for (struct rtattr *a = (struct rtattr *)(sock + 1); RTA_OK(a, left);
		a = RTA_NEXT(a, left)) {
		if (a->rta_type != INET_DIAG_INFO)
			continue;
		memcpy(&info, RTA_DATA(a),
			RTA_PAYLOAD(a) < sizeof(info) ? RTA_PAYLOAD(a) : sizeof(info));
		has_info = true;
	}
	if (has_info == q->wants_info)
		q->take(sock, has_info ? &info : NULL, q->arg);
}

/* The kernel makes each reply within the call that reads it, so nothing here waits. */
bool tcp_table_visit(const struct tcp_query *q)
{
	_Alignas(struct nlmsghdr) char reply[REPLY_BYTES];
	AUTO_FD fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
	if (fd < 0 || !send_request(fd, q))
		return false;
	for (unsigned i = 0; i < REPLIES_MAX; i++) {
		ssize_t left = recv(fd, reply, sizeof(reply), 0);
		if (left <= 0)
			return false;
		for (struct nlmsghdr *head = (struct nlmsghdr *)reply; NLMSG_OK(head, left);
			head = NLMSG_NEXT(head, left)) {
			if (head->nlmsg_type != NLMSG_DONE && head->nlmsg_type != NLMSG_ERROR) {
				take_socket(q, head);
				continue;
			}
			/* Both begin with an error number. */
			errno = -*(const int *)NLMSG_DATA(head);
			return errno == 0;
		}
	}
	errno = EMSGSIZE;
	return false;
}

/* The second line for TCP has the values. PassiveOpens is the sixth, and CurrEstab the ninth. A
 * sandbox may print zeros instead of counting. */
uint64_t tcp_table_stamp(void)
{
	char text[COUNTERS_BYTES];
	unsigned long long accepted, established;
	AUTO_FD fd = open("/proc/self/net/snmp", O_RDONLY | O_CLOEXEC);
	ssize_t len = fd >= 0 ? read(fd, text, sizeof(text) - 1) : -1;
	text[len > 0 ? len : 0] = '\0';
	const char *names = strstr(text, "\nTcp: ");
	const char *values = names != NULL ? strstr(names + 1, "\nTcp: ") : NULL;
	if (values == NULL || sscanf(values, " Tcp: %*s %*s %*s %*s %*s %20llu %*s %*s %20llu",
				      &accepted, &established) != 2)
		return 0;
	return accepted << 32 | (uint32_t)established;
}

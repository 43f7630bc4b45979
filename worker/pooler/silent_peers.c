/* Asks the kernel which machines have stopped responding. A busy or stopped program still has its
 * packets acknowledged, so this tells a lost machine from a slow one, which no timeout on a socket
 * can do. It needs no privilege. Worker process. */
#include <arpa/inet.h>
#include <errno.h>
#include <linux/inet_diag.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>

#include "common/core/fd.h"
#include "common/core/log.h"
#include "worker/pooler/parts.h"

#define REPLY_BYTES    32768
#define REPLIES_MAX    4096 /* for about 250,000 connections */
#define UNANSWERED_MIN 2    /* one packet may still be on its way */
#define SILENCE_MAX_MS 30000

struct survey {
	int local_port, peer_port;
	int64_t silence_ms;
	json_t *heard, *asked; /* objects with addresses as keys */
};

/* It is over before the next leader is promoted, and before any keepalive gives up. */
int64_t silent_peers_limit_ms(const struct settings *set)
{
	int64_t limit_ms = settings_dcs_lease_ms(set) * 2 / 3;
	if (settings_silence_ms(set) != 0 && settings_silence_ms(set) < limit_ms)
		limit_ms = settings_silence_ms(set);
	return limit_ms < SILENCE_MAX_MS ? limit_ms : SILENCE_MAX_MS;
}

static void take_socket(struct survey *s, struct nlmsghdr *head)
{
	struct inet_diag_msg *sock = NLMSG_DATA(head);
	char address[INET6_ADDRSTRLEN];
	if (head->nlmsg_len < NLMSG_LENGTH(sizeof(*sock)) ||
		inet_ntop(sock->idiag_family, sock->id.idiag_dst, address, sizeof(address)) == NULL)
		return;
	int left = (int)(head->nlmsg_len - NLMSG_LENGTH(sizeof(*sock)));
	for (struct rtattr *a = (struct rtattr *)(sock + 1); RTA_OK(a, left);
		a = RTA_NEXT(a, left)) {
		struct tcp_info info = { 0 };
		if (a->rta_type != INET_DIAG_INFO)
			continue;
		memcpy(&info, RTA_DATA(a),
			RTA_PAYLOAD(a) < sizeof(info) ? RTA_PAYLOAD(a) : sizeof(info));
		if (info.tcpi_last_ack_recv < s->silence_ms ||
			info.tcpi_last_data_recv < s->silence_ms)
			json_object_set_new(s->heard, address, json_true());
		else if (info.tcpi_retransmits + info.tcpi_probes >= UNANSWERED_MIN)
			json_object_set_new(s->asked, address, json_true());
	}
}

/* The kernel makes each reply within the call that reads it, so nothing here waits. */
static bool survey_family(struct survey *s, uint8_t family)
{
	_Alignas(struct nlmsghdr) char reply[REPLY_BYTES];
	AUTO_FD fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
	const struct {
		struct nlmsghdr head;
		struct inet_diag_req_v2 body;
	} request = { { .nlmsg_len = sizeof(request),
			      .nlmsg_type = SOCK_DIAG_BY_FAMILY,
			      .nlmsg_flags = NLM_F_REQUEST | NLM_F_DUMP },
		{ .sdiag_family = family,
			.sdiag_protocol = IPPROTO_TCP,
			.idiag_ext = 1 << (INET_DIAG_INFO - 1),
			.idiag_states = 1 << TCP_ESTABLISHED,
			.id = { .idiag_sport = htons((uint16_t)s->local_port),
				.idiag_dport = htons((uint16_t)s->peer_port) } } };
	if (fd < 0 || send(fd, &request, sizeof(request), 0) < 0)
		return false;
	for (unsigned i = 0; i < REPLIES_MAX; i++) {
		ssize_t left = recv(fd, reply, sizeof(reply), 0);
		if (left <= 0)
			return false;
		for (struct nlmsghdr *head = (struct nlmsghdr *)reply; NLMSG_OK(head, left);
			head = NLMSG_NEXT(head, left)) {
			if (head->nlmsg_type != NLMSG_DONE && head->nlmsg_type != NLMSG_ERROR) {
				take_socket(s, head);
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

json_t *silent_peers(struct pooler *pl, int local_port, int peer_port)
{
	json_auto_t *heard = json_object(), *asked = json_object();
	struct survey s = { local_port, peer_port, silent_peers_limit_ms(&pl->g->set), heard,
		asked };
	const char *address;
	json_t *value;
	if (!survey_family(&s, AF_INET) || !survey_family(&s, AF_INET6)) {
		if (!pl->cannot_see_sockets)
			log_warning(
				"could not read the state of TCP connections, so those of a lost "
				"machine end only at their timeout: %s",
				strerror(errno));
		pl->cannot_see_sockets = true;
		return NULL;
	}
	json_object_foreach(heard, address, value)
	{
		json_object_del(asked, address);
	}
	return json_incref(asked);
}

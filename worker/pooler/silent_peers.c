/* Asks the kernel which machines have stopped responding. A busy or stopped program still has its
 * packets acknowledged, so this tells a lost machine from a slow one, which no timeout on a socket
 * can do. It needs no privilege. Worker process. */
#include <arpa/inet.h>
#include <errno.h>
#include <string.h>

#include "common/core/log.h"
#include "worker/base/tcp_table.h"
#include "worker/pooler/parts.h"

#define UNANSWERED_MIN 2 /* one packet may still be on its way */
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

static void take_socket(const struct inet_diag_msg *sock, const struct tcp_info *info, void *arg)
{
	struct survey *s = arg;
	char address[INET6_ADDRSTRLEN];
	if (inet_ntop(sock->idiag_family, sock->id.idiag_dst, address, sizeof(address)) == NULL)
		return;
	if (info->tcpi_last_ack_recv < s->silence_ms || info->tcpi_last_data_recv < s->silence_ms)
		json_object_set_new(s->heard, address, json_true());
	else if (info->tcpi_retransmits + info->tcpi_probes >= UNANSWERED_MIN)
		json_object_set_new(s->asked, address, json_true());
}

static bool survey_family(struct survey *s, int family)
{
	return tcp_table_visit(&(struct tcp_query){ .family = family,
		.states = 1 << TCP_ESTABLISHED,
		.local_port = s->local_port,
		.peer_port = s->peer_port,
		.wants_info = true,
		.take = take_socket,
		.arg = s });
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
				"could not read the state of TCP connections, so those of a lost machine end only at their timeout: %s",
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

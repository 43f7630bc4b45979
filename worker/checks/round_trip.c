/* The round trip to another member. See checks.h. Worker process. */
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "worker/checks/checks.h"

/* The kernel's minimum for a connection includes neither the work of the two programs nor the
 * retransmission of a lost packet. */
void checks_note_round_trip(const struct check_probe *probe)
{
	json_t *doc = probe->checks->doc;
	struct tcp_info info = { .tcpi_min_rtt = UINT32_MAX };
	socklen_t len = sizeof(info);
	if (getsockopt(PQsocket(probe->conn.conn), IPPROTO_TCP, TCP_INFO, &info, &len) < 0 ||
		info.tcpi_min_rtt == UINT32_MAX)
		return;
	if (json_object_get(doc, "round_trips_us") == NULL)
		json_object_set_new(doc, "round_trips_us", json_object());
	json_object_set_new(json_object_get(doc, "round_trips_us"), probe->member,
		json_integer(info.tcpi_min_rtt));
}

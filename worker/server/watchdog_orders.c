/* See watchdog_orders.h. Worker process. */
#include "worker/server/watchdog_orders.h"

#include <string.h>

#include "common/config/load/setting.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/ext/json.h"

#define MARGIN_MIN_MS 1000 /* the supervisor refuses a watchdog with a smaller safety margin */

/* Returns the watchdog timeout: the lease minus the safety margin. The supervisor refuses a
 * watchdog that would fire after the lease expires. If the lease is shorter than ttl, as with
 * Consul, the margin is limited to half the lease. Otherwise the watchdog could fire between two
 * renewals. */
static int64_t timeout_ms(const struct server *srv)
{
	int64_t lease_ms = srv->store->keeper.lease_ttl_ms,
		margin_ms = srv->g->set.watchdog_margin_ms;
	if (margin_ms < 0 || (lease_ms < srv->g->set.ttl_ms && margin_ms > lease_ms / 2))
		return lease_ms / 2;
	return lease_ms - (margin_ms > MARGIN_MIN_MS ? margin_ms : MARGIN_MIN_MS);
}

static void order(const struct server *srv, struct msg_watchdog_config *out)
{
	const json_t *wd = json_object_get(srv->g->tree, "watchdog");
	const char *device = json_path_str(wd, "device"), *driver = json_path_str(wd, "driver");
	memset(out, 0, sizeof(*out));
	out->mode = srv->g->set.watchdog_mode;
	out->driver = driver == NULL || strcmp(driver, "default") == 0 ? 1
		      : strcmp(driver, "testing") == 0		       ? 2
								       : 0;
	out->timeout_ms = timeout_ms(srv);
	if (!str_copy(out->device, sizeof(out->device),
		    device != NULL ? device : setting_row("watchdog.device")->default_value))
		log_error("watchdog.device is too long: %s", device);
}

/* Returns false until the supervisor has responded to a request to arm the watchdog, because
 * `usable` is false even for a working device before the first request. If that counted as a
 * failure, a newly started member with a required watchdog could never enter the leader race. */
bool watchdog_failed(const struct server *srv)
{
	return srv->g->set.watchdog_mode == WATCHDOG_REQUIRED && srv->watchdog_wanted &&
	       srv->watchdog_known && !srv->host.watchdog.usable;
}

void watchdog_on_state(struct server *srv)
{
	srv->watchdog_known = true;
	if (!srv->watchdog_awaited)
		return;
	srv->watchdog_awaited = false;
	bool good = srv->host.watchdog.usable || srv->g->set.watchdog_mode != WATCHDOG_REQUIRED;
	/* An empty text means that the supervisor has not tried to open the device. */
	if (!srv->host.watchdog.usable && (!good || srv->host.watchdog.text[0] != '\0'))
		log_line(good ? LOG_INFO : LOG_ERROR, "watchdog: %s",
			srv->host.watchdog.text[0] != '\0' ? srv->host.watchdog.text
							   : "the device is not open");
	turn_result(srv->g, (struct ha_result){ .outcome = good ? HA_OUT_OK : HA_OUT_DENIED });
}

void watchdog_order_arm(struct server *srv, bool awaited)
{
	struct msg_watchdog_config m;
	order(srv, &m);
	srv->watchdog_awaited |= awaited;
	/* If the supervisor has already responded to an identical request, reuse that response. */
	bool same = srv->watchdog_wanted && memcmp(&m, &srv->watchdog_sent, sizeof(m)) == 0 &&
		    srv->watchdog_known;
	srv->watchdog_wanted = true;
	srv->watchdog_sent = m;
	if (same)
		watchdog_on_state(srv);
	else
		link_send(srv->g, MSG_WATCHDOG_CONFIG, 0, &m, NULL, 0, NULL, 0);
}

void watchdog_off(struct server *srv)
{
	struct msg_watchdog_config m;
	order(srv, &m);
	m.mode = WATCHDOG_OFF;
	srv->watchdog_wanted = srv->watchdog_known = false;
	srv->watchdog_sent = m;
	link_send(srv->g, MSG_WATCHDOG_CONFIG, 0, &m, NULL, 0, NULL, 0);
}

void watchdog_settings(struct server *srv)
{
	if (!srv->watchdog_wanted)
		return;
	order(srv, &srv->watchdog_sent);
	link_send(srv->g, MSG_WATCHDOG_CONFIG, 0, &srv->watchdog_sent, NULL, 0, NULL, 0);
}

void watchdog_follow_lease(struct server *srv)
{
	/* Take over a watchdog that the previous worker armed, once this worker knows its lease.
	 * driver is 0 until this worker has sent a watchdog request. */
	bool inherited = srv->host.watchdog.armed && srv->watchdog_sent.driver == 0;
	if (inherited && srv->store->keeper.lease_sent_ms != 0)
		srv->watchdog_wanted = true;
	if (srv->watchdog_sent.timeout_ms != timeout_ms(srv))
		watchdog_settings(srv);
}

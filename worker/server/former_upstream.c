/* See former_upstream.h. Worker process. */
#include "worker/server/former_upstream.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/utf8.h"

static void on_asked(struct co *co, void *arg)
{
	struct server *srv = arg;
	struct ha_former_upstream *result = &srv->former_upstream.result;
	const struct seq_upstream_identity *ask = &srv->former_upstream.ask;
	if (co->result_ok && ask->system_id == 0)
		log_info("no former upstream of this standby responds: %s", co->result_text);
	srv->former_upstream.runs = false;
	result->ended_ms = clock_boot_ms();
	result->system_id = ask->system_id;
	memcpy(result->host, ask->upstream.host, sizeof(result->host));
	utf8_copy(result->doubt, sizeof(result->doubt), co->result_ok ? "" : co->result_text);
	turn_want(srv->g, "former upstream");
}

void former_upstream_ask(struct server *srv)
{
	if (srv->former_upstream.runs)
		return;
	srv->former_upstream.runs = true;
	srv->former_upstream.ask = (struct seq_upstream_identity){ .p = &srv->pg };
	co_start(&srv->former_upstream.ask.co, &srv->host, seq_upstream_identity_step, on_asked,
		srv);
}

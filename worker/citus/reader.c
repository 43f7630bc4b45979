/* Reads the other groups from the DCS every loop_wait, and on demand. It uses a client without a
 * lease, so that nothing of it can touch this member's leader key. Worker process. */
#include <stdio.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "worker/citus/parts.h"

#define HOLDING_MS 500 /* while queries are held, in case that after_promote is lost */

static void on_timer(struct loop *l, void *arg);

static void config_of(struct citus *ct, struct dcs_config *out)
{
	store_reader_config(
		ct->in.store, ct->coordinator != NULL ? DCS_ALL_GROUPS : CITUS_COORDINATOR, out);
}

static void on_read(const struct dcs_event *e, void *arg)
{
	struct citus *ct = arg;
	struct citus_reader *r = &ct->reader;
	int64_t now_ms = clock_boot_ms();
	r->ended = r->begun;
	r->last_ms = r->begun_ms;
	r->ended_ms = now_ms;
	r->failure[0] = '\0';
	if (e->outcome == DCS_OK && e->cluster != NULL) {
		cluster_free(r->last);
		r->last = e->cluster;
	} else {
		snprintf(r->failure, sizeof(r->failure), "%s",
			e->text[0] != '\0' ? e->text : "no response");
	}
	int64_t pause_ms = r->wanted		   ? 0
			   : coordinator_holds(ct) ? HOLDING_MS
						   : ct->in.g->set.loop_wait_ms;
	loop_timer_set(&ct->in.g->loop, &r->timer, now_ms + pause_ms, on_timer, ct);
	reader_ended(ct);
}

static void on_timer(struct loop *l, void *arg)
{
	struct citus *ct = arg;
	struct citus_reader *r = &ct->reader;
	(void)l;
	r->wanted = false;
	r->begun++;
	r->begun_ms = clock_boot_ms();
	dcs_submit(r->dcs, &(struct dcs_op){ .kind = DCS_READ }, on_read, ct);
}

void reader_ask(struct citus *ct)
{
	struct citus_reader *r = &ct->reader;
	r->wanted = true;
	if (r->begun == r->ended)
		loop_timer_set(&ct->in.g->loop, &r->timer, clock_boot_ms(), on_timer, ct);
}

bool reader_is_fresh(const struct citus *ct)
{
	const struct citus_reader *r = &ct->reader;
	return r->ended != 0 && r->failure[0] == '\0' &&
	       clock_boot_ms() - r->last_ms < CITUS_FRESH_MS;
}

enum err_code reader_start(struct citus *ct, struct err *err)
{
	struct dcs_config cfg;
	config_of(ct, &cfg);
	enum err_code rc = dcs_open(&ct->reader.dcs, &cfg, &ct->in.g->loop, ct->in.g->http, err);
	if (rc == ERR_OK)
		reader_ask(ct);
	return rc;
}

void citus_reconfigure(struct citus *ct)
{
	struct dcs_config cfg;
	struct err err = ERR_INIT;
	if (ct == NULL)
		return;
	config_of(ct, &cfg);
	/* The member's own client has the same settings, and reports what is wrong with them. */
	if (dcs_reconfigure(ct->reader.dcs, &cfg, &err) != ERR_OK)
		log_debug(
			"could not reconfigure the DCS client for the Citus groups: %s", err.text);
}

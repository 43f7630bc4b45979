/* The backend for etcd's API v2: open, settings, close. Worker and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/dcs/etcd/v2/etcd2.h"

enum err_code etcd2_reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err)
{
	struct etcd2 *e = (struct etcd2 *)d;
	layer_timings(&e->l, cfg);
	enum err_code rc =
		etcd_text(e->username, sizeof(e->username), cfg->section, "etcd", "username", err);
	if (rc == ERR_OK)
		rc = etcd_text(
			e->password, sizeof(e->password), cfg->section, "etcd", "password", err);
	if (rc == ERR_OK && e->hosts.user[0] != '\0') {
		memcpy(e->username, e->hosts.user, sizeof(e->username));
		memcpy(e->password, e->hosts.password, sizeof(e->password));
	}
	return rc;
}

void etcd2_close(struct dcs *d)
{
	struct etcd2 *e = (struct etcd2 *)d;
	e->l.closing = e->hosts.closing = true;
	etcd_stream_watch(&e->client, NULL, NULL);
	loop_timer_stop(e->l.loop, &e->owed_timer);
	loop_timer_stop(e->l.loop, &e->machines_timer);
	layer_done(&e->l);
	e->l.transport->drop(&e->l);
	etcd_search_drop(&e->hosts);
	etcd2_machines_drop(e);
	etcd_client_close(&e->client);
	free(e->member);
	free(e);
}

static const struct etcd_interface speaks = {
	.attempt = etcd2_call_attempt,
	.give_up = etcd2_call_give_up,
	.ask_members = etcd2_machines_ask,
	.read_all = etcd2_watch_read,
	.open_stream = etcd2_watch_open,
	.take_line = etcd2_watch_take,
};

enum err_code etcd2_open(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err)
{
	struct etcd2 *e = calloc(1, sizeof(*e));
	if (e == NULL)
		return err_set(err, ERR_NOMEM, 0, "etcd");
	e->l.base.ops = &dcs_etcd;
	e->http = e->hosts.http = http;
	e->hosts.rng = &e->rng;
	etcd_client_init(&e->client, &e->l, &e->hosts, &e->history, &speaks);
	e->troubles.quiet = cfg->is_ctl;
	rng_seed_random(&e->rng);
	enum err_code rc = layer_init(&e->l, &etcd2_transport, cfg, loop, err);
	if (rc == ERR_OK)
		rc = etcd_hosts_set(&e->hosts, cfg->section, "etcd", err);
	if (rc == ERR_OK)
		rc = etcd2_reconfigure((struct dcs *)e, cfg, err);
	if (rc != ERR_OK) {
		etcd_search_drop(&e->hosts);
		free(e);
		return rc;
	}
	layer_start(&e->l);
	etcd2_machines_start(e);
	*out = (struct dcs *)e;
	return ERR_OK;
}

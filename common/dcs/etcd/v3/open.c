/* The etcd v3 backend: open, settings, close. Worker and ctl. */
#include <stdlib.h>
#include <string.h>

#include "common/dcs/etcd/v3/etcd3.h"

enum err_code etcd_reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err)
{
	struct etcd3 *e = (struct etcd3 *)d;
	enum err_code rc;
	char user[sizeof(e->username)], password[sizeof(e->password)];
	memcpy(user, e->username, sizeof(user));
	memcpy(password, e->password, sizeof(password));
	layer_timings(&e->l, cfg);
	if ((rc = etcd_text(e->username, sizeof(e->username), cfg->section, "etcd3", "username",
		     err)) != ERR_OK ||
		(rc = etcd_text(e->password, sizeof(e->password), cfg->section, "etcd3", "password",
			 err)) != ERR_OK)
		return rc;
	if (e->hosts.user[0] != '\0') {
		memcpy(e->username, e->hosts.user, sizeof(e->username));
		memcpy(e->password, e->hosts.password, sizeof(e->password));
	}
	if (strcmp(user, e->username) != 0 || strcmp(password, e->password) != 0)
		e->token[0] = e->token_before[0] = e->login_refused[0] = '\0';
	return ERR_OK;
}

void etcd_close(struct dcs *d)
{
	struct etcd3 *e = (struct etcd3 *)d;
	e->l.closing = e->hosts.closing = true;
	etcd_stream_watch(&e->client, NULL, NULL);
	loop_timer_stop(e->l.loop, &e->topology_timer);
	layer_done(&e->l);
	etcd_tries_drop(&e->client);
	etcd_search_drop(&e->hosts);
	etcd_look_drop(e);
	etcd_pages_drop(e);
	etcd_client_close(&e->client);
	free(e);
}

static const struct etcd_interface speaks = {
	.attempt = etcd_call_attempt,
	.give_up = etcd_call_give_up,
	.ask_members = etcd_refresh_topology,
	.read_all = etcd_watch_read,
	.open_stream = etcd_watch_open,
	.take_line = etcd_watch_take,
};

enum err_code etcd_open(struct dcs **out, const struct dcs_config *cfg, struct loop *loop,
	struct http *http, struct err *err)
{
	struct etcd3 *e = calloc(1, sizeof(*e));
	if (e == NULL)
		return err_set(err, ERR_NOMEM, 0, "etcd3");
	e->l.base.ops = &dcs_etcd3;
	e->http = e->hosts.http = http;
	e->hosts.rng = &e->rng;
	etcd_client_init(&e->client, &e->l, &e->hosts, &e->history, &speaks);
	e->troubles.quiet = cfg->is_ctl;
	rng_seed_random(&e->rng);
	enum err_code rc = layer_init(&e->l, &etcd3_transport, cfg, loop, err);
	if (rc == ERR_OK)
		rc = etcd_hosts_set(&e->hosts, cfg->section, "etcd3", err);
	if (rc == ERR_OK)
		rc = etcd_reconfigure((struct dcs *)e, cfg, err);
	if (rc != ERR_OK) {
		etcd_search_drop(&e->hosts);
		free(e);
		return rc;
	}
	layer_start(&e->l);
	etcd_topology_start(e);
	*out = (struct dcs *)e;
	return ERR_OK;
}

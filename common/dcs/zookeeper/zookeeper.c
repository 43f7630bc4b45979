/* The ZooKeeper backend: sessions as leases, open and close. Worker and ctl. See zookeeper.h. */
#include "common/dcs/zookeeper/zookeeper.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/invariant.h"
#include "common/core/str.h"

#define PING_MIN_MS 1000
#define TIME_MAX_MS 600 /* that a connection has before a repeated renewal ends it ... */
#define REPEATS_MAX 3	/* ... and how many of them double it */

/* ---- leases ---- */

static void grant_run(struct zk_op *op)
{
	op->sent_at_ms = op->place->began_ms;
	zk_op_say(op, &(struct dcs_said){ .reply = DCS_REPLY_OK,
			      .lease = op->place->lease,
			      .ttl_ms = op->place->promised_ms });
}

static void busy_run(struct zk_op *op)
{
	zk_op_answer(op, DCS_REPLY_UNKNOWN, "too many sessions are being opened");
}

static void grant(struct dcs_layer *l, const struct dcs_way *way)
{
	struct zookeeper *z = (struct zookeeper *)l;
	struct zk_place *p = zk_place_free(z);
	zk_op_begin(zk_op_new(z, p != NULL ? p : &z->main, way, p != NULL ? grant_run : busy_run));
}

static void none_run(struct zk_op *op)
{
	zk_op_answer(op, DCS_REPLY_GONE, "there is no such session");
}

/* A renewal without an answer is repeated every few hundred milliseconds. Each new connection of a
 * session ends the one before, with all that is under way there. So a repeat leaves it some time,
 * twice as much after each change: a slow ensemble would never get to answer. */
static bool has_time(const struct zk_place *p)
{
	int64_t ms = p->z->l.ttl_ms / 50 < TIME_MAX_MS ? p->z->l.ttl_ms / 50 : TIME_MAX_MS;
	ms <<= p->repeats < REPEATS_MAX ? p->repeats : REPEATS_MAX;
	return p->line != NULL && clock_boot_ms() - p->began_ms < ms;
}

/* The session lives from when this connection was begun. */
static void keep(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	struct zookeeper *z = (struct zookeeper *)l;
	struct zk_place *p = zk_place_of(z, lease);
	struct zk_op *op =
		zk_op_new(z, p != NULL ? p : &z->main, way, p != NULL ? grant_run : none_run);
	if (p == NULL) {
		zk_op_begin(op);
		return;
	}
	bool other = way->endpoint != DCS_ANYWHERE;
	/* One that is being opened will do: the older one would be cut by it. */
	bool will_do = other ? has_time(p) : p->line != NULL && !p->up;
	zk_op_later(op, 0);
	if (!will_do)
		zk_place_anew(p, other);
}

static void on_barrier(const struct zk_reply *r, void *arg)
{
	(void)zk_op_took(arg, r->rc);
}

static void on_holder(const struct zk_reply *r, void *arg)
{
	struct zk_op *op = arg;
	struct dcs_said said = { .reply = DCS_REPLY_COMPARE };
	if (r->rc == ZOK && r->stat->ephemeralOwner == op->place->id.client_id) {
		said.reply = DCS_REPLY_OK;
		said.version = r->stat->mzxid;
	} else if (r->rc != ZOK && r->rc != ZNONODE) {
		said.reply = DCS_REPLY_UNKNOWN;
		said.text = zk.zerror(r->rc);
	}
	if (zk_op_took(op, r->rc))
		zk_op_say(op, &said);
}

static void prove_run(struct zk_op *op)
{
	char path[ZK_PATH];
	bool fits = str_format(path, sizeof(path), "%s/leader", op->z->scope);
	INVARIANT(fits);
	op->open += 2;
	zk_barrier(op->place, on_barrier, op);
	zk_exists(op->place->line, path, false, on_holder, op);
}

static void not_mine_run(struct zk_op *op)
{
	zk_op_answer(op, DCS_REPLY_COMPARE, "");
}

static void prove(struct dcs_layer *l, const char *lease, const struct dcs_way *way)
{
	struct zookeeper *z = (struct zookeeper *)l;
	struct zk_place *p = zk_place_of(z, lease);
	zk_op_begin(
		zk_op_new(z, p != NULL ? p : &z->main, way, p != NULL ? prove_run : not_mine_run));
}

static int route(struct dcs_layer *l, bool other)
{
	(void)l;
	return other ? 0 : DCS_ANYWHERE; /* the next one */
}

static void drop(struct dcs_layer *l)
{
	zk_ops_drop((struct zookeeper *)l);
}

/* ---- does the lasting connection live? ---- */

static void on_pong(const struct zk_reply *r, void *arg)
{
	(void)r; /* what is unanswered ends the connection */
	(void)arg;
}

static void ask(struct zookeeper *z)
{
	if (z->main.up)
		zk_sync(z->main.line, on_pong, z);
}

static void on_ping(struct loop *loop, void *arg)
{
	struct zookeeper *z = arg;
	int64_t ms = (z->l.loop_wait_ms - 2000) / 2;
	if (z->unread != 0 && z->main.up && z->reading == 0)
		zk_view_begin(z);
	else
		ask(z);
	zk_hosts_search(z);
	if (z->main.up)
		zk_place_scout(z);
	loop_timer_set(loop, &z->ping, clock_boot_ms() + (ms > PING_MIN_MS ? ms : PING_MIN_MS),
		on_ping, z);
}

/* News that are on their way come before the answer. */
static void view_old(struct dcs_layer *l, const char *why)
{
	(void)why;
	ask((struct zookeeper *)l);
}

/* ---- life ---- */

static enum err_code reconfigure(struct dcs *d, const struct dcs_config *cfg, struct err *err)
{
	struct zookeeper *z = (struct zookeeper *)d;
	(void)err;
	if (cfg->ttl_ms != z->l.ttl_ms)
		zk_hosts_ask_anew(z);
	layer_timings(&z->l, cfg);
	return ERR_OK;
}

static void close_store(struct dcs *d)
{
	struct zookeeper *z = (struct zookeeper *)d;
	z->l.closing = true;
	z->l.view.fn = NULL;
	loop_timer_stop(z->l.loop, &z->ping);
	layer_done(&z->l);
	zk_ops_drop(z); /* a session that is kept alive has no task */
	exhibitor_done(&z->exhibitor);
	zk_hosts_drop(z);
	zk_place_close(&z->main);
	zk_place_close(&z->scout);
	for (unsigned i = 0; i < ZK_LEASES_MAX; i++)
		zk_place_close(&z->leases[i]);
	free(z->list);
	free(z);
}

static const struct dcs_transport transport = {
	.word = "ZooKeeper",
	.grant = grant,
	.keep = keep,
	.write = zk_write,
	.prove = prove,
	.read = zk_read,
	.clear = zk_clear,
	.route = route,
	.drop = drop,
	.view_old = view_old,
	.view_doubt = view_old,
};

static enum err_code set_up(
	struct zookeeper *z, const struct dcs_config *cfg, struct loop *loop, struct err *err)
{
	enum err_code rc = zk_library_open(err);
	if (rc == ERR_OK)
		rc = layer_init(&z->l, &transport, cfg, loop, err);
	if (rc == ERR_OK && z->l.base.ops == &dcs_zookeeper)
		rc = zk_hosts_set(z, cfg->section, err);
	if (rc == ERR_OK)
		rc = zk_rights_set(z, cfg->section, err);
	if (rc == ERR_OK && !str_format(z->scope, sizeof(z->scope), "%s%.*s", z->root,
				    (int)strlen(z->l.prefix) - 1, z->l.prefix))
		rc = err_set(err, ERR_LIMIT, 0, "zookeeper: the path of the keys is too long");
	return rc;
}

static enum err_code open_as(const struct dcs_ops *ops, struct dcs **out,
	const struct dcs_config *cfg, struct loop *loop, struct http *http, struct err *err)
{
	struct zookeeper *z = calloc(1, sizeof(*z));
	if (z == NULL)
		return err_set(err, ERR_NOMEM, 0, "%s", ops->name);
	z->l.base.ops = ops;
	z->http = http;
	z->troubles.quiet = cfg->is_ctl;
	rng_seed_random(&z->rng);
	enum err_code rc = set_up(z, cfg, loop, err);
	if (rc == ERR_OK && ops == &dcs_exhibitor)
		rc = exhibitor_set(&z->exhibitor, z, cfg->section, err);
	if (rc != ERR_OK) {
		free(z);
		return rc;
	}
	layer_timings(&z->l, cfg);
	zk_place_init(z, &z->main);
	zk_place_init(z, &z->scout);
	for (unsigned i = 0; i < ZK_LEASES_MAX; i++)
		zk_place_init(z, &z->leases[i]);
	z->main.lasting = true;
	z->main.server = (unsigned)rng_below(&z->rng, ZK_SERVERS_MAX);
	layer_start(&z->l);
	zk_hosts_search(z);
	zk_place_need(&z->main);
	if (!z->l.short_lived)
		on_ping(loop, z);
	*out = (struct dcs *)z;
	return ERR_OK;
}

static enum err_code open_zookeeper(struct dcs **out, const struct dcs_config *cfg,
	struct loop *loop, struct http *http, struct err *err)
{
	return open_as(&dcs_zookeeper, out, cfg, loop, http, err);
}

static enum err_code open_exhibitor(struct dcs **out, const struct dcs_config *cfg,
	struct loop *loop, struct http *http, struct err *err)
{
	return open_as(&dcs_exhibitor, out, cfg, loop, http, err);
}

#define OPS(word, opener)                                                                          \
	{                                                                                          \
		.name = word, .open = opener, .reconfigure = reconfigure, .submit = layer_submit,  \
		.watch = zk_watch, .session = layer_session, .owns = layer_owns,                   \
		.holding = layer_holding, .close = close_store                                     \
	}

const struct dcs_ops dcs_zookeeper = OPS("zookeeper", open_zookeeper);
const struct dcs_ops dcs_exhibitor = OPS("exhibitor", open_exhibitor);

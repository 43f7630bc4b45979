/* Sessions of ZooKeeper and their connections: which server, when the next attempt, what is told in
 * the log. Worker and ctl. */
#include <stdio.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/str.h"
#include "common/dcs/zookeeper/zookeeper.h"

#define PAUSE_MS       100 /* when all servers have been tried in vain; doubles */
#define PAUSE_MAX_MS   500
#define REFUSED_MS     5000
#define SEARCH_MS      1000
#define CTL_SESSION_MS 5000 /* nothing hangs on it; one with TLS is left to run out */
#define SHARE_MIN_MS   1000

void zk_lease_text(int64_t owner, char out[static DCS_LEASE])
{
	snprintf(out, DCS_LEASE, "%llx", (unsigned long long)owner);
}

/* A frozen server must cost no more of a budget than leaves time for two others. */
int64_t zk_share_ms(const struct zookeeper *z)
{
	int64_t share_ms = z->l.retry_timeout_ms / 3;
	return share_ms > SHARE_MIN_MS ? share_ms : SHARE_MIN_MS;
}

static bool wanted(const struct zk_place *p)
{
	return !p->z->l.closing && (p->lasting || zk_ops_any(p));
}

static void name_of(const struct zk_place *p, char out[static 80])
{
	snprintf(out, 80, "%s:%d", p->address, p->port);
}

/* As zk_hosts_gives; NULL when the list has changed since the connection was begun. */
static int64_t *gives_of(struct zk_place *p)
{
	int port = 0;
	const char *address = zk_hosts_at(p->z, p->server, &port);
	return str_eq(address, p->address) && port == p->port ? zk_hosts_gives(p->z, p->server)
							      : NULL;
}

/* A session that ends sooner or later than the configured ttl. */
static void tell_promise(struct zk_place *p)
{
	struct zookeeper *z = p->z;
	if (p == &z->main || z->l.is_ctl || p->promised_ms == z->l.ttl_ms ||
		p->promised_ms == z->told_ms)
		return;
	z->told_ms = p->promised_ms;
	log_warning(
		"ZooKeeper grants a session timeout of %g s instead of ttl %g s: see minSessionTimeout and maxSessionTimeout in its configuration",
		(double)p->promised_ms / 1000, (double)z->l.ttl_ms / 1000);
}

static void open_line(struct zk_place *p);
static void drop_line(struct zk_place *p);

static void on_time(struct loop *loop, void *arg)
{
	struct zk_place *p = arg;
	(void)loop;
	if (wanted(p))
		open_line(p);
}

static void later(struct zk_place *p, int64_t pause_ms)
{
	loop_timer_set(p->z->l.loop, &p->timer, clock_boot_ms() + pause_ms, on_time, p);
}

static void on_up(void *arg)
{
	struct zk_place *p = arg;
	int64_t promised_ms = zk_line_session_ms(p->line);
	int64_t *gives_ms = gives_of(p);
	char where[80];
	name_of(p, where);
	trouble_ends(&p->z->troubles, where, clock_boot_ms());
	if (gives_ms != NULL && (*gives_ms == 0 || promised_ms < *gives_ms))
		*gives_ms = promised_ms;
	if (p->asks) {
		drop_line(p);
		later(p, 0);
		return;
	}
	p->up = true;
	p->failed = 0;
	p->id = *zk_line_session(p->line);
	p->promised_ms = promised_ms;
	p->lives_ms = p->began_ms + p->promised_ms;
	zk_lease_text(p->id.client_id, p->lease);
	tell_promise(p);
	/* The server has closed it by now, if it is the same one. */
	zk_line_close(p->former);
	p->former = NULL;
	zk_ops_resume(p);
	if (p == &p->z->main && p->up)
		zk_view_begin(p->z);
}

static void drop_line(struct zk_place *p)
{
	struct zk_line *line = p->line;
	bool up = p->up;
	p->line = NULL;
	p->up = false;
	loop_timer_stop(p->z->l.loop, &p->timer);
	if (p == &p->z->main && up)
		zk_view_lost(p->z);
	zk_line_close(line);
}

static int64_t pause_ms(const struct zk_place *p)
{
	unsigned round = p->failed / (zk_hosts_count(p->z) + 1);
	int64_t ms = round == 0 ? 0 : (int64_t)PAUSE_MS << (round < 5 ? round - 1 : 4);
	return ms < PAUSE_MAX_MS ? ms : PAUSE_MAX_MS;
}

static void on_ended(enum zk_end why, const char *text, void *arg)
{
	struct zk_place *p = arg;
	struct zookeeper *z = p->z;
	char where[80];
	name_of(p, where);
	bool was_up = p->up;
	drop_line(p);
	if (why == ZK_END_EXPIRED) {
		p->lease[0] = '\0';
		if (p == &z->main) {
			later(p, 0);
			return;
		}
		p->used = false;
		if (clock_boot_ms() < p->lives_ms)
			zk_begun_anew(z, "it has lost a session before its timeout");
		zk_ops_fail(p, DCS_REPLY_GONE, text);
		return;
	}
	if (why == ZK_END_REFUSED) {
		trouble_begins(&z->troubles, where, text, "see auth_data", clock_boot_ms());
		zk_ops_fail(p, DCS_REPLY_DENIED, text);
		later(p, REFUSED_MS);
		return;
	}
	if (!was_up && p != &z->scout)
		trouble_begins(&z->troubles, where, text, NULL, clock_boot_ms());
	int64_t *gives_ms = gives_of(p);
	if (gives_ms != NULL) /* it may come back with another configuration */
		*gives_ms = 0;
	zk_hosts_doubt(z);
	p->server++;
	p->failed++;
	if (wanted(p))
		later(p, pause_ms(p));
}

static void on_changed(int type, const char *path, void *arg)
{
	struct zk_place *p = arg;
	if (p == &p->z->main)
		zk_view_changed(p->z, type, path);
}

/* A server that gives less time than the one before cuts a session that comes to it, also when its
 * answer is lost: then the leader key would end earlier than its holder counts on. So what it gives
 * is asked first, with a session on which nothing hangs, and the keys move to a session that all
 * servers leave as it is. True: p goes past this one. */
static bool goes_past(struct zk_place *p)
{
	struct zookeeper *z = p->z;
	bool holds_keys = p != &z->main && p->lease[0] != '\0';
	int64_t gives_ms = *zk_hosts_gives(z, p->server);
	p->asks = p == &z->scout || (holds_keys && gives_ms == 0);
	if (!holds_keys || gives_ms == 0 || gives_ms >= p->promised_ms)
		return false;
	if (strcmp(p->lease, z->l.lease) == 0) {
		log_warning(
			"the ZooKeeper servers grant different session timeouts, %g s and %g s: the shortest applies. See their maxSessionTimeout",
			(double)p->promised_ms / 1000, (double)gives_ms / 1000);
		lease_forget(&z->l);
	}
	p->server++;
	p->failed++;
	later(p, pause_ms(p));
	return true;
}

static int session_ms(const struct zk_place *p)
{
	const struct zookeeper *z = p->z;
	int64_t shortest_ms = zk_hosts_shortest(z), ttl_ms = z->l.ttl_ms;
	if (p == &z->main || p == &z->scout)
		return (int)(z->l.is_ctl ? CTL_SESSION_MS : ttl_ms);
	if (p->lease[0] != '\0')
		return (int)p->promised_ms;
	return (int)(shortest_ms != 0 && shortest_ms < ttl_ms ? shortest_ms : ttl_ms);
}

static void open_line(struct zk_place *p)
{
	struct zookeeper *z = p->z;
	struct err err = ERR_INIT;
	int port = 0;
	if (p->line != NULL)
		return;
	const char *address = zk_hosts_at(z, p->server, &port);
	if (address == NULL) {
		/* No name has an address yet. */
		zk_hosts_search(z);
		later(p, SEARCH_MS);
		return;
	}
	if (goes_past(p))
		return;
	struct zk_line_config cfg = { .address = address,
		.port = port,
		.session_ms = session_ms(p),
		.quiet = p != &z->main,
		.id = p->lease[0] != '\0' && !p->asks ? &p->id : NULL,
		.connect_ms = (int)zk_share_ms(z),
		.silent_ms = (int)zk_share_ms(z),
		.tls = z->use_tls ? &z->tls : NULL,
		.logins = z->logins,
		.login_count = z->login_count,
		.up = on_up,
		.ended = on_ended,
		.changed = on_changed,
		.arg = p };
	memcpy(p->address, address, sizeof(p->address));
	p->port = port;
	p->began_ms = clock_boot_ms();
	if (zk_line_open(&p->line, &cfg, z->l.loop, &err) != ERR_OK) {
		p->line = NULL;
		on_ended(ZK_END_LOST, err.text, p);
	}
}

void zk_place_scout(struct zookeeper *z)
{
	struct zk_place *p = &z->scout;
	unsigned all = zk_hosts_count(z), from = p->server + 1;
	for (unsigned i = 0; i < all && p->line == NULL; i++) {
		if (*zk_hosts_gives(z, from + i) != 0)
			continue;
		p->server = from + i;
		open_line(p);
		return;
	}
}

void zk_place_init(struct zookeeper *z, struct zk_place *p)
{
	memset(p, 0, sizeof(*p));
	p->z = z;
}

void zk_place_need(struct zk_place *p)
{
	/* A pause still holds. */
	if (p->line == NULL && p->timer.at_ms == 0)
		later(p, 0);
}

void zk_place_found(struct zk_place *p)
{
	/* An address that its server has left may be silent until the connection times out. */
	if (p->line != NULL && !p->up && !zk_hosts_have(p->z, p->address))
		drop_line(p);
	if (p->line == NULL && wanted(p))
		later(p, 0);
}

/* The open one is left to the server, which closes it when the session comes again: a server warns
 * of connections that are closed by the other side. */
void zk_place_anew(struct zk_place *p, bool other_server)
{
	p->repeats = other_server ? p->repeats + 1 : 0;
	if (other_server && p->line != NULL) {
		zk_hosts_doubt(p->z);
		p->server++;
	}
	if (p->up) {
		zk_line_close(p->former);
		zk_line_mute(p->line);
		p->former = p->line;
		p->line = NULL;
	}
	drop_line(p);
	p->failed = 0;
	open_line(p);
}

void zk_place_close(struct zk_place *p)
{
	if (p->z->l.is_ctl && p->line != NULL) {
		zk_line_finish(p->line);
		p->line = NULL;
	}
	drop_line(p);
	zk_line_close(p->former);
	p->former = NULL;
}

struct zk_place *zk_place_of(struct zookeeper *z, const char *lease)
{
	for (unsigned i = 0; i < ZK_LEASES_MAX; i++) {
		struct zk_place *p = &z->leases[i];
		if (p->used && strcmp(p->lease, lease) == 0)
			return p;
	}
	return NULL;
}

/* One that the layer does not know any more runs out by itself. */
struct zk_place *zk_place_free(struct zookeeper *z)
{
	struct zk_place *found = NULL;
	for (unsigned i = 0; i < ZK_LEASES_MAX && found == NULL; i++) {
		struct zk_place *p = &z->leases[i];
		bool known = p->used && p->lease[0] != '\0' &&
			     (strcmp(p->lease, z->l.lease) == 0 ||
				     strcmp(p->lease, z->l.leader_lease) == 0);
		if (!known && !zk_ops_any(p))
			found = p;
	}
	if (found == NULL)
		return NULL;
	zk_place_close(found);
	zk_place_init(z, found);
	found->used = true;
	found->server = z->main.server;
	return found;
}

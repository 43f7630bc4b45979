/* Numbers of timelines in /status, and how much is said of checks. See task_timeline.h. */
#include "worker/server/task/task_timeline.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/ha/lease/keeper_state.h"
#include "worker/postgres/operations/control.h"

#define SKIPPED_MAX 64
#define CLAIM_MS    3000 /* the store has that long to take the number of a timeline */

static void put_at_least(const struct server *srv, json_t *status, int64_t least_tli)
{
	const struct pg_sql *f = &srv->probe.facts;
	int64_t tli = max64(cluster_status_timeline(srv->store->c), least_tli);
	if (srv->claimed_tli > tli)
		tli = srv->claimed_tli;
	if (f->valid && !f->in_recovery && f->timeline > tli)
		tli = f->timeline;
	if (tli > 1)
		json_object_set_new(status, "timeline", json_integer((json_int_t)tli));
}

void timeline_put(const struct server *srv, json_t *status)
{
	put_at_least(srv, status, 0);
}

/* Until somebody has taken a second number, /status looks as Patroni writes it. */
void timeline_put_position(json_t *status, int64_t tli, uint64_t lsn)
{
	char text[48];
	if (tli <= 0 || json_object_get(status, "timeline") == NULL ||
		!str_format(text, sizeof(text), "%" PRId64 ":%" PRIu64, tli, lsn))
		return;
	json_object_set_new(status, "optime_timeline", json_string(text));
}

void timeline_put_standby_position(const struct server *srv, json_t *status)
{
	const struct pg_sql *f = &srv->probe.facts;
	if (f->timeline > 0)
		json_object_set_new(status, "optime_timeline",
			json_sprintf("%" PRId64 ":%" PRIu64 ":%s", f->timeline, pg_sql_position(f),
				srv->g->welcome.name));
}

static void on_claimed(const struct dcs_event *e, void *arg)
{
	struct server *srv = arg;
	store_answered(srv->store, e->outcome);
	/* After any other outcome, that number in /status may be another member's (S22). */
	srv->claim_unused |= e->outcome == DCS_OK;
	/* Its sequence ignores an answer that belongs to an earlier one. */
	co_wake(srv->claim_waits, srv->claim_ticket, e->outcome == DCS_OK,
		e->outcome == DCS_CONFLICT
			? "the leader key or /status was written by another member"
		: e->outcome == DCS_DENIED ? "refused"
					   : "no answer");
}

/* Another cluster may use the IDs below minimum_timeline. Each skipped ID costs a file, so a
 * mistyped value is not followed all the way. */
static int64_t with_minimum(const struct server *srv, int64_t taken)
{
	int64_t minimum = srv->g->set.minimum_timeline;
	taken = max64(taken, srv->probe.facts.timeline);
	if (minimum <= taken)
		return taken;
	return minimum - 1 < taken + SKIPPED_MAX ? minimum - 1 : taken + SKIPPED_MAX;
}

/* Tries that end before the promote file follow each other by the second. While nobody else can
 * have taken the key they go on with one number. */
int64_t timeline_taken(const struct server *srv)
{
	bool mine = srv->claim_unused && srv->claim_epoch == srv->store->keeper.epoch;
	return with_minimum(
		srv, cluster_taken_by_others(srv->store->c, mine ? srv->claimed_tli : 0));
}

/* The stored /status with tli reserved. The caller frees it; NULL = no memory. */
static char *status_with_claim(const struct server *srv, int64_t tli)
{
	const struct cluster *c = srv->store->c;
	json_auto_t *o = json_read_str(c->status_json);
	if (!json_is_object(o)) {
		json_decref(o);
		o = json_pack("{s:I}", "optime", (json_int_t)pg_sql_position(&srv->probe.facts));
	}
	put_at_least(srv, o, tli);
	if (c->last_lsn_timeline == 0 && cluster_known_timeline(c) <= 1)
		timeline_put_position(o, 1, c->last_lsn);
	return json_compact(o);
}

static void remember_claim(struct server *srv, int64_t tli)
{
	if (tli > srv->claimed_tli || srv->claim_epoch != srv->store->keeper.epoch)
		srv->claim_unused = false;
	if (tli > srv->claimed_tli)
		srv->claimed_tli = tli;
	srv->claim_epoch = srv->store->keeper.epoch;
}

/* Until the new leader has written /history, and that takes a moment after the promotion, nobody
 * else could know of its timeline. */
void timeline_claim(struct co *co, uint32_t ticket, int64_t tli, void *arg)
{
	struct server *srv = arg;
	remember_claim(srv, tli);
	if (srv->claim_unused && srv->claimed_tli == tli && srv->store->c->status_timeline == tli) {
		co_wake(co, ticket, true, "");
		return;
	}
	AUTO_FREE char *text = status_with_claim(srv, tli);
	srv->claim_waits = co;
	srv->claim_ticket = ticket;
	if (text == NULL)
		co_wake(co, ticket, false, "no memory");
	else
		store_claim(srv->store, text, clock_boot_ms() + CLAIM_MS, on_claimed, srv);
}

static void on_claimed_with_key(void *arg)
{
	struct server *srv = arg;
	remember_claim(srv, srv->tli_with_key);
	srv->claim_unused = true;
}

/* A reserved ID is skipped if no promotion follows, so it is reserved early only where one is
 * almost certain. */
static bool promotion_follows(const struct server *srv)
{
	const struct pg_sql *f = &srv->probe.facts;
	return cluster_switchover_due(srv->store->c, clock_wall_us()) && f->valid &&
	       f->in_recovery && !srv->g->set.standby_cluster && !srv->g->set.pause &&
	       control_hook(&srv->pg, "pre_promote") == NULL;
}

void timeline_claim_with_key(struct server *srv)
{
	if (!promotion_follows(srv))
		return;
	srv->tli_with_key = with_minimum(srv, cluster_known_timeline(srv->store->c)) + 1;
	AUTO_FREE char *text = status_with_claim(srv, srv->tli_with_key);
	if (text != NULL)
		store_claim_with_acquire(srv->store, text, on_claimed_with_key, srv);
}

/* A promote file was made with the number that was claimed. */
void timeline_used(struct server *srv)
{
	srv->claim_unused = false;
}

/* A member that cannot follow its leader is checked once a loop_wait: only what is new is said. */
enum log_level timeline_end_level(struct server *srv, enum ha_task ended, const struct co *co)
{
	enum log_level level = co->result_ok || co->cancelled ? LOG_INFO : LOG_WARNING;
	if (ended != TASK_REWIND_CHECK)
		return level;
	bool same = strncmp(srv->check_told, co->result_text, sizeof(srv->check_told) - 1) == 0;
	snprintf(srv->check_told, sizeof(srv->check_told), "%s", co->result_text);
	return same ? LOG_DEBUG : level;
}

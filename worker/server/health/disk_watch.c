/* See disk_watch.h. Worker process. */
#include "worker/server/health/disk_watch.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "worker/ha/slots/slot_budget.h"

#define ANSWER_MS	   60000
#define INTERVAL_MIN_MS	   1000
#define FASTEST_FILL_PER_S (256 * SPACE_MB) /* highest assumed WAL rate, in bytes per second */

static void on_timer(struct loop *l, void *arg)
{
	(void)l;
	disk_watch_ask(arg);
}

/* If a primary's WAL volume could fill soon, measures the free space again before the next HA
 * cycle. Also requests a cycle each time the space has shrunk by the size of a WAL segment. The HA
 * rules then decide whether enough space is left. */
static void follow_closely(struct server *srv)
{
	struct disk_watch *d = &srv->disk;
	int64_t room = space_wal_room(&d->space);
	int64_t interval_ms = room / FASTEST_FILL_PER_S * 1000;
	bool primary = srv->pg.role == PG_ROLE_PRIMARY && srv->host.pg.state == PG_PROC_RUNNING;
	if (!primary || d->space.wal_total == 0)
		return;
	if (srv->g->wake.gathering || room > d->decided_room)
		d->decided_room = room;
	bool near = interval_ms < srv->g->set.loop_wait_ms || srv->g->mem->space.low;
	if (near && d->decided_room - room >= d->space.segment_bytes) {
		d->decided_room = room;
		turn_want(srv->g, "WAL volume fills");
	}
	if (interval_ms < INTERVAL_MIN_MS)
		interval_ms = INTERVAL_MIN_MS;
	if (interval_ms < srv->g->set.loop_wait_ms)
		loop_timer_set(
			&srv->g->loop, &d->timer, clock_boot_ms() + interval_ms, on_timer, srv);
}

/* A failed measurement is not logged, because the HA rules already report a missing pg_wal. */
static void on_answer(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	(void)h;
	srv->disk.asked = false;
	memset(&srv->disk.space, 0, sizeof(srv->disk.space));
	srv->disk.temporary_bytes = 0;
	if (r->code == ANSWER_OK && r->data_len >= sizeof(srv->disk.space))
		memcpy(&srv->disk.space, r->data, sizeof(srv->disk.space));
	if (r->code == ANSWER_OK && r->data_len == sizeof(srv->disk.space) + sizeof(int64_t))
		memcpy(&srv->disk.temporary_bytes, (const char *)r->data + sizeof(srv->disk.space),
			sizeof(int64_t));
	follow_closely(srv);
}

void disk_watch_ask(struct server *srv)
{
	if (srv->disk.asked)
		return;
	srv->disk.asked = true;
	host_files(&srv->host, FILES_SPACE, 0, 0, 0, 1, NULL, 0, ANSWER_MS, on_answer, srv);
}

void disk_watch_files_new(struct server *srv)
{
	srv->disk.asked = false;
}

void disk_watch_describe(const struct server *srv, json_t *out)
{
	const struct pg_space *space = &srv->disk.space;
	const struct pg_sql *f = &srv->probe.facts;
	json_t *slots = json_object();
	for (unsigned i = 0; f->valid && i < f->slot_count; i++)
		json_object_set_new(slots, f->slots[i].name,
			json_integer(slot_retained_bytes(f, &f->slots[i])));
	json_object_set_new(out, "wal_space",
		json_pack("{s:I,s:I,s:I,s:b,s:I,s:o}", "free", (json_int_t)space->wal_free, "total",
			(json_int_t)space->wal_total, "recycled", (json_int_t)space->wal_recycled,
			"low", srv->g->mem->space.low, "budget",
			(json_int_t)srv->g->set.slot_wal_budget_bytes, "slots", slots));
}

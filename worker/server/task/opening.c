/* A task that waits for PostgreSQL to start tries to connect at growing intervals, because each
 * attempt costs PostgreSQL a process and a log line. Reading postmaster.pid is cheaper, so this
 * module polls that file. When the file shows that PostgreSQL accepts connections, the module
 * queries PostgreSQL at once. */
#include "worker/server/task/opening.h"

#include <string.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"

#define LOOK_MS	    10
#define LOOK_FOR_MS 3000 /* postmaster.pid is polled for this long after a start */
/* Timeout of one read of postmaster.pid. It is long, so that reads do not pile up on a slow
 * disk. */
#define ANSWER_MS 60000

static bool is_closed(const struct server *srv)
{
	return srv->host.pg.state == PG_PROC_RUNNING && !probe_runs(&srv->probe) &&
	       clock_boot_ms() < srv->opening.until_ms;
}

static void on_look(struct loop *l, void *arg);

static void look_soon(struct server *srv)
{
	loop_timer_set(&srv->g->loop, &srv->opening.timer, clock_boot_ms() + LOOK_MS, on_look, srv);
}

static void on_files(struct host *h, const struct host_reply *r, void *arg)
{
	struct server *srv = arg;
	struct pg_files files = { 0 };
	srv->opening.asked = false;
	if (!is_closed(srv))
		return;
	if (r->code == ANSWER_OK && r->data_len == sizeof(files))
		memcpy(&files, r->data, sizeof(files));
	if (files.open_pid == h->pg.pid)
		probe_ask(&srv->probe);
	else
		look_soon(srv);
}

static void on_look(struct loop *l, void *arg)
{
	struct server *srv = arg;
	(void)l;
	if (!is_closed(srv) || srv->opening.asked)
		return;
	srv->opening.asked = true;
	host_files(&srv->host, FILES_PROBE, 0, 0, 0, 0, NULL, 0, ANSWER_MS, on_files, srv);
}

void opening_watch(struct server *srv)
{
	struct opening *o = &srv->opening;
	if (srv->host.pg.state != PG_PROC_RUNNING || o->generation == srv->host.pg.generation)
		return;
	o->generation = srv->host.pg.generation;
	o->until_ms = clock_boot_ms() + LOOK_FOR_MS;
	o->runs = o->writes = false;
	look_soon(srv);
}

/* Wakes the coroutines that wait for PostgreSQL, at most twice per start: when PostgreSQL first
 * responds, and when it first reports that it is a primary. A woken coroutine queries PostgreSQL
 * again, so a wakeup after every query would cause a busy loop. */
void opening_probed(struct server *srv)
{
	struct opening *o = &srv->opening;
	const struct pg_sql *f = &srv->probe.facts;
	bool runs = probe_runs(&srv->probe), writes = f->valid && !f->in_recovery;
	if ((runs && !o->runs) || (writes && !o->writes))
		co_pg_changed(&srv->host);
	o->runs |= runs;
	o->writes |= writes;
}

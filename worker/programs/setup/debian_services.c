/* Debian starts a server with each of the packages postgresql, etcd-server and pgbouncer, of which
 * a node needs only the programs. init and join turn off the unused ones, after their last check.
 * In any doubt a server is left running. pgregent-setup. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "worker/programs/etcd/managed/private_files.h"
#include "worker/programs/setup/setup.h"

#define ETCD_UNIT      "etcd.service"
#define PGBOUNCER_UNIT "pgbouncer.service"
#define METRICS_MS     5000

/* An administrator's own unit could name another configuration than the one that is read here. */
static bool runs_as_packaged(const char *unit)
{
	static const char *const places[] = { "/etc/systemd/system/%s", "/etc/systemd/system/%s.d",
		"/run/systemd/system/%s", "/run/systemd/system/%s.d", "/run/systemd/transient/%s" };
	char path[LIMIT_PATH];
	for (unsigned i = 0; i < ARRAY_LEN(places); i++) {
		if (!str_format(path, sizeof(path), places[i], unit) || access(path, F_OK) == 0)
			return false;
	}
	return unit_is_active(unit);
}

/* Whether the file has only comments outside of the section [pgbouncer], and includes no other. */
static bool configures_nothing(const char *dir, const char *name)
{
	AUTO(buf) text = BUF_INIT(PRIVATE_FILE_MAX);
	bool general = false;
	enum err_code rc = private_read(dir, name, &text, NULL);
	for (const char *p = buf_str(&text); *(p += strspn(p, " \t\r\n")) != '\0';
		p += strcspn(p, "\n")) {
		if (*p == '[')
			general = str_starts(p, "[pgbouncer]");
		else if (*p == '%' || (!general && *p != '#' && *p != ';'))
			return false;
	}
	return rc == ERR_OK;
}

struct metrics {
	bool done, unused;
};

/* The revision is 1 until the first key is written. */
static void on_metrics(const struct http_reply *r, void *arg)
{
	static const char *const lines[] = { "\netcd_debugging_mvcc_current_revision 1\n",
		"\netcd_debugging_mvcc_watcher_total 0\n",
		"\netcd_debugging_lease_granted_total 0\n" };
	struct metrics *m = arg;
	m->done = true;
	m->unused = r->status == 200;
	for (unsigned i = 0; m->unused && i < ARRAY_LEN(lines); i++)
		m->unused = memmem(r->body, r->len, lines[i], strlen(lines[i])) != NULL;
}

/* Without settings, etcd has one member at this address, and its API v2 is off. */
static bool etcd_is_empty(struct setup *s)
{
	struct metrics m = { .done = false };
	struct err err = ERR_INIT;
	struct http_request request = { .method = "GET",
		.url = "http://127.0.0.1:2379/metrics",
		.deadline_ms = clock_boot_ms() + METRICS_MS,
		.fresh = true };
	if (s->node.http == NULL && http_new(&s->node.http, &s->node.loop, &err) != ERR_OK)
		return false;
	struct http_call *call = http_send(s->node.http, &request, on_metrics, NULL, &m);
	if (call != NULL && wait_in_loop(&s->node.loop, &m.done, 2 * METRICS_MS, &err) != ERR_OK &&
		!m.done)
		http_cancel(call);
	return m.unused;
}

void debian_services_inspect(struct setup *s)
{
	if (access("/etc/debian_version", F_OK) != 0 || !service_is_used(s))
		return;
	s->unused.pgbouncer = runs_as_packaged(PGBOUNCER_UNIT) &&
			      configures_nothing("/etc/pgbouncer", "pgbouncer.ini");
	s->unused.etcd = runs_as_packaged(ETCD_UNIT) &&
			 configures_nothing("/etc/default", "etcd") && etcd_is_empty(s);
	if (!s->o.adopt && !s->o.witness)
		debian_cluster_inspect(s);
}

static enum err_code turn_off(const char *unit, struct err *err)
{
	if (unit_turn_off(unit, err) != ERR_OK)
		return err->code;
	printf("Stopped and disabled Debian's unused %s.\n", unit);
	return ERR_OK;
}

enum err_code debian_services_stop(const struct setup *s, struct err *err)
{
	if ((s->unused.cluster_major != 0 && debian_cluster_stop(s, err) != ERR_OK) ||
		(s->unused.etcd && turn_off(ETCD_UNIT, err) != ERR_OK) ||
		(s->unused.pgbouncer && turn_off(PGBOUNCER_UNIT, err) != ERR_OK))
		return err->code;
	return ERR_OK;
}

/* See rebuild.h. Worker process. */
#include "worker/server/rebuild.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/core/str.h"
#include "worker/server/cluster_ops/pg_upgrade.h"
#include "worker/server/remote_primary.h"

static const struct rebuild_order *order_of(const struct server *srv)
{
	const struct settings *set = &srv->g->set;
	return set->standby_cluster && set->rebuild.system_id[0] != '\0' ? &set->rebuild : NULL;
}

int32_t rebuild_major(const struct server *srv)
{
	const struct rebuild_order *o = order_of(srv);
	const struct system_major *majors = srv->g->set.majors;
	for (unsigned i = 0; i < REBUILD_SYSTEMS_MAX && majors[i].major != 0; i++) {
		if (str_eq(majors[i].system_id, o != NULL ? o->system_id : srv->store->c->init))
			return majors[i].major;
	}
	return 0;
}

static const char *refuse(struct server *srv, const char *fmt, ...) PRINTF(2, 3);
static const char *refuse(struct server *srv, const char *fmt, ...)
{
	va_list ap;
	va_start(ap, fmt);
	vsnprintf(srv->rebuild_refusal, sizeof(srv->rebuild_refusal), fmt, ap);
	va_end(ap);
	return srv->rebuild_refusal;
}

const char *rebuild_obstacle(struct server *srv)
{
	const struct rebuild_order *o = order_of(srv);
	const struct remote_facts *remote = remote_primary_peek(srv);
	const struct cluster *c = srv->store->c;
	int32_t major = rebuild_major(srv);
	if (o == NULL)
		return NULL;
	if (major == 0)
		return MAJOR_VERSIONS_KEY
			" lacks the new version: run pgregentctl reinit --from-remote again";
	if (pgctx_programs_peek(&srv->pg, major) == NULL && srv->pg_upgrade->locating)
		return "the programs of the new version are being looked for";
	if (pgctx_programs_peek(&srv->pg, major) == NULL)
		return refuse(srv,
			"PostgreSQL %d was not found: install it, then run pgregentctl reload",
			(int)major);
	if (!str_eq(o->first, srv->pg.name) ||
		(!cluster_unlocked(c) && !str_eq(c->leader, srv->pg.name)))
		return NULL;
	if (remote == NULL)
		return "no host of standby_cluster.host responds as a primary";
	return str_eq(remote->system_id, o->system_id)
		       ? NULL
		       : "the remote primary was replaced once more: run pgregentctl reinit --from-remote again";
}

const char *rebuild_failure(struct server *srv, bool has_new_data)
{
	const char *obstacle = has_new_data ? NULL : rebuild_obstacle(srv);
	bool failed = has_new_data ? srv->failure.task != TASK_NONE && !srv->probe.facts.valid
				   : srv->failure.task == TASK_REINIT &&
					     srv->pg.state != PG_STATE_CREATING_REPLICA;
	return obstacle == NULL && failed && order_of(srv) != NULL ? srv->failure.reason : obstacle;
}

void rebuild_ask_source(
	struct server *srv, struct co *co, struct seq_identify *identify, struct pg_target *source)
{
	const struct remote_facts *remote = remote_primary_peek(srv);
	if (source->kind == TARGET_REMOTE && remote != NULL)
		*source = remote->at;
	*identify =
		(struct seq_identify){ .p = &srv->pg, .conn = &srv->pg.remote, .member = source };
	co_call(co, &identify->co, seq_identify_step);
}

const char *rebuild_source_refused(
	struct server *srv, const struct co *co, struct seq_identify *identify)
{
	const struct rebuild_order *o = order_of(srv);
	buf_done(&identify->history);
	pgc_close(identify->conn);
	if (o == NULL)
		return refuse(srv, "the order was taken back");
	if (!co->ok)
		return refuse(srv, "no replication connection to %s: %s", identify->member->host,
			co->note);
	if (!str_eq(identify->system_id, o->system_id) ||
		rebuild_is_before(o, identify->timeline, identify->lsn))
		return refuse(srv,
			"%s does not have the data that the order names system_id=%s timeline=%lld",
			identify->member->host, identify->system_id, (long long)identify->timeline);
	return NULL;
}

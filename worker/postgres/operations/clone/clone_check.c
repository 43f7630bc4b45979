/* See clone_check.h. Worker process. */
#include "worker/postgres/operations/clone/clone_check.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/core/str.h"
#include "worker/postgres/operations/rewind/branch.h"
#include "worker/postgres/operations/lifecycle/control.h"

#define FILES_MS 60000

static void identify(struct seq_clone_check *s, const struct pg_target *member)
{
	s->identify.p = s->p;
	s->identify.conn = s->conn;
	s->identify.member = member;
	co_call(&s->co, &s->identify.co, seq_identify_step);
}

static uint32_t control_timeline(const struct pg_control *c)
{
	return c->valid ? pg_control_timeline(c) : 0;
}

/* A mistyped data_dir must not cost somebody else's files. */
static bool belongs_to_cluster(const struct seq_clone_check *s)
{
	const struct pg_control *c = &s->control.files.control;
	uint64_t id = 0;
	return str_to_u64(s->system_id, &id) && (c->valid || s->last.timeline != 0) &&
	       (!c->valid || c->system_id == id) &&
	       (s->last.timeline == 0 || s->last.system_id == id);
}

/* pg_control counts too, because the data files can be ahead of what is left in pg_wal. Only WAL
 * says where a primary that crashed has stopped. */
static bool leader_has_all(struct seq_clone_check *s)
{
	const struct pg_control *c = &s->control.files.control;
	const struct seq_identify *leader = &s->identify;
	bool crashed = c->valid && c->state != PG_DB_SHUTDOWNED &&
		       c->state != PG_DB_SHUTDOWNED_IN_RECOVERY &&
		       c->state != PG_DB_IN_ARCHIVE_RECOVERY;
	s->timeline = s->last.timeline;
	if (s->last.timeline == 0 ? crashed : !identify_has_wal(leader, s->timeline, s->last.end))
		return false;
	if (!c->valid)
		return true;
	if (control_timeline(c) > s->timeline)
		s->timeline = control_timeline(c);
	return identify_has_wal(leader, c->checkpoint_tli, c->checkpoint_lsn + 1) &&
	       (c->min_recovery_tli == 0 ||
		       identify_has_wal(leader, c->min_recovery_tli, c->min_recovery_lsn));
}

/* Two promotions can give one timeline ID to different histories. A missing history file proves
 * nothing, as in the check before pg_rewind. */
static bool same_history(const struct seq_clone_check *s)
{
	const struct buf *rows = &s->co.data;
	if (!s->co.ok)
		return s->co.sys_errno == ENOENT;
	return branch_same((const struct history_row *)(const void *)rows->data,
		(unsigned)(rows->len / sizeof(struct history_row)), buf_str(&s->identify.history),
		s->timeline);
}

static bool check_reset(struct seq_clone_check *s)
{
	const struct pg_control *c = &s->control.files.control;
	if (!pgctx_params_remote(s->p, s->conn, "rewind", "", s->leader.host, s->leader.port))
		return false;
	s->reset = (struct seq_reset_check){ .p = s->p,
		.leader = &s->leader,
		.conn = s->conn,
		.repl = s->conn,
		.segment_bytes = c->valid ? c->wal_segment_size : 0,
		.redo_lsn = c->valid ? c->checkpoint_redo : s->last.end };
	co_call(&s->co, &s->reset.co, seq_reset_check_step);
	return true;
}

/* The output is "postgres (PostgreSQL) 15.18 (Debian ...)". */
static bool same_version(const struct seq_clone_check *s)
{
	const char *text = s->co.ok ? strstr(buf_str(&s->co.data), ") ") : NULL;
	return text != NULL && strtol(text + 2, NULL, 10) == s->source_major;
}

/* The local WAL is read before the leader is asked, so that streaming cannot overtake the leader's
 * LSN. */
void seq_clone_check_step(struct co *co)
{
	struct seq_clone_check *s = (struct seq_clone_check *)co;
	CO_BEGIN(co);
	co_files(co, FILES_CHECK_STORAGE, 0, 0, 0, NULL, 0, FILES_MS);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	s->control.p = s->p;
	co_call(co, &s->control.co, seq_control_read_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not read pg_control: %s", co->note);
	co_files(co, FILES_WAL_LAST, 0, 0, control_timeline(&s->control.files.control), NULL, 0,
		FILES_MS);
	CO_WAIT(co);
	if (!co->ok || co->data.len != sizeof(s->last))
		CO_RETURN(co, false, "could not read pg_wal: %s", co->note);
	memcpy(&s->last, co->data.data, sizeof(s->last));
	if (!belongs_to_cluster(s))
		CO_RETURN(co, false, "nothing shows that the data directory is of this cluster");
	if (s->leader.kind != TARGET_NONE) {
		identify(s, &s->leader);
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "no replication connection to %s: %s", s->leader.name,
				co->note);
		if (!str_eq(s->identify.system_id, s->system_id) || !leader_has_all(s))
			CO_RETURN(co, false, "it may have WAL that %s lacks", s->leader.name);
		co_files(co, FILES_HISTORY, 0, 0, (uint64_t)s->timeline, NULL, 0, FILES_MS);
		CO_WAIT(co);
		if (!same_history(s))
			CO_RETURN(co, false, "it may have WAL that %s lacks", s->leader.name);
		if (!check_reset(s))
			CO_RETURN(co, false, "connection parameters are too long");
		CO_WAIT(co);
		if (!co->ok)
			CO_RETURN(co, false, "%s", co->note);
	}
	identify(s, &s->source);
	CO_WAIT(co);
	if (!co->ok || !str_eq(s->identify.system_id, s->system_id))
		CO_RETURN(co, false, "no replication connection to %s: %s", s->source.name,
			co->ok ? "another cluster runs at its address" : co->note);
	s->source_major = s->conn->server_version / 10000;
	control_ask_version(&s->co, s->p, "postgres");
	CO_WAIT(co);
	if (!same_version(s))
		CO_RETURN(co, false, "postgresql.bin_dir does not have PostgreSQL %d",
			s->source_major);
	CO_END(co);
}

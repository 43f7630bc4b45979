/* See local_position.h. Worker process. */
#include "worker/postgres/operations/wal/local_position.h"

#include <string.h>

#include "common/core/ipc/files_msgs.h"
#include "worker/postgres/client/state_query.h"

#define FILES_MS 30000

static bool take_control(struct seq_local_position *s)
{
	const struct pg_control *c = &s->control.files.control;
	bool recovery =
		c->state == PG_DB_SHUTDOWNED_IN_RECOVERY || c->state == PG_DB_IN_ARCHIVE_RECOVERY;
	if (recovery && c->min_recovery_lsn != 0 && c->min_recovery_tli != 0) {
		s->in_recovery = true;
		s->timeline = c->min_recovery_tli;
		s->lsn = c->min_recovery_lsn;
	} else if (recovery || c->state == PG_DB_SHUTDOWNED) {
		s->was_shutdown = true;
		s->timeline = c->checkpoint_tli;
		s->lsn = c->checkpoint_lsn;
	}
	return s->timeline != 0;
}

/* A standby keeps each segment that it replays in pg_wal, also one from the archive. So it cannot
 * have reached a timeline of which there is no segment. */
static bool no_later_timeline(const struct seq_local_position *s)
{
	struct files_wal_last last;
	if (!s->co.ok || s->co.data.len != sizeof(last))
		return false;
	memcpy(&last, s->co.data.data, sizeof(last));
	return last.timeline != 0 && last.timeline <= s->timeline;
}

void seq_local_position_step(struct co *co)
{
	struct seq_local_position *s = (struct seq_local_position *)co;
	const struct pg_sql *f = s->p->probe != NULL ? &s->p->probe->facts : NULL;
	CO_BEGIN(co);
	s->timeline = 0;
	s->received_lsn = 0;
	s->in_recovery = s->was_shutdown = false;
	s->control.p = s->p;
	co_call(co, &s->control.co, seq_control_read_step);
	CO_WAIT(co);
	s->control.files.valid = co->ok;
	if (!co->ok || !s->control.files.control.valid)
		CO_RETURN(co, false, "could not read pg_control%s%s", co->ok ? "" : ": ",
			co->ok ? "" : co->note);
	if (f == NULL || !f->valid)
		CO_RETURN(co, take_control(s), "pg_control does not show the end of the WAL");
	s->timeline = f->timeline;
	s->lsn = f->in_recovery ? f->replay_lsn : f->flush_lsn;
	s->received_lsn = f->in_recovery ? f->receive_lsn : 0;
	s->in_recovery = f->in_recovery;
	if (s->timeline == 0 || s->lsn == 0)
		CO_RETURN(co, false, "PostgreSQL does not report it");
	if (!f->timeline_unconfirmed)
		CO_RETURN(co, true, "reported by PostgreSQL");
	co_files(co, FILES_WAL_LAST, 0, 0, (uint64_t)s->timeline, NULL, 0, FILES_MS);
	CO_WAIT(co);
	CO_RETURN(co, no_later_timeline(s), "the standby may have left timeline %lld",
		(long long)s->timeline);
	CO_END(co);
}

/* See passfile.h. Worker process. */
#include "worker/postgres/config/passfile.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/core/ipc/files_msgs.h"

#define FILES_MS 30000
#define KEEP_MS	 5000 /* as long as a walreceiver waits before it tries again */

void passfile_written(struct pgctx *p, const struct buf *text)
{
	free(p->pass);
	p->pass = strdup(buf_str(text));
}

void passfile_give(const struct pgctx *p, const char *section, struct host_cmd *cmd)
{
	host_cmd_env(cmd, "PGPASSFILE", p->pgpass);
	if (pgctx_auth(p, section, "password") != NULL && getenv("PGPASSWORD") != NULL)
		host_cmd_env(cmd, "PGPASSWORD", "");
}

static void on_written(struct host *h, const struct host_reply *r, void *arg)
{
	struct pgctx *p = arg;
	(void)h;
	if (r->code != ANSWER_OK)
		log_line(r->no_helper ? LOG_DEBUG : LOG_WARNING, "passfile: %s", r->text);
	else if (r->value == 1)
		log_warning(
			"rewriting %s, which no longer had this member's password: another agent on this node may use the same file (postgresql.pgpass)",
			p->pgpass);
}

/* A standby lets nobody in before it is consistent, and may need its upstream for that. */
static bool may_need_it(const struct pgctx *p, const struct pg_sql *f)
{
	if (f->valid)
		return f->in_recovery && !f->receiver_streaming;
	return p->state == PG_STATE_STARTING &&
	       (p->role == PG_ROLE_REPLICA || p->role == PG_ROLE_STANDBY_LEADER);
}

void passfile_keep(struct pgctx *p, const struct pg_sql *f)
{
	int64_t now_ms = clock_boot_ms();
	if (p->pass == NULL || !may_need_it(p, f) || p->rendering ||
		(p->pass_kept_ms != 0 && now_ms - p->pass_kept_ms < KEEP_MS))
		return;
	p->pass_kept_ms = now_ms;
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME - 256);
	buf_add(&tail, p->pgpass, strlen(p->pgpass) + 1);
	buf_adds(&tail, p->pass);
	if (!tail.failed)
		host_files(p->h, FILES_WRITE_ATOMIC, 0600, 0, 0, FILES_F_IF_CHANGED, tail.data,
			tail.len, FILES_MS, on_written, p);
}

/* Base backups in a container that archives with WAL-G. They are taken by the image's script
 * docker/backup instead of pgregent-backup, and scheduled by the environment variable
 * BACKUP_SCHEDULE instead of the section `backup`. Worker process. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/config/container/container.h"
#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/ext/json.h"
#include "worker/server/backup/backup.h"

#define DAY_S	  86400
#define SURVEY_MS 120000
#define BACKUP_MS (3 * DAY_S * INT64_C(1000))
#define GRACE_MS  5000

void backup_script_configure(struct server *srv)
{
	struct backup *b = srv->backup;
	b->script.on = !backup_configured(srv) && container_schedule(environ, &b->script.schedule);
}

bool backup_script_due(struct backup *b)
{
	int64_t now_s = clock_wall_us() / 1000000;
	if (b->script.minute != now_s / 60) {
		b->script.minute = now_s / 60;
		b->script.due_s = cron_previous(&b->script.schedule, now_s);
		/* The last backup is too old when two scheduled ones in a row are missing. */
		int64_t missed_s = now_s - cron_previous(&b->script.schedule, b->script.due_s - 1);
		b->script.max_age_s = missed_s > 2 * DAY_S ? missed_s : 2 * DAY_S;
	}
	/* No backup is due if this worker has taken one since the scheduled time. last_start_s, the
	 * newest backup's time in WAL-G's list, is not enough: it may come from the storage's
	 * clock. If that clock is behind, a new backup would seem too old and be repeated. */
	bool taken = step_outcome_of(b->backup.result) == STEP_OK &&
		     b->script.timeline == b->seen.timeline &&
		     b->backup.id / 1000 >= b->script.due_s &&
		     !backup_is_in_future(b->backup.id / 1000);
	return !taken && (b->seen.last_start_s < b->script.due_s ||
				 backup_is_in_future(b->seen.last_start_s));
}

static void add_option(struct host_cmd *cmd, const char *name, const char *value)
{
	AUTO(buf) word = BUF_INIT(LIMIT_PATH + 32);
	buf_addf(&word, "--%s=%s", name, value);
	host_cmd_arg(cmd, buf_str(&word));
}

uint64_t backup_script_job(struct server *srv, const char *step, host_fn fn, void *arg)
{
	static const char *const login[][2] = { { "host", "PGHOST" }, { "port", "PGPORT" },
		{ "user", "PGUSER_SUPERUSER" }, { "password", "PGPASSWORD" } };
	const struct pgctx *p = &srv->pg;
	struct host_cmd cmd = HOST_CMD_INIT;
	bool backup = str_eq(step, BACKUP_JOB_BACKUP);
	char timeline[24];
	snprintf(timeline, sizeof(timeline), "%lld", (long long)srv->probe.facts.timeline);
	host_cmd_arg(&cmd, CONTAINER_BACKUP_SCRIPT);
	host_cmd_arg(&cmd, backup ? "scheduled" : "survey");
	add_option(&cmd, "datadir", p->data_dir);
	add_option(&cmd, "scope", p->scope);
	add_option(&cmd, "timeline", timeline);
	add_option(&cmd, "system-id", srv->store->c->init);
	json_auto_t *words = step_connection(p, "superuser", p->local_host, p->local_port);
	for (unsigned i = 0; backup && i < ARRAY_LEN(login); i++) {
		if (json_path_text(words, login[i][0]) != NULL)
			host_cmd_env(&cmd, login[i][1], json_path_text(words, login[i][0]));
	}
	if (backup)
		srv->backup->script.timeline = srv->probe.facts.timeline;
	uint64_t job = host_job(&srv->host, backup ? BACKUP_SCRIPT_JOB : "wal-g backup-list", &cmd,
		"/", JOB_KEEP_STDOUT | JOB_DIES_WITH_US, backup ? BACKUP_MS : SURVEY_MS, GRACE_MS,
		fn, arg);
	host_cmd_done(&cmd);
	/* fn is called even if the job could not be started. So do not return 0, which callers take
	 * to mean that no job is pending. */
	return job != 0 ? job : UINT64_MAX;
}

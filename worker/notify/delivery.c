/* Starts the job that delivers one notification, and reads its outcome. Worker process. */
#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/core/utf8.h"
#include "common/ext/json.h"
#include "worker/notify/notify.h"
#include "worker/oneshot/deliver.h"
#include "worker/postgres/config/syncfs.h"

#define GRACE_MS 200
#define START_MS 5000 /* a request has its own time limit, which begins when the job runs */

static void on_job_end(struct host *h, const struct host_reply *r, void *arg)
{
	struct delivery *d = arg;
	bool reported = r->data_len > 0 && !r->timed_out && !r->cancelled;
	(void)h;
	d->job = 0;
	d->delivered = r->code == ANSWER_OK;
	d->maybe_delivered = r->timed_out || (reported && r->exit_code == DELIVER_UNKNOWN);
	if (reported)
		str_copy_first_line(d->summary, sizeof(d->summary), r->data, r->data_len);
	else if (r->timed_out)
		snprintf(d->summary, sizeof(d->summary), "the delivery did not end within %d s",
			DELIVER_MS / 1000);
	else if (r->cancelled)
		snprintf(d->summary, sizeof(d->summary), "the agent has cancelled the delivery");
	else
		snprintf(d->summary, sizeof(d->summary), "could not run the delivery: %s",
			r->exit_class == EXIT_CLASS_NONE ? r->text : "it exited without a result");
	utf8_repair(d->summary, '?');
	/* The text of a failed job without output only repeats the exit status. */
	d->done(d, reported && !str_starts(r->text, "it exited with ") ? r->text : "");
}

void delivery_start(struct notify *n, struct delivery *d, const json_t *notice)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	AUTO_FREE char *json = json_dumps(notice, JSON_COMPACT);
	const char *url = json_path_str(n->section, "secret_url");
	char files[LIMIT_PATH] = "";
	const char *slash = syncfs_program(files, sizeof(files)) ? strrchr(files, '/') : NULL;
	host_cmd_argf(
		&cmd, "%.*s/pgregent-worker", slash != NULL ? (int)(slash - files) : 0, files);
	host_cmd_arg(&cmd, DELIVER_OPTION);
	if (json != NULL)
		host_cmd_env(&cmd, DELIVER_JSON, json);
	if (url != NULL)
		host_cmd_env(&cmd, DELIVER_URL, url);
	else
		host_cmd_env(&cmd, DELIVER_COMMAND, json_path_or_empty(n->section, "command"));
	d->job = host_job(n->host, "notify", &cmd, NULL, JOB_KEEP_STDOUT | JOB_DIES_WITH_US,
		DELIVER_MS + (url != NULL ? START_MS : 0), GRACE_MS, on_job_end, d);
}

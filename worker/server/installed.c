/* See installed.h. If stat() shows that the postmaster runs the installed binary, the installed
 * version equals the running version. Otherwise the worker runs `postgres --version` once. */
#include "worker/server/installed.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "common/core/clock.h"
#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/ipc/supervisor_contract.h"
#include "common/status/server_version.h"

#define STAT_MS	      5000
#define PROGRAM_MS    10000
#define RETRY_MS      60000 /* delay before a failed `postgres --version` is repeated */
#define GRACE_MS      200
#define PATH_DIRS_MAX 32

struct installed {
	struct co co;
	struct server *srv;
	int32_t version, running;
	uint64_t generation; /* of the postmaster whose version is `running` */
	int64_t checked_ms, retry_ms;
	/* Two stat() results of the installed postgres binary. `program` is the latest result.
	 * `known` is the result from when `version` was determined. */
	struct files_stat program, known;
	bool is_running_file, error_logged;
	void (*done)(void *arg);
	void *arg;
};

struct installed *installed_new(struct server *srv)
{
	struct installed *in = calloc(1, sizeof(*in));
	if (in != NULL)
		in->srv = srv;
	return in;
}

/* Asks pgregent-files to stat() a list of paths. The first path is the running postmaster's
 * executable. The others are the possible locations of the installed postgres binary. */
static void ask_stat(struct installed *in)
{
	AUTO(buf) tail = BUF_INIT(LIMIT_IPC_FRAME - 512);
	char program[LIMIT_PATH];
	if (!pgctx_program(&in->srv->pg, "postgres", program, sizeof(program)))
		program[0] = '\0';
	const char *path = strchr(program, '/') == NULL ? getenv("PATH") : NULL;
	buf_addf(&tail, "/proc/%d/exe", (int)in->srv->host.pg.pid);
	buf_add(&tail, "", 1);
	if (path == NULL)
		buf_add(&tail, program, strlen(program) + 1);
	for (unsigned i = 0; path != NULL && *path != '\0' && i < PATH_DIRS_MAX; i++) {
		size_t len = strcspn(path, ":");
		buf_addf(&tail, "%.*s/%s", (int)len, path, program);
		buf_add(&tail, "", 1);
		path += len + (path[len] == ':');
	}
	co_files(&in->co, FILES_STAT, 0, 0, 0, tail.data, tail.len, STAT_MS);
}

static bool same_file(const struct files_stat *a, const struct files_stat *b)
{
	return a->mode != 0 && a->inode == b->inode && a->size == b->size &&
	       a->mtime_us == b->mtime_us;
}

static void take_stat(struct installed *in)
{
	const struct buf *rows = &in->co.data;
	struct files_stat running = { 0 }, row;
	in->program = (struct files_stat){ 0 };
	for (size_t at = 0; at + sizeof(row) <= rows->len && in->program.mode == 0;
		at += sizeof(row)) {
		memcpy(&row, rows->data + at, sizeof(row));
		if (at == 0)
			running = row;
		else if (S_ISREG(row.mode) && (row.mode & 0111) != 0)
			in->program = row;
	}
	in->is_running_file = same_file(&in->program, &running);
}

static void ask_program(struct installed *in)
{
	AUTO(host_cmd) cmd = HOST_CMD_INIT;
	char program[LIMIT_PATH];
	if (!pgctx_program(&in->srv->pg, "postgres", program, sizeof(program)))
		program[0] = '\0';
	host_cmd_arg(&cmd, program);
	host_cmd_arg(&cmd, "--version");
	co_job(&in->co, "installed version", &cmd, JOB_KEEP_STDOUT | JOB_DIES_WITH_US, PROGRAM_MS,
		GRACE_MS);
}

static void take_output(struct installed *in)
{
	const struct co *co = &in->co;
	in->version = co->ok ? server_version_of_output(buf_str(&co->data)) : 0;
	if (in->version == 0 && !in->error_logged)
		log_info("could not read the installed version from postgres --version: %.200s",
			co->ok ? buf_str(&co->data) : co->note);
	in->error_logged = in->version == 0;
	in->retry_ms = clock_boot_ms() + RETRY_MS;
}

static void check_step(struct co *co)
{
	struct installed *in = (struct installed *)co;
	CO_BEGIN(co);
	ask_stat(in);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	take_stat(in);
	if (in->program.mode == 0) {
		in->version = 0;
	} else if (in->is_running_file) {
		in->version = in->running;
	} else if (!same_file(&in->program, &in->known) ||
		   (in->version == 0 && clock_boot_ms() >= in->retry_ms)) {
		in->version = 0;
		ask_program(in);
		CO_WAIT(co);
		take_output(in);
	}
	in->known = in->program;
	CO_END(co);
}

static void on_done(struct co *co, void *arg)
{
	struct installed *in = arg;
	(void)co;
	in->done(in->arg);
}

void installed_check(struct server *srv, int64_t max_age_ms, void (*done)(void *arg), void *arg)
{
	struct installed *in = srv->installed;
	int64_t now_ms = clock_boot_ms();
	bool recent =
		in->generation == srv->host.pg.generation && now_ms - in->checked_ms < max_age_ms;
	if (recent || co_busy(&in->co) || !srv->probe.facts.valid || srv->task != TASK_NONE ||
		srv->host.pg.state != PG_PROC_RUNNING)
		return;
	in->generation = srv->host.pg.generation;
	in->running = srv->probe.facts.server_version;
	in->checked_ms = now_ms;
	in->done = done;
	in->arg = arg;
	co_start(&in->co, &srv->host, check_step, on_done, in);
}

bool installed_checking(const struct server *srv)
{
	return srv->installed->co.active;
}

int32_t installed_version(const struct server *srv)
{
	const struct installed *in = srv->installed;
	/* PostgreSQL may have been upgraded and restarted since the last check, so ignore a result
	 * from before the restart. */
	bool restarted = srv->probe.facts.valid && in->generation != srv->host.pg.generation;
	return restarted ? 0 : in->version;
}

/* The versions are kept while PostgreSQL is down, to avoid an extra write of the member key. */
void installed_describe(const struct server *srv, json_t *out)
{
	const struct installed *in = srv->installed;
	if (in->running != 0)
		json_object_set_new(out, "server_version", json_integer(in->running));
	if (in->version != 0)
		json_object_set_new(out, "installed_server_version", json_integer(in->version));
}

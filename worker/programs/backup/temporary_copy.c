/* Restores, serves and removes the temporary copy. See temporary_copy.h. Part of pgregent-backup.
 */
#include "worker/programs/backup/temporary_copy.h"

#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "common/core/runfile.h"
#include "common/ext/json.h"
#include "common/status/catalogue.h"
#include "worker/programs/backup/verify.h"

/* It is written last and removed first, so only a complete copy has it. */
#define DOCUMENT_FILE "copy.json"
/* In that file only: what the server needs of the request. A major upgrade changes the member's. */
#define SAVED_REQUEST "request"

#define WAL_BYTES (INT64_C(256) << 20)
#define LOOK_MS	  100
/* Twice this is within the grace that the worker gives a cancelled job. */
#define STOP_MS 900

static struct {
	struct job *job;
	struct path parent, top, data;
	json_t *document;
	/* Only while the copy is restored. */
	struct repo repo;
	struct restore plan;
	const char *database;
	struct other_databases left_out;
	bool needs_left_out;
} copy;

static volatile sig_atomic_t stop_requested;

static void locate(struct job *j)
{
	copy.job = j;
	copy.parent = j->work;
	strrchr(copy.parent.s, '/')[1] = '\0';
	copy.top = path_of("%s/temporary", j->work.s);
	copy.data = path_of("%s/data", copy.top.s);
}

static void describe(const char *key, json_t *value)
{
	json_object_set_new(copy.document, key, value);
}

static void publish(const char *state)
{
	struct err err = ERR_INIT;
	describe(COPY_STATE, json_string(state));
	AUTO_FREE char *text = json_compact(copy.document);
	if (text == NULL || runfile_write(request_text(copy.job, STEP_REQUEST_RUNTIME_DIR),
				    COPY_PROGRESS_FILE, text, strlen(text), &err) != ERR_OK)
		fail("could not write " COPY_PROGRESS_FILE ": %s", err.text);
}

/* No symbolic link is followed, so this cannot reach the files of another server. */
static void remove_files(void)
{
	if (!files_exist(copy.top.s))
		return;
	files_remove(path_of("%s/" DOCUMENT_FILE, copy.top.s).s);
	files_remove(copy.top.s);
	rmdir(copy.job->work.s);
}

void step_copy_remove(struct job *j)
{
	locate(j);
	remove_files();
}

/* ---- room ---- */

/* Whether so much more fits. The copy gives way before the agent would warn of a full volume. */
static bool has_room(int64_t more_bytes, struct buf *out_why)
{
	struct room room = scratch_room(files_exist(copy.top.s) ? copy.top.s : copy.parent.s);
	int64_t reserve = room.reserve_bytes + room.reserve_bytes / 2;
	if (room.free_bytes >= reserve + more_bytes)
		return true;
	buf_addf(out_why, "there is no room for the copy in %s: ", copy.parent.s);
	if (more_bytes > 0) {
		text_of_bytes(more_bytes, out_why);
		buf_adds(out_why, " are needed, ");
	}
	text_of_bytes(room.free_bytes, out_why);
	buf_adds(out_why, " are free, and ");
	text_of_bytes(reserve, out_why);
	buf_adds(out_why, " must stay free for the cluster");
	return false;
}

static void need_room(int64_t more_bytes)
{
	AUTO(buf) why = BUF_INIT(2 * LIMIT_PATH);
	if (!has_room(more_bytes, &why))
		fail("%s. Free some space, or choose another member with --member%s", buf_str(&why),
			copy.database[0] == '\0' ? ", or one database with --database" : "");
}

static void watch_room(void)
{
	need_room(0);
}

/* ---- restoring ---- */

/* The lock path is another than usual, because newer versions of pgBackRest allow one restore at a
 * time, and a clone must not fail for this one. */
static void fetch_files(void)
{
	json_auto_t *places = repo_tablespaces(&copy.repo, copy.plan.backup);
	json_auto_t *options = json_pack("[s+]", "--lock-path=", copy.job->sockets.s);
	const char *oid;
	json_t *value;
	json_object_foreach(places, oid, value)
	{
		json_object_set_new(
			places, oid, json_string(path_of("%s/tablespace-%s", copy.top.s, oid).s));
	}
	json_object_foreach(copy.left_out.oids, oid, value)
	{
		json_array_append_new(options, json_sprintf("--db-exclude=%s", oid));
	}
	files_make_dir(copy.job->sockets.s, 0700);
	files_make_dir(copy.job->work.s, 0700);
	files_make_dir(copy.top.s, 0700);
	files_make_dir(copy.data.s, 0700);
	copies_fetch(
		&copy.repo, copy.plan.backup, copy.data.s, places, options, copy.left_out.bytes);
}

static PGconn *log_in(const char *database)
{
	return inspect_log_in(copy.job, copy.repo.major, database);
}

/* pgBackRest restores the files of a database that is left out as zeros, which take no space.
 * DROP DATABASE would refuse one that has a subscription, or is a template. */
static void forget_left_out(PGconn *conn)
{
	const char *oid;
	json_t *value;
	json_object_foreach(copy.left_out.oids, oid, value)
	{
		PQclear(sql_rows(conn,
			path_of("DELETE FROM pg_database WHERE oid = %s RETURNING 1", oid).s));
	}
}

/* They were not committed at the target, and their locks would block pg_dump for ever. */
static void roll_back_prepared(PGconn *conn)
{
	PGresult *rows = sql_rows(conn,
		"SELECT database, format('ROLLBACK PREPARED %L', gid) FROM pg_prepared_xacts");
	for (int i = 0; i < PQntuples(rows); i++) {
		PGconn *owner = log_in(PQgetvalue(rows, i, 0));
		if (PQstatus(owner) == CONNECTION_OK)
			PQclear(sql_run(owner, PQgetvalue(rows, i, 1), SQL_SHORT_MS));
		PQfinish(owner);
	}
	PQclear(rows);
}

/* A database that was renamed or created from a template after the backup may have the files of one
 * that was left out. It then does not open. */
static void check_database(const PGresult *names)
{
	AUTO(buf) list = BUF_INIT(600);
	bool exists = false;
	for (int i = 0; i < PQntuples(names); i++) {
		exists = exists || str_eq(PQgetvalue(names, i, 0), copy.database);
		buf_addf(&list, "%s%s", i > 0 ? ", " : "", PQgetvalue(names, i, 0));
	}
	if (!exists)
		fail("the cluster had no database \"%s\" at the target, but these: %s",
			copy.database, buf_str(&list));
	PGconn *conn = log_in(copy.database);
	copy.needs_left_out = PQstatus(conn) != CONNECTION_OK;
	if (copy.needs_left_out && json_object_size(copy.left_out.oids) == 0)
		fail("the restored database \"%s\" does not open: %s", copy.database,
			PQerrorMessage(conn));
	PQfinish(conn);
}

static void prepare_databases(const struct job *j)
{
	json_t *shown = json_array();
	PGconn *conn = inspect_log_in_anywhere(j, copy.repo.major);
	if (PQstatus(conn) != CONNECTION_OK)
		fail("the superuser cannot log in to the copy: %s", PQerrorMessage(conn));
	PGresult *names = sql_rows(conn,
		"SELECT datname FROM pg_database WHERE datallowconn AND datconnlimit <> -2 "
		"ORDER BY datistemplate, datname = 'postgres', datname");
	if (copy.database[0] != '\0')
		check_database(names);
	for (int i = 0; i < PQntuples(names) && json_array_size(shown) < COPY_DATABASES_MAX; i++) {
		const char *name = PQgetvalue(names, i, 0);
		if (copy.database[0] != '\0' ? str_eq(name, copy.database)
					     : !str_eq(name, "template1"))
			json_array_append_new(shown, json_string(name));
	}
	describe(COPY_DATABASES, shown);
	PQclear(names);
	forget_left_out(conn);
	roll_back_prepared(conn);
	PQfinish(conn);
	/* DROP SUBSCRIPTION in the copy would drop the slot that the cluster reads. */
	inspect_detach_subscriptions(j);
}

static void restore_and_recover(void)
{
	AUTO(buf) faults = BUF_INIT(OUTPUT_MAX);
	struct stop stop;
	struct replay replay = { .repo = &copy.repo,
		.dir = copy.data.s,
		.timeline = copy.plan.timeline,
		.stop = &stop,
		.promote = true,
		.faults = &faults,
		.while_open = prepare_databases };
	int64_t bytes = plan_find(&copy.repo, copy.plan.backup).bytes - copy.left_out.bytes;
	remove_files();
	need_room(bytes + bytes / 10 + WAL_BYTES);
	describe(COPY_BYTES, json_integer(bytes));
	publish(COPY_RESTORING);
	copy.job->while_waiting = watch_room;
	fetch_files();
	stop_find(&copy.repo, &copy.plan, copy.data.s, &stop);
	stop_confine(&copy.repo, &copy.plan, copy.data.s, &stop);
	replay_run(copy.job, &replay);
	if (stop.ended_early)
		describe(COPY_WARNING, text_json(stop.text));
	/* Those that were left out are among the faults. */
	else if (faults.len > 0 && copy.database[0] == '\0')
		describe(COPY_WARNING, text_json(buf_str(&faults)));
}

static void make_plan(const struct job *j)
{
	struct restore *plan = &copy.plan;
	plan->timeline = json_path_int(copy.document, COPY_TIMELINE);
	plan->timeline_fixed = plan->timeline != 0;
	if (!str_copy(plan->target, sizeof(plan->target),
		    json_path_or_empty(copy.document, COPY_TARGET)))
		fail("the request is malformed");
	close(step_lock(j, "expire"));
	repo_need(j, &copy.repo);
	if (plan->timeline == 0)
		timelines_refuse_ambiguity(&copy.repo);
	plan_make(&copy.repo, plan);
	if (postgres_major(j) != copy.repo.major)
		fail("the backup is of PostgreSQL %d, and postgresql.bin_dir has %d",
			copy.repo.major, postgres_major(j));
	describe(COPY_BACKUP, json_string(plan->backup));
}

static void save_document(const struct job *j)
{
	describe(COPY_PORT, json_string(PRIVATE_PORT));
	describe(COPY_USER, json_string(request_text(j, BACKUP_REQUEST_SUPERUSER)));
	describe(COPY_BIN_DIR, json_string(postgres_dir(j).s));
	json_auto_t *saved = json_copy(copy.document);
	json_object_set_new(saved, SAVED_REQUEST,
		json_pack("{s:s,s:O}", BACKUP_REQUEST_POSTGRES, postgres_program(j).s,
			BACKUP_REQUEST_SETTINGS, request_value(j, BACKUP_REQUEST_SETTINGS)));
	AUTO_FREE char *text = json_compact(saved);
	if (text == NULL)
		fail("out of memory");
	files_write(path_of("%s/" DOCUMENT_FILE, copy.top.s).s, text);
}

/* After a failure the worker runs the step that removes the files. */
void step_copy_restore(struct job *j)
{
	locate(j);
	scratch_lower_priority();
	copy.document = json_deep_copy(request_value(j, STEP_REQUEST_OPTIONS));
	copy.database = json_path_or_empty(copy.document, COPY_DATABASE);
	describe(COPY_DIRECTORY, text_json(copy.top.s));
	publish(COPY_RESTORING);
	remove_files();
	scratch_check_place(j);
	scratch_reclaim(j);
	/* A server that is killed then leaves nothing in /dev/shm. */
	json_object_set_new(request_value(j, BACKUP_REQUEST_SETTINGS), "dynamic_shared_memory_type",
		json_string("mmap"));
	make_plan(j);
	if (copy.database[0] != '\0')
		copy.left_out =
			manifest_other_databases(&copy.repo, copy.plan.backup, copy.database);
	restore_and_recover();
	if (copy.needs_left_out) {
		copy.left_out = (struct other_databases){ .oids = NULL };
		restore_and_recover();
	}
	save_document(j);
	respond_with(j, COPY_DOCUMENT, copy.document);
}

/* ---- serving ---- */

static bool load_document(struct job *j)
{
	AUTO(buf) text = BUF_INIT(OUTPUT_MAX);
	struct path file = path_of("%s/" DOCUMENT_FILE, copy.top.s);
	if (!files_exist(file.s))
		return false;
	if (!files_read(file.s, &text) || (copy.document = json_read_str(buf_str(&text))) == NULL)
		fail("could not read %s", file.s);
	json_object_update((json_t *)j->request, json_object_get(copy.document, SAVED_REQUEST));
	json_object_del(copy.document, SAVED_REQUEST);
	describe(COPY_HOST, json_string(j->sockets.s));
	respond_with(j, COPY_DOCUMENT, copy.document);
	return true;
}

static void on_term(int signo)
{
	(void)signo;
	stop_requested = true;
}

/* A postmaster that is killed cannot free its System V shared memory. */
static void stop_server(struct child *server)
{
	if (kill(server->pid, SIGINT) == 0 && !child_wait(server, STOP_MS) &&
		kill(server->pid, SIGQUIT) == 0 && !child_wait(server, STOP_MS))
		process_kill_descendants();
}

/* Runs until it is cancelled, or until the server exits. Without a copy it succeeds at once. */
void step_copy_serve(struct job *j)
{
	AUTO(buf) why = BUF_INIT(2 * LIMIT_PATH);
	bool running = false;
	locate(j);
	if (!files_exist(copy.top.s))
		return;
	if (!load_document(j)) {
		remove_files();
		fail("its restore or its removal was interrupted, because the agent has stopped");
	}
	scratch_lower_priority();
	publish(COPY_STARTING);
	/* A busy backend outlives a postmaster that is killed, and would hold the step's lock. */
	if (prctl(PR_SET_CHILD_SUBREAPER, 1) < 0 || signal(SIGTERM, on_term) == SIG_ERR)
		fail("could not adopt child processes: %m");
	struct path log = path_of("%s/postgres.log", copy.top.s);
	struct child server = replay_start_recovered(j, copy.data.s, log.s);
	while (!stop_requested && has_room(0, &why)) {
		if (child_wait(&server, 0))
			fail("its server has exited: see %s", log.s);
		if (!running && (running = replay_is_open(copy.data.s)))
			publish(COPY_RUNNING);
		wait_sleep(LOOK_MS);
	}
	/* The server may be what fills the volume, and a shutdown would write more. */
	if (!stop_requested)
		kill(server.pid, SIGQUIT);
	stop_server(&server);
	if (stop_requested)
		return;
	json_object_del(j->response, COPY_DOCUMENT);
	remove_files();
	fail("it was removed, because %s", buf_str(&why));
}

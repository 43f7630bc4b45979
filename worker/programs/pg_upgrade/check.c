/* The order of the check, and what it finds in the files and in the running server. See check.h. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/ext/json.h"
#include "worker/programs/pg_upgrade/check.h"

#define MB	    (INT64_C(1) << 20)
#define SPARE_BYTES (128 * MB)
#define STARTS_MS   1300 /* the upgrade starts and stops three more servers than its check */

/* ---- files ---- */

static void check_exchange(struct check *k)
{
	const struct job *j = k->j;
	struct path a = path_of("%s/a", k->dir.s), b = path_of("%s/b", k->dir.s);
	if (mkdir(j->work.s, 0700) < 0 && errno != EEXIST)
		fail("could not create %s: %m; the directory above the data directory must be writable",
			j->work.s);
	files_remove(k->dir.s);
	files_make_dir(k->dir.s, 0700);
	if (link(path_of("%s/PG_VERSION", j->data.s).s, a.s) < 0)
		fail("could not make a hard link from %s to %s: %m; the data directory must not be a mount point",
			j->data.s, j->work.s);
	files_write(b.s, "");
	if (renameat2(AT_FDCWD, a.s, AT_FDCWD, b.s, RENAME_EXCHANGE) < 0)
		report(k, LEVEL_ERROR,
			"the file system of %s cannot exchange two names atomically: %m",
			j->data.s);
	json_auto_t *taken = data_tablespaces(j->data.s, j->u.to);
	if (json_array_size(taken) > 0 && !files_exist(j->other.s))
		report(k, LEVEL_ERROR, "%s/%s exists already: remove it if no cluster uses it",
			j->data.s, json_string_value(json_array_get(taken, 0)));
}

static void check_free(struct check *k, const char *dir, int64_t need_bytes)
{
	struct statvfs fs;
	if (statvfs(dir, &fs) < 0)
		fail("could not read the free space of %s: %m", dir);
	int64_t free_bytes = (int64_t)(fs.f_bavail * fs.f_frsize);
	if (free_bytes < need_bytes)
		report(k, LEVEL_ERROR,
			"%s has %" PRId64 " MB free, and the upgrade needs %" PRId64 " MB", dir,
			free_bytes / MB, need_bytes / MB);
}

/* The new catalogs, their WAL, the dump of the schema and the pack; the data is linked. */
static void check_space(struct check *k)
{
	int64_t wal_bytes =
		k->catalog_bytes + 4 * (int64_t)data_control(k->j->data.s).wal_segment_size;
	check_free(k, k->j->data.s, 3 * k->catalog_bytes + wal_bytes + SPARE_BYTES);
	check_free(k, path_of("%s/pg_wal/", k->j->data.s).s, wal_bytes);
}

/* Purging Debian's package of a version runs pg_dropcluster for each of its clusters. */
static void check_debian_cluster(struct check *k)
{
	const char *root = getenv("PG_CLUSTER_CONF_ROOT");
	struct path version =
		path_of("%s/%d", root != NULL ? root : "/etc/postgresql", (int)k->j->u.from);
	json_auto_t *clusters = access(version.s, R_OK) == 0 ? files_list(version.s) : NULL;
	json_t *name;
	size_t i;
	json_array_foreach(clusters, i, name)
	{
		AUTO(buf) text = BUF_INIT(OUTPUT_MAX);
		struct path dir = path_of("%s/%s", version.s, json_string_value(name));
		if (files_read(path_of("%s/postgresql.conf", dir.s).s, &text) &&
			(strstr(buf_str(&text), path_of("'%s'", k->j->data.s).s) != NULL ||
				strstr(buf_str(&text),
					path_of("'%s'", request_text(k->j, STEP_REQUEST_DATA_DIR))
						.s) != NULL))
			report(k, LEVEL_WARNING,
				"%s names this data directory, so purging the package postgresql-%d would DELETE THE UPGRADED DATA: move that directory out of %s before you remove the package",
				dir.s, (int)k->j->u.from, version.s);
	}
}

/* ---- the running server ---- */

static bool is_member(const struct check *k, const char *name)
{
	json_t *member;
	size_t i;
	json_array_foreach(request_value(k->j, PGU_REQUEST_MEMBERS), i, member)
	{
		char slot[64];
		str_slot_name(json_string_value(member), slot);
		if (str_eq(slot, name) || str_eq_nocase(json_string_value(member), name))
			return true;
	}
	return false;
}

static void check_slots(struct check *k, PGconn *conn)
{
	PGresult *rows = sql_rows(conn, "SELECT slot_name, slot_type, active FROM "
					"pg_replication_slots WHERE NOT temporary");
	for (int i = 0; i < PQntuples(rows); i++) {
		const char *name = PQgetvalue(rows, i, 0);
		bool logical = str_eq(PQgetvalue(rows, i, 1), "logical");
		if (logical && k->j->u.from >= 17 && str_eq(PQgetvalue(rows, i, 2), "f"))
			report(k, LEVEL_ERROR,
				"logical slot %s has no consumer, and pg_upgrade refuses a slot with unread changes: start the consumer, or drop the slot",
				name);
		else if (logical && k->j->u.from < 17)
			report(k, LEVEL_WARNING,
				"logical slot %s will be lost: its consumer needs a new slot and snapshot",
				name);
		else if (!logical && !is_member(k, name))
			report(k, LEVEL_WARNING,
				"physical slot %s will be lost: its consumer needs a new base backup",
				name);
	}
	PQclear(rows);
}

static void check_outside_standbys(struct check *k, PGconn *conn)
{
	PGresult *rows = sql_rows(conn,
		"SELECT application_name, coalesce(host(client_addr), 'this host') "
		"FROM pg_stat_replication WHERE state NOT IN ('backup', 'startup') AND pid NOT IN "
		"(SELECT active_pid "
		"FROM pg_replication_slots WHERE slot_type = 'logical' AND active)");
	for (int i = 0; i < PQntuples(rows); i++) {
		if (!is_member(k, PQgetvalue(rows, i, 0)))
			report(k, LEVEL_WARNING,
				"%s at %s streams WAL and is not a member: a standby cluster does not follow the upgrade, and must be created again: run pgregentctl reinit CLUSTER --from-remote there afterwards",
				PQgetvalue(rows, i, 0), PQgetvalue(rows, i, 1));
	}
	PQclear(rows);
}

static void check_archiver(struct check *k, PGconn *conn)
{
	PGresult *rows =
		sql_rows(conn, "SELECT last_failed_wal FROM pg_stat_archiver WHERE "
			       "last_failed_time > coalesce(last_archived_time, '-infinity') AND "
			       "current_setting('archive_mode') <> 'off'");
	if (PQntuples(rows) > 0)
		report(k, LEVEL_WARNING,
			"archiving fails at %s, and the WAL of the old version is not archived after the upgrade: no backup will reach its last commits",
			PQgetvalue(rows, 0, 0));
	PQclear(rows);
}

static void check_subscriptions(struct check *k)
{
	json_auto_t *subscriptions = subscriptions_read(k->local);
	struct path obstacle = subscriptions_obstacle(subscriptions);
	if (obstacle.s[0] != '\0')
		report(k, LEVEL_ERROR, "%s", obstacle.s);
}

/* pg_upgrade refuses them too, but names none, and its check may not be able to log in. */
static void check_prepared_transactions(struct check *k, PGconn *conn)
{
	PGresult *rows = sql_rows(conn, "SELECT quote_literal(gid), database FROM "
					"pg_prepared_xacts ORDER BY prepared LIMIT 1");
	if (PQntuples(rows) > 0)
		report(k, LEVEL_ERROR,
			"the prepared transaction %s of database %s cannot be upgraded: let its manager end it, or run COMMIT PREPARED or ROLLBACK PREPARED. pg_prepared_xacts lists all",
			PQgetvalue(rows, 0, 0), PQgetvalue(rows, 0, 1));
	PQclear(rows);
}

static void check_access_to_leader(struct check *k)
{
	AUTO(buf) why = BUF_INIT(4096);
	PGconn *conn = sql_leader(k->j, &why);
	if (conn == NULL)
		report(k, LEVEL_WARNING,
			"this replica will need a full base backup, because it cannot read files on the leader as the rewind user or the superuser: %s",
			buf_str(&why));
	PQfinish(conn);
}

/* ---- the scratch cluster ---- */

static int64_t check_with_pg_upgrade(struct check *k)
{
	AUTO(buf) why = BUF_INIT(OUTPUT_MAX);
	int64_t began_ms = clock_boot_ms();
	enum verdict verdict = cluster_check(k->j, k->old, k->scratch.s, &why);
	if (verdict == VERDICT_BAD)
		report(k, LEVEL_ERROR, "pg_upgrade --check: %s", buf_str(&why));
	else if (verdict == VERDICT_NO_LOGIN)
		report(k, LEVEL_WARNING,
			"pg_upgrade --check cannot log in over the Unix socket, so its checks run only while writes are paused: %s",
			buf_str(&why));
	return clock_boot_ms() - began_ms;
}

void step_check(struct job *j)
{
	struct check k = { .j = j,
		.local = request_value(j, STEP_REQUEST_LOCAL),
		.leads = request_flag(j, PGU_REQUEST_LEADS) };
	json_object_set_new(j->response, PGU_FIELD_FINDINGS, k.findings.list = json_array());
	k.dir = path_of("%s/check", j->work.s);
	k.scratch = path_of("%s/data", k.dir.s);
	programs_need(j);
	json_object_set_new(j->response, PGU_FIELD_FROM, json_integer(j->u.from));
	json_object_set_new(j->response, PGU_FIELD_BIN_DIR, json_string(j->new_bin.s));
	data_refuse_mounts(j);
	check_exchange(&k);
	check_debian_cluster(&k);
	PGconn *conn = sql_connect(k.local, NULL);
	check_outside_standbys(&k, conn);
	if (k.leads) {
		check_slots(&k, conn);
		check_subscriptions(&k);
		check_prepared_transactions(&k, conn);
		check_archiver(&k, conn);
	} else {
		check_access_to_leader(&k);
	}
	PQfinish(conn);
	k.old = cluster_describe(j);
	k.scratch_words = json_pack("{s:s,s:s,s:s,s:s}", "host", j->sockets.s, "port", PRIVATE_PORT,
		"user", json_path_str(k.old, "user"), "dbname", "postgres");
	cluster_create(j, k.old, k.scratch.s, NULL);
	check_archive(&k);
	int64_t starts_ms = k.leads ? check_with_pg_upgrade(&k) + STARTS_MS : 0;
	rehearsal_start(&k);
	check_databases(&k);
	check_space(&k);
	if (k.leads)
		check_owner_code(&k);
	bool trial = k.leads && k.findings.errors == 0 && !option_flag(j, PGU_OPTION_SKIP_TRIAL);
	int64_t restore_ms = trial ? check_restore(&k) : 0;
	if (restore_ms > 0)
		json_object_set_new(
			j->response, PGU_FIELD_PAUSE_MS, json_integer(starts_ms + restore_ms));
	rehearsal_stop(&k);
	json_decref(k.old);
	json_decref(k.scratch_words);
}

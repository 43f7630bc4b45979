/* A replica makes its new data directory from the leader's pack and its own old files; see pack.h.
 * That is sound only if the old files are exactly at the leader's shutdown checkpoint. They then
 * differ from the leader's as those of any standby do: in hint bits, in the free space map, and in
 * pages that were never logged. Any doubt fails the step, and the replica takes a base backup. Part
 * of pgregent-pgupgrade. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "worker/programs/files/crc32c.h"
#include "worker/programs/files/datadir.h"
#include "worker/programs/pg_upgrade/pack.h"
#include "worker/programs/pg_upgrade/upgrade.h"

#define CHUNK_BYTES	 "4194304"
#define CHECKPOINT_BYTES 256 /* the record, and a page header within it */

struct reader {
	const struct job *j;
	const char *at, *end;
	mode_t dir_mode, file_mode;
	unsigned linked;
};

/* A standby that shuts down makes a restartpoint at the last checkpoint that it has replayed, and
 * writes all its buffers. The minimum recovery point shows that it has replayed nothing later. */
static void prove_replay(const struct job *j)
{
	struct pg_control c = data_control(j->data.s);
	char have[20], want[20];
	str_from_lsn(c.checkpoint_lsn, have);
	str_from_lsn(j->u.checkpoint, want);
	if (datadir_user(j->data.s) != 0)
		fail_for_now("PostgreSQL still runs in %s", j->data.s);
	if (!c.valid || !str_eq(path_of("%" PRIu64, c.system_id).s, j->u.old_system_id))
		fail("not linking: pg_control is not of the old database system");
	if (c.checkpoint_lsn != j->u.checkpoint || c.checkpoint_redo != j->u.checkpoint ||
		c.checkpoint_tli != j->u.timeline ||
		c.min_recovery_lsn > j->u.checkpoint + CHECKPOINT_BYTES)
		fail("not linking: this replica is at checkpoint %s of timeline %" PRIu32
		     ", not at the shutdown checkpoint %s of timeline %" PRId64,
			have, c.checkpoint_tli, want, j->u.timeline);
	if (c.state != PG_DB_SHUTDOWNED_IN_RECOVERY ||
		files_exist(path_of("%s/backup_label", j->data.s).s))
		fail("not linking: this replica was not shut down cleanly");
}

/* ---- fetching ---- */

static PGconn *connect_leader(const struct job *j)
{
	AUTO(buf) why = BUF_INIT(4096);
	PGconn *conn = sql_leader(j, &why);
	if (conn != NULL)
		return conn;
	const char *text = buf_str(&why);
	if (strstr(text, "pg_hba.conf") != NULL || strstr(text, "authentication failed") != NULL)
		fail("not linking: the leader admits neither the rewind user nor the superuser: %s",
			text);
	fail_for_now("could not read files on the leader: %s", text);
}

static PGresult *ask(PGconn *conn, const char *query, const char *argument)
{
	struct sql_params params = { .values = &argument, .count = 1, .binary_result = true };
	PGresult *res = sql_run_params(conn, query, params, WAIT_FOREVER);
	if (PQresultStatus(res) != PGRES_TUPLES_OK || PQntuples(res) != 1)
		fail_for_now("could not read files on the leader: %s", PQerrorMessage(conn));
	return res;
}

static size_t fetch(PGconn *conn, int fd, const char *path)
{
	for (size_t size = 0;;) {
		PGresult *res = ask(conn,
			"SELECT pg_read_binary_file('" PACK_FILE "', $1::int8, " CHUNK_BYTES
			", true)",
			path_of("%zu", size).s);
		size_t n = (size_t)PQgetlength(res, 0, 0);
		if (PQgetisnull(res, 0, 0))
			fail("not linking: the leader no longer has the catalogs of the upgrade");
		write_all(fd, PQgetvalue(res, 0, 0), n, path);
		PQclear(res);
		if (n == 0)
			return size;
		size += n;
	}
}

static void check_pack(const struct job *j, PGconn *conn, const char *bytes, size_t size)
{
	struct pack_head head;
	uint32_t crc;
	memcpy(&head, bytes, sizeof(head));
	memcpy(&crc, bytes + size - sizeof(crc), sizeof(crc));
	if (crc != crc32c(0, bytes, size - sizeof(crc)) ||
		memcmp(head.magic, PACK_MAGIC, sizeof(PACK_MAGIC)) != 0)
		fail("not linking: the leader's file " PACK_FILE " is damaged");
	if (head.id != (uint64_t)j->u.id || head.old_checkpoint != j->u.checkpoint ||
		head.old_system_id != strtoull(j->u.old_system_id, NULL, 10) ||
		head.new_system_id != strtoull(j->u.new_system_id, NULL, 10))
		fail("not linking: the leader's file " PACK_FILE " is of another upgrade");
	PGresult *res = ask(conn, "SELECT (pg_stat_file($1, true)).size",
		path_of("pg_wal/%.24s", head.segment).s);
	if (PQgetisnull(res, 0, 0))
		fail("not linking: the leader no longer has the WAL since the upgrade");
	PQclear(res);
}

/* ---- entries ---- */

static const char *take(struct reader *r, uint64_t len)
{
	const char *at = r->at;
	if (len > (uint64_t)(r->end - at))
		fail("not linking: the pack ends within an entry");
	r->at += len;
	return at;
}

static const char *take_name(struct reader *r, uint16_t len)
{
	const char *name = take(r, len);
	if (len == 0 || name[len - 1] != '\0' || name[0] == '/' || strstr(name, "..") != NULL)
		fail("not linking: the pack has an invalid file name");
	return name;
}

static void make_outside(const struct reader *r, const char *name, const char *path)
{
	struct path old = path_of("%s/%s", r->j->data.s, name), target;
	struct stat st;
	ssize_t n = readlink(old.s, target.s, sizeof(target.s) - 1);
	if (stat(old.s, &st) < 0)
		fail("not linking: could not read %s: %m", old.s);
	if (n < 0) {
		files_make_dir(path, r->dir_mode);
		return;
	}
	target.s[n] = '\0';
	bool wal = str_eq(name, "pg_wal") && data_wal_dir(r->j, &target);
	if (target.s[0] != '/')
		fail("not linking: %s is a relative link", old.s);
	if (wal && mkdir(target.s, r->dir_mode) < 0 &&
		(errno != EEXIST || rmdir(target.s) < 0 || mkdir(target.s, r->dir_mode) < 0))
		fail("not linking: could not create %s: %m", target.s);
	if (symlink(target.s, path) < 0)
		fail("not linking: could not create %s: %m", path);
}

/* The zeros are allocated, because PostgreSQL expects that a WAL segment needs no more space. */
static void make_file(struct reader *r, const struct pack_entry *e, const char *path)
{
	AUTO_FD fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, r->file_mode);
	if (fd < 0)
		fail("not linking: could not create %s: %m", path);
	write_all(fd, take(r, e->stored), e->stored, path);
	if (e->size > e->stored && (errno = posix_fallocate(fd, 0, (off_t)e->size)) != 0)
		fail("not linking: could not extend %s: %m", path);
}

/* A primary extends a relation without WAL, so either side may have more pages at the end. A page
 * that WAL has touched must exist on both. A missing map only costs time until the next VACUUM. */
static void make_link(
	struct reader *r, const struct pack_entry *e, const char *source, const char *path)
{
	struct path old = path_of("%s/%s", r->j->data.s, source);
	struct stat st;
	bool main_fork = e->kind == PACK_MAIN_FORK;
	if (lstat(old.s, &st) < 0) {
		bool empty_segment = e->stored == 0 && strchr(strrchr(path, '/'), '.') != NULL;
		if (errno == ENOENT && (!main_fork || empty_segment))
			return;
		fail("not linking: could not read %s: %m", old.s);
	}
	uint64_t size = (uint64_t)st.st_size;
	if (!S_ISREG(st.st_mode) ||
		(main_fork && (size < e->stored || (size > e->size && pack_logged_bytes(old.s,
									      size) > e->size))))
		fail("not linking: %s has %" PRIu64 " bytes, and the leader's file %" PRIu64, old.s,
			size, e->size);
	if (link(old.s, path) < 0)
		fail("not linking: could not link %s: %m", old.s);
	r->linked++;
}

static void apply_entry(struct reader *r)
{
	struct pack_entry e;
	memcpy(&e, take(r, sizeof(e)), sizeof(e));
	const char *name = take_name(r, e.name_bytes), *source = take_name(r, e.source_bytes);
	struct path path = path_of("%s/%s", r->j->other.s, name);
	switch (e.kind) {
	case PACK_DIRECTORY:
		if (mkdir(path.s, r->dir_mode) < 0)
			fail("not linking: could not create %s: %m", path.s);
		break;
	case PACK_OUTSIDE: make_outside(r, name, path.s); break;
	case PACK_FILE_DATA: make_file(r, &e, path.s); break;
	case PACK_MAIN_FORK:
	case PACK_MAP_FORK: make_link(r, &e, source, path.s); break;
	default: fail("not linking: the pack has an entry of unknown kind %" PRIu32, e.kind);
	}
}

/* PG_VERSION comes first: it tells a later step what to remove from the tablespaces. */
static struct reader begin_directory(struct job *j)
{
	struct stat st;
	step_discard(j);
	json_auto_t *taken = data_tablespaces(j->data.s, j->u.to);
	if (json_array_size(taken) > 0)
		fail("not linking: %s/%s exists already", j->data.s,
			json_string_value(json_array_get(taken, 0)));
	if (stat(j->data.s, &st) < 0)
		fail("could not read %s: %m", j->data.s);
	files_make_dir(j->work.s, 0700);
	files_make_dir(j->other.s, 0700);
	files_write(path_of("%s/PG_VERSION", j->other.s).s, path_of("%d\n", (int)j->u.to).s);
	return (struct reader){
		.j = j, .dir_mode = st.st_mode & 0750, .file_mode = st.st_mode & 0640
	};
}

/* The pack stays in the new directory, for the other replicas if this one comes to lead. */
void step_follow(struct job *j)
{
	if (data_major(j->data.s) == j->u.to)
		return;
	prove_replay(j);
	data_refuse_mounts(j);
	if (!programs_find(j, j->u.to, &j->new_bin))
		fail_for_now("could not find the programs of PostgreSQL %d", (int)j->u.to);
	PGconn *conn = connect_leader(j);
	struct reader r = begin_directory(j);
	struct path pack = path_of("%s/" PACK_FILE, j->other.s);
	AUTO_FD fd = open(pack.s, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, r.file_mode);
	if (fd < 0)
		fail("not linking: could not create %s: %m", pack.s);
	size_t size = fetch(conn, fd, pack.s);
	if (size < sizeof(struct pack_head) + sizeof(uint32_t))
		fail("not linking: the leader's file " PACK_FILE " is damaged");
	char *bytes = mmap(NULL, size, PROT_READ, MAP_PRIVATE, fd, 0);
	if (bytes == MAP_FAILED)
		fail("not linking: could not read %s: %m", pack.s);
	check_pack(j, conn, bytes, size);
	PQfinish(conn);
	r.at = bytes + sizeof(struct pack_head);
	r.end = bytes + size - sizeof(uint32_t);
	while (r.at < r.end)
		apply_entry(&r);
	munmap(bytes, size);
	/* pg_checksums changes one member at a time, and streaming does not notice. */
	if (data_control(j->other.s).checksum_version > data_control(j->data.s).checksum_version)
		fail("not linking: the leader has data checksums, and this replica has none");
	files_write(path_of("%s/standby.signal", j->other.s).s, "");
	data_complete(j);
	data_exchange(j);
	json_object_set_new(j->response, STEP_FIELD_DONE,
		json_sprintf("linked %u files and fetched %zu kB", r.linked, size / 1024));
}

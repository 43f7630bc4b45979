/* Writing the pack on the leader; see pack.h. pg_upgrade --link gives a file of the new directory
 * the inode of an old one. Such a file is named instead of packed, unless it has changed since the
 * shutdown checkpoint. Part of pgregent-pgupgrade. */
#include "worker/programs/pg_upgrade/pack.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "worker/programs/files/crc32c.h"
#include "worker/programs/pg_upgrade/upgrade.h"

#define PAGE_BYTES 8192

struct old_file {
	dev_t device;
	ino_t inode;
	off_t size;
	struct timespec modified;
	char *name;
};

struct old_files {
	struct old_file *rows;
	size_t count, room;
};

struct writer {
	const struct job *j;
	const struct old_files *old;
	struct path path;
	FILE *file;
	uint32_t crc;
};

uint64_t pack_logged_bytes(const char *path, uint64_t size)
{
	uint64_t end = size - size % PAGE_BYTES, lsn = 0;
	AUTO_FD fd = end > 0 ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	for (; end > 0; end -= PAGE_BYTES) {
		if (pread(fd, &lsn, sizeof(lsn), (off_t)(end - PAGE_BYTES)) != sizeof(lsn))
			fail("could not read %s: %m", path);
		if (lsn != 0)
			break;
	}
	return end;
}

/* ---- the old files ---- */

static int by_inode(const void *a, const void *b)
{
	const struct old_file *x = a, *y = b;
	if (x->device != y->device)
		return x->device < y->device ? -1 : 1;
	return x->inode < y->inode ? -1 : x->inode > y->inode;
}

static void note_old(const char *path, const char *name, const struct stat *st, void *arg)
{
	struct old_files *old = arg;
	if (!S_ISREG(st->st_mode))
		return;
	if (old->count == old->room) {
		old->room = old->room * 2 + 1024;
		old->rows = reallocarray(old->rows, old->room, sizeof(*old->rows));
	}
	char *copy = strdup(name);
	if (old->rows == NULL || copy == NULL)
		fail("could not list %s: out of memory", path);
	old->rows[old->count++] =
		(struct old_file){ st->st_dev, st->st_ino, st->st_size, st->st_mtim, copy };
}

struct old_files *pack_list_old(const struct job *j)
{
	struct old_files *old = calloc(1, sizeof(*old));
	json_auto_t *tablespaces = data_tablespaces(j->data.s, j->u.from);
	json_t *name;
	size_t i;
	if (old == NULL)
		fail("could not list %s: out of memory", j->data.s);
	files_walk(j->data.s, "base", note_old, old);
	json_array_foreach(tablespaces, i, name)
	{
		files_walk(j->data.s, json_string_value(name), note_old, old);
	}
	qsort(old->rows, old->count, sizeof(*old->rows), by_inode);
	return old;
}

/* A file that pg_upgrade has made may have the inode of an old one that was deleted meanwhile. */
static const char *unchanged_source(const struct writer *w, const struct stat *st)
{
	struct old_file key = { .device = st->st_dev, .inode = st->st_ino };
	const struct old_file *old =
		bsearch(&key, w->old->rows, w->old->count, sizeof(key), by_inode);
	return old != NULL && st->st_nlink > 1 && old->size == st->st_size &&
			       old->modified.tv_sec == st->st_mtim.tv_sec &&
			       old->modified.tv_nsec == st->st_mtim.tv_nsec
		       ? old->name
		       : NULL;
}

/* ---- entries ---- */

static void put(struct writer *w, const void *bytes, size_t len)
{
	w->crc = crc32c(w->crc, bytes, len);
	if (fwrite(bytes, 1, len, w->file) != len)
		fail("could not write %s: %m", w->path.s);
}

static void put_entry(struct writer *w, struct pack_entry e, const char *name, const char *source)
{
	if (strlen(name) >= LIMIT_PATH || strlen(source) >= LIMIT_PATH)
		fail("a path is longer than %d bytes: %.200s", LIMIT_PATH - 1, name);
	e.name_bytes = (uint16_t)(strlen(name) + 1);
	e.source_bytes = (uint16_t)(strlen(source) + 1);
	put(w, &e, sizeof(e));
	put(w, name, e.name_bytes);
	put(w, source, e.source_bytes);
}

/* The WAL segment is nearly all zeros. */
static void put_data(struct writer *w, const char *path, const char *name, size_t size)
{
	static const char zeros[PAGE_BYTES];
	AUTO_FD fd = size > 0 ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	char *bytes = size > 0 ? mmap(NULL, size, PROT_READ, MAP_PRIVATE, fd, 0) : NULL;
	size_t stored = size;
	if (bytes == MAP_FAILED)
		fail("could not read %s: %m", path);
	while (stored >= PAGE_BYTES && memcmp(bytes + stored - PAGE_BYTES, zeros, PAGE_BYTES) == 0)
		stored -= PAGE_BYTES;
	put_entry(w, (struct pack_entry){ .kind = PACK_FILE_DATA, .size = size, .stored = stored },
		name, "");
	if (bytes != NULL) {
		put(w, bytes, stored);
		munmap(bytes, size);
	}
}

/* A standby has only the init fork of an unlogged relation, and makes the rest at its promotion. */
static bool is_unlogged_data(const char *path)
{
	const char *file = strrchr(path, '/') + 1;
	size_t digits = strspn(file, "0123456789");
	return digits > 0 && !str_starts(file + digits, "_init") &&
	       files_exist(path_of("%.*s_init", (int)((size_t)(file - path) + digits), path).s);
}

static void put_file(struct writer *w, const char *path, const char *name, const struct stat *st)
{
	bool relation = str_starts(name, "base/") || str_starts(name, "pg_tblspc/");
	if (relation && is_unlogged_data(path))
		return;
	const char *source = relation ? unchanged_source(w, st) : NULL, *file = strrchr(path, '/');
	if (source == NULL) {
		put_data(w, path, name, (size_t)st->st_size);
		return;
	}
	struct pack_entry e = { .kind = PACK_MAP_FORK, .size = (uint64_t)st->st_size };
	if (strstr(file, "_fsm") == NULL && strstr(file, "_vm") == NULL) {
		e.kind = PACK_MAIN_FORK;
		e.stored = pack_logged_bytes(path, e.size);
	}
	put_entry(w, e, name, source);
}

/* As in a base backup. At the top a replica keeps its own files, and writes PG_VERSION itself. */
static bool is_left_out(const char *name, const struct stat *st)
{
	static const char *const prefixes[] = { "pg_upgrade_output.d", "pg_replslot/", "pg_stat/",
		"pg_stat_tmp/", "pg_wal/archive_status/" };
	for (unsigned i = 0; i < ARRAY_LEN(prefixes); i++) {
		if (str_starts(name, prefixes[i]))
			return true;
	}
	return (S_ISREG(st->st_mode) && strchr(name, '/') == NULL) ||
	       str_ends(name, "/pg_internal.init");
}

static void visit(const char *path, const char *name, const struct stat *st, void *arg)
{
	struct writer *w = arg;
	bool tablespace = str_starts(name, "pg_tblspc/") && strchr(name + 10, '/') == NULL;
	if (is_left_out(name, st))
		return;
	if (tablespace || str_eq(name, "pg_wal"))
		put_entry(w, (struct pack_entry){ .kind = PACK_OUTSIDE }, name, "");
	else if (S_ISDIR(st->st_mode))
		put_entry(w, (struct pack_entry){ .kind = PACK_DIRECTORY }, name, "");
	else if (S_ISREG(st->st_mode))
		put_file(w, path, name, st);
	else
		fail("%s is neither a file nor a directory", path);
}

/* The first walk has named the link, and has not followed it. */
static void visit_below(const char *path, const char *name, const struct stat *st, void *arg)
{
	if (!str_eq(name, "pg_wal"))
		visit(path, name, st, arg);
}

static bool is_link(const struct job *j, const char *name, size_t len)
{
	struct stat st;
	return lstat(path_of("%s/%.*s", j->other.s, (int)len, name).s, &st) == 0 &&
	       S_ISLNK(st.st_mode);
}

static void put_head(struct writer *w)
{
	struct pg_control control = data_control(w->j->other.s);
	if (!control.valid || control.state != PG_DB_SHUTDOWNED || control.wal_segment_size == 0)
		fail("pg_upgrade has not left a cleanly stopped cluster in %s", w->j->other.s);
	struct pack_head head = { .magic = PACK_MAGIC,
		.id = (uint64_t)w->j->u.id,
		.old_system_id = strtoull(w->j->u.old_system_id, NULL, 10),
		.new_system_id = control.system_id,
		.old_checkpoint = w->j->u.checkpoint };
	snprintf(head.segment, sizeof(head.segment), "%08" PRIX32 "%08" PRIX32 "%08" PRIX32,
		control.checkpoint_tli, (uint32_t)(control.checkpoint_lsn >> 32),
		(uint32_t)control.checkpoint_lsn / control.wal_segment_size);
	put(w, &head, sizeof(head));
}

void pack_write(const struct job *j, struct old_files *old)
{
	struct writer w = { .j = j, .old = old, .path = path_of("%s/" PACK_FILE, j->other.s) };
	json_auto_t *outside = data_tablespaces(j->other.s, j->u.to);
	json_t *entry;
	size_t i;
	if ((w.file = fopen(w.path.s, "wxe")) == NULL)
		fail("could not create %s: %m", w.path.s);
	put_head(&w);
	files_walk(j->other.s, "", visit, &w);
	json_array_append_new(outside, json_string("pg_wal"));
	json_array_foreach(outside, i, entry)
	{
		const char *name = json_string_value(entry), *slash = strrchr(name, '/');
		if (is_link(j, name, slash != NULL ? (size_t)(slash - name) : strlen(name)))
			files_walk(j->other.s, name, visit_below, &w);
	}
	uint32_t crc = w.crc;
	put(&w, &crc, sizeof(crc));
	if (fclose(w.file) != 0)
		fail("could not write %s: %m", w.path.s);
	for (i = 0; i < old->count; i++)
		free(old->rows[i].name);
	free(old->rows);
	free(old);
}

/* See rewind_space.h. Worker process. The queries use only what a rewind user has been granted. */
#include "worker/postgres/operations/rewind/rewind_space.h"

#include <inttypes.h>
#include <string.h>

#include "common/core/ipc/files_msgs.h"
#include "common/core/log.h"
#include "common/core/str.h"

#define FILES_MS   30000
#define MEASURE_MS 600000 /* for the sizes of all relation files */
#define ENTRY_LEN  25	  /* of a segment in the answer to FILES_LIST: a letter and the name */

/* pg_rewind copies every segment of the source, also recycled ones. One that exists here under the
 * same name is overwritten and needs no space. Before version 14 it removes all other local
 * segments first, so their space counts too, unless they still wait for archiving. */
static void query_wal(struct seq_rewind_space *s)
{
	AUTO(buf) names = BUF_INIT(FILES_LIST_MAX * (ENTRY_LEN + 1));
	const struct buf *list = &s->co.data;
	char lsn[20];
	for (size_t at = 0, len; s->co.ok && at < list->len; at += len + 1) {
		len = strnlen(list->data + at, list->len - at);
		if (len == ENTRY_LEN && strspn(list->data + at + 1, "0123456789ABCDEF") == len - 1)
			buf_addf(&names, "%.*s,", ENTRY_LEN - 1, list->data + at + 1);
	}
	str_from_lsn(s->local_lsn, lsn);
	bool removes_first = s->p->major < 14 && s->space.unarchived == 0;
	const char *args[] = { buf_str(&names), lsn, removes_first ? "t" : "f" };
	co_sql(&s->co, &s->p->remote,
		"SELECT greatest(0, pg_catalog.count(*) FILTER (WHERE here IS NULL) -"
		" pg_catalog.count(*) FILTER (WHERE there IS NULL AND $3::bool)), greatest(0,"
		" pg_catalog.pg_wal_lsn_diff(pg_catalog.pg_current_wal_lsn(), $2::pg_lsn))::bigint"
		" FROM pg_catalog.pg_ls_dir('pg_wal', true, false) there"
		" FULL JOIN pg_catalog.unnest(pg_catalog.string_to_array($1, ',')) here"
		" ON here = there WHERE coalesce(there, here) ~ '^[0-9A-F]{24}(.partial)?$'",
		args, 3, FILES_MS);
}

static void query_data_size(struct seq_rewind_space *s)
{
	co_sql(&s->co, &s->p->remote,
		"SELECT "
		"pg_catalog.sum((pg_catalog.pg_stat_file('base/' || d || '/' || f, "
		"true)).size)::bigint FROM pg_catalog.pg_ls_dir('base', true, false) d,"
		" pg_catalog.pg_ls_dir('base/' || d, true, false) f",
		NULL, 0, MEASURE_MS);
}

static int64_t column(const struct co *co, int index)
{
	int64_t n = 0;
	bool there = co->ok && PQntuples(co->res) == 1 && PQnfields(co->res) > index;
	return there && str_to_i64(PQgetvalue(co->res, 0, index), &n) ? n : 0;
}

static bool is_short(struct seq_rewind_space *s, int64_t growth_bytes, struct space_shortage *out)
{
	s->need = space_need_of_rewind(&s->space, s->missing_segments, growth_bytes);
	return space_is_short(&s->space, &s->need, out);
}

/* An error of the server has an SQLSTATE. Without one, the connection has failed. */
static bool source_lost(struct seq_rewind_space *s)
{
	if (s->co.ok || s->co.code != ANSWER_FAILED || s->co.sqlstate[0] != '\0')
		return false;
	s->need = (struct space_need){ 0 };
	return true;
}

void seq_rewind_space_step(struct co *co)
{
	struct seq_rewind_space *s = (struct seq_rewind_space *)co;
	struct space_shortage lack;
	CO_BEGIN(co);
	co_files(co, FILES_SPACE, 0, 0, 0, NULL, 0, FILES_MS);
	CO_WAIT(co);
	if (!co->ok || co->data.len != sizeof(s->space))
		CO_RETURN(co, true, "free space is not known");
	memcpy(&s->space, co->data.data, sizeof(s->space));
	co_files(co, FILES_LIST, 0, 0, 0, "pg_wal", sizeof("pg_wal"), FILES_MS);
	CO_WAIT(co);
	query_wal(s);
	CO_WAIT(co);
	if (source_lost(s))
		CO_RETURN(co, false, "lost the connection to the leader: %s", co->note);
	if (!co->ok)
		log_warning("could not find out how much WAL pg_rewind will copy: %s", co->note);
	s->missing_segments = column(co, 0);
	s->growth_bytes = column(co, 1);
	/* Relations have grown by about the WAL since the local checkpoint at most. Only if that
	 * much is not free, the sizes of all files are worth their time. */
	if (!is_short(s, s->growth_bytes, &lack))
		CO_RETURN(co, true, "enough space");
	co_sql(co, &s->p->remote, "SET statement_timeout = 0", NULL, 0, FILES_MS);
	CO_WAIT(co);
	query_data_size(s);
	CO_WAIT(co);
	if (source_lost(s))
		CO_RETURN(co, false, "lost the connection to the leader: %s", co->note);
	s->source_bytes = column(co, 0);
	co_files(co, FILES_SIZE, 0, 0, 0, "base", sizeof("base"), MEASURE_MS);
	CO_WAIT(co);
	if (!co->ok || s->source_bytes < co->value)
		s->growth_bytes = 0;
	else if (s->source_bytes - co->value < s->growth_bytes)
		s->growth_bytes = s->source_bytes - co->value;
	if (is_short(s, s->growth_bytes, &lack))
		CO_RETURN(co, false,
			"the %s volume has too little space, free_bytes=%" PRId64
			" needed_bytes=%" PRId64,
			lack.volume, lack.free_bytes, lack.needed_bytes);
	CO_END(co);
}

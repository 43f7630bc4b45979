/* See reset_check.h. Worker process. */
#include "worker/postgres/operations/wal/reset_check.h"

#include <errno.h>
#include <string.h>

#include "common/core/log.h"
#include "common/core/str.h"

#define FILES_MS  30000
#define SQL_MS	  5000
#define LSN_BYTES 20

/* The long page header that begins a segment, and the beginning of the record after it. */
struct segment_head {
	uint16_t magic, info;
	uint32_t timeline;
	uint64_t page_lsn;
	uint32_t continued_bytes, padding;
	uint64_t system_id;
	uint32_t segment_bytes, page_bytes;
	uint32_t record_bytes, xid;
	uint64_t previous_lsn;
};
_Static_assert(sizeof(struct segment_head) == 56, "the query reads as many bytes");

/* pg_resetwal removes all segments, so the one that it writes is the oldest from then on. */
static const char oldest_head_sql[] =
	"SELECT pg_catalog.encode(pg_catalog.pg_read_binary_file('pg_wal/' || f, 0, 56, true),"
	" 'hex') FROM (SELECT f FROM pg_catalog.pg_ls_dir('pg_wal', true, false) f"
	" WHERE f ~ '^[0-9A-F]{24}$' ORDER BY pg_catalog.substr(f, 9) COLLATE \"C\","
	" f COLLATE \"C\" LIMIT 1) oldest";

/* Only initdb and pg_resetwal write a record that follows no other. 0: the segment has none. */
static uint64_t reset_lsn_of(const char *hex)
{
	struct segment_head head;
	unsigned char *bytes = (unsigned char *)&head;
	if (strlen(hex) != 2 * sizeof(head))
		return 0;
	for (size_t i = 0; i < sizeof(head); i++)
		bytes[i] = (unsigned char)(str_hex_digit(hex[2 * i]) * 16 +
					   str_hex_digit(hex[2 * i + 1]));
	return head.continued_bytes == 0 && head.record_bytes != 0 && head.previous_lsn == 0
		       ? head.page_lsn
		       : 0;
}

/* A login or a privilege that is missing would be so at every attempt, and a cluster without
 * pg_rewind needs neither. */
static bool is_denied(const struct co *co)
{
	return str_starts(co->sqlstate, "28") || str_starts(co->sqlstate, "42");
}

static void remember(struct seq_reset_check *s)
{
	char lsn[LSN_BYTES];
	str_from_lsn(s->reset_lsn, lsn);
	s->text = (struct buf)BUF_INIT(LSN_BYTES);
	buf_adds(&s->text, lsn);
	s->put = (struct seq_put){ .path = RESET_FILE, .text = &s->text, .mode = 0600 };
	co_call(&s->co, &s->put.co, seq_put_step);
}

void seq_reset_check_step(struct co *co)
{
	struct seq_reset_check *s = (struct seq_reset_check *)co;
	CO_BEGIN(co);
	co_read(co, RESET_FILE, 0, LSN_BYTES, FILES_MS);
	CO_WAIT(co);
	if (!co->ok && co->sys_errno != ENOENT)
		CO_RETURN(co, false, "could not read " RESET_FILE ": %s", co->note);
	if (!co->ok || !str_to_lsn(buf_str(&co->data), &s->reset_lsn) ||
		s->reset_lsn <= s->redo_lsn) {
		s->reset_lsn = s->lost_lsn;
		if (s->reset_lsn <= s->redo_lsn && s->conn != NULL) {
			co_sql(co, s->conn, oldest_head_sql, NULL, 0, SQL_MS);
			CO_WAIT(co);
			if (!co->ok)
				CO_RETURN(co, !co->cancelled && is_denied(co),
					"could not read pg_wal of %s: %s", s->leader, co->note);
			if (PQntuples(co->res) != 1 || PQgetisnull(co->res, 0, 0))
				CO_RETURN(co, false, "%s is just removing WAL segments", s->leader);
			s->reset_lsn = reset_lsn_of(PQgetvalue(co->res, 0, 0));
		}
		if (s->reset_lsn <= s->redo_lsn)
			CO_RETURN(co, true, "done");
		remember(s);
		CO_WAIT(co);
		buf_done(&s->text);
		if (!co->ok)
			log_warning("could not write " RESET_FILE ": %s", co->note);
	}
	s->found = true;
	CO_RETURN(co, false,
		"%s has lost WAL of its own, by pg_resetwal or by damage, so only this member may have the last commits: save them before pgregentctl reinit",
		s->leader);
	CO_END(co);
}

/* See reset_check.h. Worker process. */
#include "worker/postgres/operations/wal/reset_check.h"

#include <errno.h>
#include <stddef.h>
#include <string.h>

#include "common/core/ipc/files_msgs.h"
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
	if (strlen(hex) < 2 * sizeof(head))
		return 0;
	for (size_t i = 0; i < sizeof(head); i++)
		bytes[i] = (unsigned char)(str_hex_digit(hex[2 * i]) * 16 +
					   str_hex_digit(hex[2 * i + 1]));
	return head.continued_bytes == 0 && head.record_bytes != 0 && head.previous_lsn == 0
		       ? head.page_lsn
		       : 0;
}

static struct seq_reset_check *check_of(struct co *part)
{
	return (struct seq_reset_check *)((char *)part - offsetof(struct seq_reset_check, part));
}

/* Sets reset_lsn to what an earlier check has stored. */
static void recall_step(struct co *co)
{
	struct seq_reset_check *s = check_of(co);
	CO_BEGIN(co);
	co_read(co, RESET_FILE, 0, LSN_BYTES, FILES_MS);
	CO_WAIT(co);
	if (!co->ok && co->sys_errno != ENOENT)
		CO_RETURN(co, false, "could not read " RESET_FILE ": %s", co->note);
	if (co->ok && !str_to_lsn(buf_str(&co->data), &s->reset_lsn))
		CO_RETURN(co, false,
			RESET_FILE
			" is damaged: save this member's last commits before pgregentctl reinit");
	if (s->reset_lsn > s->redo_lsn)
		CO_RETURN(co, true, "done");
	co_files(co, FILES_RESET_RECORD, 0, 0, 0, NULL, 0, FILES_MS);
	CO_WAIT(co);
	/* The pgregent-files of an earlier release has no such record. */
	if (!co->ok && co->sys_errno != ENOSYS)
		CO_RETURN(co, false, "could not read the record leader_reset: %s", co->note);
	if (co->ok && co->data.len > 0 && !str_to_lsn(buf_str(&co->data), &s->reset_lsn))
		CO_RETURN(co, false,
			"the record leader_reset is damaged: save this member's last commits before pgregentctl reinit");
	CO_END(co);
}

/* Sets reset_lsn from the leader's oldest segment. A cluster without pg_rewind may allow only the
 * replication login. That takes several requests, so it is the second choice. */
static void ask_leader_step(struct co *co)
{
	struct seq_reset_check *s = check_of(co);
	CO_BEGIN(co);
	if (s->conn != NULL) {
		co_sql(co, s->conn, oldest_head_sql, NULL, 0, SQL_MS);
		CO_WAIT(co);
		if (co->cancelled)
			CO_RETURN(co, false, "cancelled");
		if (co->ok && (PQntuples(co->res) != 1 || PQgetisnull(co->res, 0, 0)))
			CO_RETURN(co, false, "%s is just removing WAL segments", s->leader->name);
		if (co->ok) {
			s->reset_lsn = reset_lsn_of(PQgetvalue(co->res, 0, 0));
			CO_RETURN(co, true, "done");
		}
		log_debug(
			"could not read the leader's WAL with the role of pg_rewind: %s", co->note);
	}
	s->oldest = (struct seq_oldest_segment){ .p = s->p,
		.repl = s->repl,
		.member = s->leader,
		.after_lsn = s->redo_lsn,
		.segment_bytes = s->segment_bytes };
	co_call(co, &s->oldest.co, seq_oldest_segment_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "could not check whether %s has lost WAL: %s", s->leader->name,
			co->note);
	s->reset_lsn = reset_lsn_of(s->oldest.head);
	CO_END(co);
}

/* The worker keeps the LSN until a write has succeeded, and each later check tries again. */
static void remember_step(struct co *co)
{
	struct seq_reset_check *s = check_of(co);
	char lsn[LSN_BYTES];
	str_from_lsn(s->reset_lsn, lsn);
	CO_BEGIN(co);
	s->p->unsaved_reset_lsn = s->reset_lsn;
	s->text = (struct buf)BUF_INIT(LSN_BYTES);
	buf_adds(&s->text, lsn);
	s->put = (struct seq_put){ .path = RESET_FILE, .text = &s->text, .mode = 0600 };
	co_call(co, &s->put.co, seq_put_step);
	CO_WAIT(co);
	buf_done(&s->text);
	if (!co->ok) {
		log_warning("could not write " RESET_FILE
			    ", trying outside of the data directory: %s",
			co->note);
		co_files(co, FILES_SET_RESET_RECORD, 0, 0, 0, lsn, strlen(lsn) + 1, FILES_MS);
		CO_WAIT(co);
	}
	if (co->ok)
		s->p->unsaved_reset_lsn = 0;
	else
		log_error(
			"could not record that the leader has lost WAL, so a restart of the agent may erase this member's data: %s",
			co->note);
	CO_END(co);
}

void seq_reset_check_step(struct co *co)
{
	struct seq_reset_check *s = (struct seq_reset_check *)co;
	CO_BEGIN(co);
	/* The caller's finding must outlast a failure of the next steps. */
	if (s->lost_lsn > s->redo_lsn && s->lost_lsn > s->p->unsaved_reset_lsn)
		s->p->unsaved_reset_lsn = s->lost_lsn;
	co_call(co, &s->part, recall_step);
	CO_WAIT(co);
	if (!co->ok)
		CO_RETURN(co, false, "%s", co->note);
	if (s->reset_lsn <= s->redo_lsn) {
		s->reset_lsn = s->p->unsaved_reset_lsn;
		if (s->reset_lsn <= s->redo_lsn && s->repl != NULL) {
			co_call(co, &s->part, ask_leader_step);
			CO_WAIT(co);
			if (!co->ok)
				CO_RETURN(co, false, "%s", co->note);
		}
		if (s->reset_lsn <= s->redo_lsn)
			CO_RETURN(co, true, "done");
		co_call(co, &s->part, remember_step);
		CO_WAIT(co);
	} else {
		s->p->unsaved_reset_lsn = 0;
	}
	s->found = true;
	CO_RETURN(co, false,
		"%s has lost WAL of its own, by pg_resetwal or by damage, so only this member may have the last commits: save them before pgregentctl reinit",
		s->leader->name);
	CO_END(co);
}

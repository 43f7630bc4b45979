/* Timeline history files, and results of TIMELINE_HISTORY. */
#include "common/core/buf.h"
#include "common/core/str.h"
#include "common/model/history.h"
#include "tests/fuzz/lib/fuzz.h"
#include "worker/postgres/operations/rewind/branch.h"

#define ROWS_MAX 16

/* Rows that are written as PostgreSQL writes them read back the same. */
static void check_round_trip(const struct history_row *rows, unsigned count)
{
	static struct history_row again[ROWS_MAX];
	AUTO(buf) written = BUF_INIT(2 * sizeof(again));
	for (unsigned i = 0; i < count; i++) {
		char lsn[20];
		str_from_lsn(rows[i].lsn, lsn);
		buf_addf(&written, "%lld\t%s\treason\n", (long long)rows[i].timeline, lsn);
	}
	INVARIANT(history_parse(buf_str(&written), written.len, again, ROWS_MAX) == count);
	for (unsigned i = 0; i < count; i++)
		INVARIANT(again[i].timeline == rows[i].timeline && again[i].lsn == rows[i].lsn);
}

void fuzz_one(const char *bytes, size_t size, const char *text)
{
	static struct history_row rows[ROWS_MAX], filled[ROWS_MAX];
	uint64_t lsn;
	unsigned count = history_parse(bytes, size, rows, ROWS_MAX);
	INVARIANT(count <= ROWS_MAX);
	for (unsigned i = 0; i < count; i++) {
		INVARIANT(rows[i].timeline > 0 && rows[i].timeline <= UINT32_MAX);
		INVARIANT(FUZZ_TERMINATED(rows[i].reason));
	}
	check_round_trip(rows, count);
	if (count == 0)
		return;
	int64_t timeline = rows[count - 1].timeline + 1;
	INVARIANT(history_fork(rows, count, rows, count) == 0);
	INVARIANT(history_parting(rows, count, timeline, rows, count, timeline) == UINT64_MAX);
	INVARIANT(history_fill(rows, count, timeline, NULL, 0, filled, ROWS_MAX) <= ROWS_MAX);
	(void)branch_switch_point(text, timeline - 1, &lsn);
	(void)branch_begin(text, timeline);
	(void)branch_same(rows, count, text, timeline);
}

/* The text that pg_waldump prints: where a shutdown checkpoint ends, and what precedes it. Pure;
 * run by the worker. Calls: pg_waldump -t <tli> -s <lsn> -n <count>, in the C locale. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/err.h"

struct waldump_record {
	char rmgr[32];
	char desc[256]; /* cut when longer */
	uint64_t lsn, prev;
};

/* The first record of the standard output; false: not understood. */
MUST_USE bool waldump_record(const char *out_text, struct waldump_record *out);
/* End of the checkpoint at lsn, from a call with count 2 on the last record of a stopped server:
 * exactly one record printed and one error that names the position where the next one is missing. 0
 * = not understood (means: rewind is needed). */
uint64_t waldump_checkpoint_end(const char *out_text, const char *err_text, uint64_t lsn);
/* The commits in the table of --stats=record, including those of prepared transactions. -1 = the
 * output has no such table. */
int64_t waldump_commits(const char *out_text);

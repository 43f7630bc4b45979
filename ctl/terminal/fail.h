/* How pgregentctl exits after an error. A run is short and has one job, so a function that cannot
 * go on calls fail(), and the kernel frees everything. */
#pragma once
#include "ctl/ctl.h"

/* The usage line names the command once it is known; until then command is NULL. */
void usage_set(const char *program, const char *command, const char *words);
void usage_print(FILE *to);
/* Later errors begin with this text, and exit with this status, also those of usage unless it is 1.
 */
void fail_context(const char *prefix, int exit_status);
_Noreturn void fail(const char *fmt, ...) PRINTF(1, 2);
_Noreturn void fail_usage(const char *fmt, ...) PRINTF(1, 2);
/* An action has failed or was refused, and the caller has said so. The run goes on, and exits
 * with 1; under the name patronictl with 0, as Patroni's program does. */
void fail_at_exit(struct ctl *c);

/* put.c: as str_copy and str_format; what does not fit ends the run. */
void put_copy(char *dst, size_t dst_len, const char *src);
void put_format(char *dst, size_t dst_len, const char *fmt, ...) PRINTF(3, 4);

/* Tells PostgreSQL's errors about its own data from all others: configuration, permissions, a full
 * or failing disk. Only what is known to be damage counts, because a clone may follow. Pure. */
#pragma once
#include <stdbool.h>
#include <stddef.h>

/* text is the message, and may go on with its DETAIL and CONTEXT lines. */
bool damage_in_error(const char *sqlstate, const char *text);

/* Finds the error that ended a server in its log, which was written with lc_messages=C, an empty
 * log_line_prefix and log_error_verbosity=verbose. out_error is empty if there is none. Returns
 * whether that error is damage. */
bool damage_in_log(const char *log, char *out_error, size_t size);

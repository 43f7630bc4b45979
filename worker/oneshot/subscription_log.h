/* Finds the last error of a subscription's workers in the text of PostgreSQL's log, which is the
 * only place where PostgreSQL keeps it. No I/O. */
#pragma once
#include <stdbool.h>
#include <stddef.h>

enum subscription_worker { WORKER_APPLIES, WORKER_COPIES };

/* The log may be in the format stderr, csvlog or jsonlog, with messages in English. In the first,
 * log_line_prefix needs [%p]. Only the error's primary message is returned, because its details
 * quote rows. False: the last workers of that kind have logged no error. */
bool subscription_log_error(const char *log, const char *subscription,
	enum subscription_worker kind, char *out_error, size_t size);

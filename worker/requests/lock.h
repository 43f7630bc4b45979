/* Takes, renews and releases the lock /operation for the requests of this member, and removes
 * holders whose lease has run out. common/model/operation_lock.h describes it. Worker process. */
#pragma once
#include "common/core/loop.h"
#include "common/model/operation_lock.h"
#include "common/model/operations.h"

/* Since when this worker has seen each holder unchanged. */
struct lock_watch {
	struct operation_lock seen;
	int64_t since_ms[OPERATION_HOLDERS_MAX];
	struct loop_timer timer;
	bool writing;
};

struct requests;
/* status: 200 = done, 409 = refused, 503 = the DCS has not confirmed it. */
typedef void (*lock_done_fn)(void *arg, unsigned status, const char *why);

/* Reads the DCS, asks the table, and adds the holder. fn is called once, perhaps at once. */
void lock_take(struct requests *rq, const struct lock_holder *h, lock_done_fn fn, void *arg);
/* fn may be NULL. */
void lock_release(struct requests *rq, const struct lock_holder *h, lock_done_fn fn, void *arg);
/* False: the snapshot does not show this holder. Otherwise its lease is renewed when that is due.
 */
bool lock_keep(struct requests *rq, const struct lock_holder *h);
void lock_snapshot(struct requests *rq); /* there is a new one */

/* The running operations, with what this member knows before the DCS does. */
void requests_operations(const struct requests *rq, struct operations *out);

/* Hang detection: decides whether an unresponsive PostgreSQL is slow or hung. Pure. */
#pragma once
#include "common/model/pulse_state.h"

#define PULSE_LOOK_MS 500 /* interval between samples of an unresponsive server's processes */

/* timeout_ms is primary_hang_timeout. It is split into the interval between probe queries, the time
 * for which a probe may go without a response, and a reserve for the failover. These functions
 * return the first and the second part. */
int64_t pulse_ask_every_ms(int64_t timeout_ms);
int64_t pulse_limit_ms(int64_t timeout_ms);
/* Resets the detection after any response from PostgreSQL, even an error. */
void pulse_answered(struct pulse *p);
/* Records a /proc sample of PostgreSQL, which has not responded to the probe sent at asked_ms. */
void pulse_looked(
	struct pulse *p, const struct pulse_look *l, int64_t asked_ms, int64_t timeout_ms);
const char *pulse_word(enum pulse_why why);

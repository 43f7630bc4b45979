/* Hang detection: decides whether an unresponsive PostgreSQL is slow or hung. Pure. */
#pragma once
#include "common/model/pulse_state.h"

#define PULSE_LOOK_MS 500 /* between two samples of an unresponsive server's processes */

/* primary_hang_timeout has three parts: the probe interval, the limit for an unresponsive server,
 * and a reserve for the failover. These functions return the first two. */
int64_t pulse_ask_every_ms(int64_t timeout_ms);
int64_t pulse_limit_ms(int64_t timeout_ms);
/* Resets the detection after any response from PostgreSQL, even an error. */
void pulse_answered(struct pulse *p);
/* Records a sample of the processes while the probe sent at asked_ms has no response. */
void pulse_looked(
	struct pulse *p, const struct pulse_look *l, int64_t asked_ms, int64_t timeout_ms);
const char *pulse_word(enum pulse_why why);

/* Slow or hung? Pure rules over what is seen of a silent PostgreSQL; the simulator runs them too.
 */
#pragma once
#include "common/model/pulse_state.h"

#define PULSE_LOOK_MS 500 /* between two looks at a silent server */

/* From primary_hang_timeout: how often a server that answers is asked, and how long it may be
 * silent before the verdict. Together with a reserve for the question to the others, the fence and
 * the release they are the time-out. */
int64_t pulse_ask_every_ms(int64_t timeout_ms);
int64_t pulse_limit_ms(int64_t timeout_ms);
/* It said something, whatever it was. */
void pulse_answered(struct pulse *p);
/* The question that was asked at asked_ms has no answer yet. */
void pulse_looked(
	struct pulse *p, const struct pulse_look *l, int64_t asked_ms, int64_t timeout_ms);
const char *pulse_word(enum pulse_why why);

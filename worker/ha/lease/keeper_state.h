/* The functions of keeper_state.c with which keeper_rules.c reads the lease manager's state. */
#pragma once
#include "common/core/minmax.h"
#include "worker/ha/lease/keeper_rules.h"

/* Whether failsafe acknowledgements allow the primary to run beyond the end of its DCS lease. */
bool keeper_in_failsafe(const struct keeper *k);
int64_t keeper_renew_interval_ms(const struct keeper *k);
/* Returns how long to wait for the response to a renewal before the first retry. If the response
 * takes three times as long, keeper_lock() returns LOCK_UNCERTAIN. */
int64_t keeper_first_gap_ms(const struct keeper *k);
uint32_t keeper_policy(const struct keeper *k); /* the fencing policy for the supervisor */
bool keeper_may_renew(const struct keeper *k, int64_t now_ms);
bool keeper_may_resend(const struct keeper *k, int64_t now_ms);
int64_t keeper_resend_due_ms(const struct keeper *k);
bool keeper_report_open(const struct keeper *k);
/* Whether this worker may try to recreate its deleted leader key, with until_ms as the deadline. */
bool keeper_may_regain(const struct keeper *k, int64_t now_ms, int64_t until_ms);

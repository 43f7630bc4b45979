/* Read-only functions of keeper_state.c that keeper_rules.c uses. Pure. */
#pragma once
#include "worker/ha/lease/keeper_rules.h"

static inline int64_t min64(int64_t a, int64_t b)
{
	return a < b ? a : b;
}

static inline int64_t max64(int64_t a, int64_t b)
{
	return a > b ? a : b;
}

/* Whether the primary relies on a failsafe round that outlasts its lease. */
bool keeper_in_failsafe(const struct keeper *k);
int64_t keeper_renew_interval_ms(const struct keeper *k);
/* Delay before the first retry of a renewal. After three times as long, the key is uncertain. */
int64_t keeper_first_gap_ms(const struct keeper *k);
uint32_t keeper_policy(const struct keeper *k); /* the fencing policy for the supervisor */
bool keeper_may_renew(const struct keeper *k, int64_t now_ms);
bool keeper_may_resend(const struct keeper *k, int64_t now_ms);
int64_t keeper_resend_due_ms(const struct keeper *k);
bool keeper_report_open(const struct keeper *k);
/* Whether a deleted leader key may be created again, if the answer comes before until_ms. */
bool keeper_may_regain(const struct keeper *k, int64_t now_ms, int64_t until_ms);

/* Synchronous replication. Its state is in memory.sync.
 *
 * Two places name the synchronous standbys. /sync tells the leader race which members have every
 * acknowledged commit. The setting synchronous_standby_names makes PostgreSQL wait for them. The
 * two cannot change atomically, so the leader orders its changes such that /sync never promises
 * more than PostgreSQL enforces (S4, S7):
 *
 * 1. To add a standby: change the setting, see a commit wait, wait until the standby has caught up,
 *    then write /sync.
 * 2. To remove a standby: write /sync, then change the setting.
 * 3. Before a promotion: change the setting, and write /sync with this member as leader (S5).
 *
 * Each step starts from what the DCS and PostgreSQL report, never from what was requested. If a
 * write of /sync gets no response, the leader first rewrites the key with its current content, so
 * that the DCS can no longer apply the unanswered write (X12). */
#pragma once
#include "worker/ha/base/base.h"

/* sync.c */
void sync_forget_standbys(struct step *s); /* Call after the data directory was replaced. */
/* Marks the content of /sync as unknown. Call when code outside sync.c writes that key (X12). */
void sync_write_may_apply(struct step *s);
bool sync_continue(struct step *s);
void sync_keep_strict(struct step *s);
void sync_end_first_wait(struct step *s);
void sync_start_strict(struct step *s);
bool sync_step(struct step *s);
bool sync_written(struct step *s);
bool sync_postpones_promotion(struct step *s);
bool sync_prepromote(struct step *s);

/* commit_wait.c */
void commit_wait_remember(struct step *s);
/* Whether only a restart makes commits wait again. If it returns true, the caller must restart. */
bool sync_needs_restart(struct step *s);

/* around_promotion.c */
bool sync_promises_at_promotion(const struct step *s);
void sync_prepare_standby(struct step *s); /* Call before a standby starts. */
void sync_keep_standby(struct step *s);	   /* Call while this member does not lead. */
bool sync_delays_checkpoint(struct step *s);

/* unreachable_leader.c */
int64_t unfit_sync_hold_ms(const struct step *s);
bool unfit_holds_sync(struct step *s, bool has_voters, bool has_standbys);

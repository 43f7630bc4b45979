/* Requests to shut down, reinitialize or restart this member. Their state is in memory.request.
 *
 * A shutdown takes priority over most rules, and cancels the running task. A reinit first rereads
 * the DCS, and is refused on the leader. A restart is possible only if PostgreSQL runs and no task
 * is in progress. A synchronous standby sets the tag nosync before it stops, and waits to be
 * removed from /sync (N1). If a rule of higher priority blocks a restart or reinit for more than a
 * moment, the request is refused. */
#pragma once
#include "worker/ha/base/base.h"

bool wait_not_sync(struct step *s);
bool rule_shutdown(struct step *s);
bool stage_reinit(struct step *s);
void refuse_unreached(struct step *s);
bool restart_while_down(struct step *s);
void restart_ended(struct step *s);
bool rule_restart(struct step *s);

/* restart_guard.c */
#define RESTART_WHY_BYTES 400
enum restart_verdict {
	RESTART_ALLOWED,
	RESTART_READS, /* the plan waits for a new snapshot of the DCS */
	RESTART_WAITS, /* for the start of another member; the HA cycle goes on */
	RESTART_REFUSED,
};
enum restart_verdict restart_guard(
	struct step *s, bool scheduled, char out_why[static RESTART_WHY_BYTES]);
void restart_guard_forget(struct step *s);
bool stage_restart_read(struct step *s);

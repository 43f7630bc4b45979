/* Requests to shut down, reinitialize or restart this member. Their state is in memory.request.
 *
 * A shutdown comes before most rules and cancels the running task. A reinit first rereads the DCS,
 * and is refused on the leader. A restart needs a running server and no task. A synchronous standby
 * first waits up to twice loop_wait to be removed from /sync, using the tag nosync (N1). A request
 * that an earlier rule blocks is refused, unless that rule lasts only a moment. */
#pragma once
#include "worker/ha/base/base.h"

bool rule_shutdown(struct step *s);
bool stage_reinit(struct step *s);
void refuse_unreached(struct step *s);
bool restart_while_down(struct step *s);
void restart_ended(struct step *s);
bool rule_restart(struct step *s);

/* What a user or a schedule asks of this member. Its state is in memory.request.
 *
 * A shutdown comes before most rules and cancels the running task. A reinit reads the DCS again
 * first, and is refused on the leader. A restart needs a running server and no task. Before a
 * synchronous standby stops, it shows the tag nosync and waits up to two HA cycles to be
 * removed from /sync (N1). A request that an earlier rule keeps from running is refused, unless
 * that rule ends in a moment. */
#pragma once
#include "worker/ha/base/base.h"

bool rule_shutdown(struct step *s);
bool stage_reinit(struct step *s);
void refuse_unreached(struct step *s);
bool restart_while_down(struct step *s);
void restart_ended(struct step *s);
bool rule_restart(struct step *s);

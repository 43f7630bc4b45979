/* What the service checks share with the rules for a leader that fails them. Pure. */
#pragma once
#include "common/model/cluster.h"

/* A standby that streams from another member, or from none, need not be able to reach the leader.
 */
bool unfit_counts_standby(const struct tags *tags);
/* The leader's key reports a failed check, or a standby's key that it cannot reach the leader. */
bool unfit_leader_is_in_doubt(const struct cluster *c);

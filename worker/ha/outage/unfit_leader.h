/* Functions of unfit_leader.c that the service checks also use. Pure. */
#pragma once
#include "common/model/cluster.h"

/* Whether a standby must be able to reach the leader: not if it cascades or does not stream. */
bool unfit_counts_standby(const struct tags *tags);
/* Whether the leader reports a failed check, or a standby reports that it cannot reach it. */
bool unfit_leader_is_in_doubt(const struct cluster *c);

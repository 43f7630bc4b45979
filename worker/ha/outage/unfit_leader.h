/* Functions of unfit_leader.c that the service checks also use. Pure. */
#pragma once
#include "common/model/cluster.h"

/* Whether a standby connects directly to the leader: it has neither replicatefrom nor nostream. */
bool unfit_counts_standby(const struct tags *tags);
/* Whether the leader reports a failed service check, or a standby cannot reach the leader. */
bool unfit_leader_is_in_doubt(const struct cluster *c);

/* A node that pgregent leave removes. It is leaving while /operation has a holder for it, which the
 * agents renew until its etcd member is removed. It keeps running for as long as the cluster needs
 * it, and the HA rules work towards the end of that need (X230 to X232). Pure. */
#pragma once
#include "common/model/cluster.h"

enum leaving_need {
	NEED_NONE = 0,
	NEED_LEADS,
	NEED_HAS_COMMITS,   /* /sync names it, and no other member has taken over yet */
	NEED_SYNCHRONOUS,   /* the leader has not removed it from /sync yet */
	NEED_MAY_TAKE_OVER, /* it runs, and the cluster has no leader */
};

bool cluster_is_leaving(const struct cluster *c, const char *name);
/* Why the cluster could be left without a leader if this member stopped now. */
enum leaving_need leaving_need(const struct cluster *c, const char *name);

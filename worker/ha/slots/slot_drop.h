/* The evidence on which a replication slot may be dropped. A drop cannot be undone, so a read that
 * failed, is old or was cut short never shows that a slot is unwanted (X220). Pure. */
#pragma once
#include "worker/ha/slots/slots_plan.h"

#define SLOTS_FRESH_MS 5000 /* from the start of the query; more than its timeout */

enum slot_drop {
	SLOT_DROP_UNWANTED = 0, /* it is no member's slot, and not in the configuration */
	SLOT_DROP_REDEFINED,	/* the configuration has another type, database or plugin */
	SLOT_DROP_INVALIDATED,	/* a physical slot has lost its WAL */
	SLOT_DROP_STALE_XMIN,	/* see slots_stale_xmin() */
	SLOT_DROP_DIVERGED,	/* see slot_continuity.h */
	SLOT_DROP_OVER_BUDGET,	/* see slot_budget.h */
	SLOT_DROP_OLD_FAILOVER, /* a failover slot on a former primary */
	SLOT_DROP_COUNT,
};

struct slot_evidence {
	const struct pg_sql *sql;
	const struct cluster *c;
	const struct settings *set;
	int64_t now_ms;
	bool dcs_responds; /* the last request was answered */
	bool dcs_watched;  /* a watch keeps `c` current, however long ago it was read */
};

/* Returns what is missing for such a drop, as a phrase for the log. NULL: nothing is. */
const char *slot_drop_lacks(enum slot_drop drop, const struct slot_evidence *e);

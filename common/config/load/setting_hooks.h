/* What the rows of single settings cannot express: defaults that follow from other settings, and
 * values that are no plain number, switch or text. Only the table (schema.c) names these functions;
 * struct schema_hooks describes them. */
#pragma once
#include "common/config/schema.h"

#define DERIVE_DEFAULT(name)                                                                       \
	int64_t default_##name(const struct setting_source *from, const void *in)
#define READ(name)                                                                                 \
	void read_##name(const struct schema_row *row, const struct setting_source *from,          \
		const json_t *value, void *in)
#define SHOW(name) json_t *show_##name(const void *in)

DERIVE_DEFAULT(last_leader_timeout);
DERIVE_DEFAULT(hang_timeout);
DERIVE_DEFAULT(outage_timeout);
DERIVE_DEFAULT(service_check_interval);
DERIVE_DEFAULT(sync_node_count);
DERIVE_DEFAULT(nofailover);
DERIVE_DEFAULT(nosync);
DERIVE_DEFAULT(backup_max_age);

READ(slot_wal_budget);
READ(last_leader_timeout);
READ(keep_logical_slots);
READ(sync_mode);
READ(fast_failover);
READ(site_promotion);
READ(watchdog_mode);
READ(watchdog_margin);

SHOW(slot_wal_budget);
SHOW(sync_mode);
SHOW(fast_failover);
SHOW(watchdog_margin);

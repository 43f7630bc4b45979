/* Runs ha_step() on copies of the view and the memory in which the leader is lost, and sees whether
 * this member would request the leader key (X301). Nothing of those plans is carried out. Pure, so
 * the worker and the simulator share it; worker/ha/forecast.c has the code. */
#pragma once
#include "common/model/ha_plan.h"

/* The last poll of the members that the leader race would ask. */
struct forecast_poll {
	struct ha_peer peers[LIMIT_PEERS];
	unsigned count;
	int64_t asked_ms;      /* 0 = never */
	uint64_t members_hash; /* ha_forecast_members_hash() at that time */
};

/* Too large for the stack. Only `names` means something after a call. */
struct forecast_work {
	char names[LIMIT_PEERS][LIMIT_NAME]; /* whom the leader race would poll */
	unsigned name_count;
	struct ha_view view;
	struct settings set;
	struct pg_sql sql;
	struct cluster cluster;
	struct member members[LIMIT_MEMBERS];
	struct ha_peer peers[LIMIT_PEERS];
	struct ha_memory memory;
	struct ha_plan plan;
};

/* Leaves *result as it is while `poll` lacks a member that the leader race would ask. */
void ha_forecast(const struct ha_view *view, const struct ha_memory *memory,
	const struct forecast_poll *poll, struct forecast_work *work, struct forecast *result);
/* Changes with whatever the DCS shows that could change a member's response. */
uint64_t ha_forecast_members_hash(const struct cluster *c, const char *own_name);
/* After ha_forecast(): whether to poll work->names now. requested: a user waits for the status. */
bool ha_forecast_poll_is_due(const struct ha_view *view, const struct forecast_poll *poll,
	const struct forecast_work *work, bool requested);

/* A standby's answer to "would you take over if the leader were lost now?" (X301). It comes from
 * the HA rules themselves: see ha_forecast.h. The member publishes it in its key and in its report,
 * and status, the metrics, a switchover and a stopping leader read it there. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/limits.h"

#define FORECAST_REASON_BYTES 200
#define FORECAST_NO_VOTES     (-1)

enum forecast_answer {
	FORECAST_NONE = 0, /* the member publishes none: it runs Patroni or an older release */
	FORECAST_UNKNOWN,  /* it leads, or has not yet looked at the present leader and /sync */
	FORECAST_NO,
	FORECAST_YES, /* unless another member has more WAL or a higher priority, and wins */
};

struct forecast {
	enum forecast_answer answer;
	/* What the answer is about: the leader, and forecast_sync_hash(). */
	char leader[LIMIT_NAME];
	uint32_t sync_hash;
	/* With yes: its quorum votes beyond those that it needs, or FORECAST_NO_VOTES. */
	int spare_votes;
	/* With no: a set of enum lead_obstacle, which may be empty, and the rules' own words. */
	unsigned obstacles;
	char reason[FORECAST_REASON_BYTES];
	/* With no: the others would still yield to it if it had more WAL, and nobody would lead. */
	bool holds_back;
};

struct cluster;
uint32_t forecast_sync_hash(const struct cluster *c);
/* The answer, or FORECAST_UNKNOWN if the leader or /sync has changed since. */
enum forecast_answer forecast_answer_now(const struct forecast *f, const struct cluster *c);

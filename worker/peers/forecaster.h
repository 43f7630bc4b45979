/* Keeps this member's forecast up to date: it polls the members that the leader race would poll,
 * and runs ha_forecast() on their responses. It follows the HA cycles, so an idle member wakes no
 * more often than without it. Others read the results, and change nothing here. Worker process. */
#pragma once
#include "common/model/ha_forecast.h"
#include "common/model/ha_settling.h"
#include "worker/peers/peers.h"

struct forecaster {
	struct peers *peers;
	void (*build_view)(void *arg, struct ha_view *out); /* as the next decision would get it */
	void (*polled)(void *arg);
	void (*ask_lsn)(void *arg); /* forecaster_got_facts() follows */
	void *arg;
	struct forecast result;
	struct forecast for_key; /* the same, except for a lag that has only just begun */
	struct settling settling;
	/* private */
	bool due;
	enum { LAG_UNCHECKED, LAG_WAITS, LAG_ASKED, LAG_CHECKED } lag; /* since the last HA cycle */
	struct loop_timer lag_timer, settling_timer;
	uint64_t snapshot_serial, members_hash;
	struct peer_round round;
	struct forecast_poll poll, so_far;
	struct forecast_work work;
};

void forecaster_decided(struct forecaster *fc);	  /* an HA cycle has ended */
void forecaster_got_facts(struct forecaster *fc); /* PostgreSQL has reported its LSN */
void forecaster_follow(struct forecaster *fc);	  /* after each turn of the loop */
/* Somebody asks for the status, so responses older than a second are renewed. */
void forecaster_refresh(struct forecaster *fc);
/* Sets `result` from the newest facts. A member that has not responded to the running poll yet
 * gives no vote. Returns false if its response could improve the result. */
bool forecaster_update(struct forecaster *fc);
bool forecaster_polls(const struct forecaster *fc);

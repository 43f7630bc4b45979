/* The room of requests: what api asks for, and who waits for its end. Worker process. */
#pragma once
#include "common/core/ipc/api_contract.h"
#include "common/status/reply_code.h"
#include "common/status/rolling.h"
#include "worker/base/base.h"
#include "worker/peers/peers.h"
#include "worker/postgres/client/health_query.h"
#include "worker/requests/lock.h"
#include "worker/server/server.h"
#include "worker/store/store.h"

/* What is reported upwards. */
struct requests_events {
	void (*reload)(void *arg); /* the configuration is to be read again */
};

/* A restart that was scheduled. */
struct scheduled_restart {
	bool set;
	int64_t at_wall_us;
	char schedule[64];
	int64_t postmaster_start_us;
	char role[20], postgres_version[20];
	int64_t timeout_ms;
	bool terminates; /* transactions that hold up the poolers */
	/* The condition's value as it was sent, JSON; "" = no such condition. Only that it is there
	 * counts. */
	char restart_pending[64];
};

/* The rolling restart that has reserved this member (rolling.c). */
struct rolling_reservation {
	char owner[ROLLING_OWNER_BYTES]; /* "" = none */
	char step[ROLLING_STEP_BYTES];
	bool nosync; /* this member is the one that restarts, and shows that tag */
	struct loop_timer timer;
};

struct requests;
/* A REST request that waits for the end of something. */
#define WAITERS_MAX 32
struct waiter {
	uint64_t id; /* of the API_REQ; 0 = free */
	enum api_kind kind;
	int64_t since_ms, until_ms;
	char leader[LIMIT_NAME], candidate[LIMIT_NAME];
	char from[LIMIT_NAME]; /* leader as given: a switchover */
	int64_t at_wall_us, version;
	bool sent, scheduled, allow_slot_loss, terminates;
	struct requests *rq;
	bool leader_stopped; /* during this switchover or failover */
};

struct requests {
	struct worker_base *g;
	struct store *store;
	struct peers *peers;
	struct server *server;
	const struct requests_events *up;
	void *arg;

	struct ha_request asked;	   /* what the next decision is to see */
	bool restart_terminates;	   /* of the restart in `asked` */
	struct reinit_check *reinit_check; /* reinit_check.c; made at its first use */
	struct scheduled_restart scheduled;
	struct rolling_reservation rolling;
	struct lock_watch lock;
	struct {
		int64_t id, since_ms; /* of the restore; since when its copies are ready */
		struct loop_timer timer;
	} restore_check;
	bool pg_upgrade_checks;	   /* pgregentctl pg-upgrade --check runs on this member */
	unsigned backup_questions; /* jobs of pgregent-backup that a request waits for */
	bool ready_sent;	   /* api listens: the service manager knows */
	uint64_t upgrade_id;	   /* request that waits for the supervisor's word; 0 = none */
	struct waiter waiters[WAITERS_MAX];
	struct loop_timer waiter_timer;
	struct status_query status;
	uint64_t status_id; /* of the API_REQ that it is asked for */
};

void requests_init(struct requests *rq);
void requests_settings(struct requests *rq);			     /* new ones are in force */
void requests_message(struct requests *rq, const struct ipc_msg *m); /* of api */

/* ---- what happened, for who waits ---- */

void requests_taken(struct requests *rq, enum ha_task task); /* a plan started what was asked for */
void requests_refused(struct requests *rq, enum ha_task task, const char *why);
void requests_restart_done(struct requests *rq, bool ok, enum reply_code code, const char *text);
void requests_progress(struct requests *rq); /* after each snapshot: waiting switchovers */
void requests_facts(struct requests *rq);    /* the fact query was answered */

bool requests_schedule_fits(const struct requests *rq); /* conditions of the stored restart */
void requests_drop_schedule(struct requests *rq);
/* What a role answer may repeat. */
void requests_lasting_facts(const struct requests *rq, json_t *out);

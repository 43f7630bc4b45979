/* POST /pgregent/checks: the checks of pgregentctl doctor that only this member can make. The
 * request has no input: the addresses are those of the member keys and of raft.partner_addrs. This
 * module reads the others and changes none of their state. Worker process; it must not block. */
#pragma once
#include "common/status/checks.h"
#include "worker/config/config.h"
#include "worker/fast_failover/fast_failover.h"
#include "worker/requests/requests.h"

#define CHECKS_WAITERS 8

enum check_kind {
	CHECK_SETTINGS,
	CHECK_REST,
	CHECK_REPLICATION,
	CHECK_REWIND,
	CHECK_ETCD,
	CHECK_LAYOUT
};

/* One connection. It has copies of its addresses, because the cluster snapshot may be replaced. */
struct check_probe {
	struct checks *checks;
	enum check_kind kind;
	enum { CHECK_WAITS, CHECK_RUNS, CHECK_ENDED } state;
	char member[LIMIT_NAME];
	char url[LIMIT_URL];
	struct pgc conn;
};

struct checks {
	struct worker_base *g;
	const struct store *store;
	struct server *server; /* only to start a job */
	const struct config *config;
	const struct fast_failover *fast_failover;
	struct requests *requests;

	/* The run in progress. Requests that arrive meanwhile get its result too. */
	json_t *doc;		    /* owned; NULL = no run */
	struct check_probe *probes; /* owned */
	unsigned probe_count;
	int64_t start_until_ms;
	struct loop_timer timer;
	struct {
		uint64_t id;
		int64_t received_wall_us;
	} waiters[CHECKS_WAITERS];
	unsigned waiter_count;
};

/* checks.c. False: the request is of another kind. */
bool checks_request(struct checks *ck, const struct ipc_msg *m);
void checks_probe_ended(struct check_probe *probe);

/* probes.c */
const char *checks_probe_label(const struct check_probe *probe, char out[static LIMIT_URL + 40]);
void checks_probe_begin(struct check_probe *probe, int64_t deadline_ms);

/* round_trip.c. The probe has just got a result from another member's PostgreSQL. */
void checks_note_round_trip(const struct check_probe *probe);

/* pooler.c */
void checks_of_pooler(struct checks *ck, json_t *result); /* of checks_settings_query */

/* applications.c. open_databases: those of checks_settings_query. */
void checks_of_applications(struct checks *ck, const json_t *open_databases);

/* fast_failover.c */
void checks_of_fast_failover(struct checks *ck);

/* settings.c */
extern const char checks_settings_query[];
void checks_of_agent(struct checks *ck);
void checks_of_postgres(struct checks *ck, json_t *result); /* of checks_settings_query */

/* defaults.c. settings: those of checks_settings_query. */
void checks_of_defaults(struct checks *ck, const json_t *settings);

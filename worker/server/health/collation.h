/* Does this machine sort text as the leader does? A standby replays indexes without comparing text,
 * so another C library or ICU does no harm to the data until that standby is promoted.
 *
 * The database check records the library's version and a checksum of a sorted sample for each
 * collation in use. The leader writes its results to /status, where they outlast its keys, and the
 * other members compare theirs. The versions in PostgreSQL's catalogs cannot serve for this: all
 * members may differ from them alike, and before version 15 they lack a database's default. Worker
 * process. */
#pragma once
#include <jansson.h>

#include "common/model/service.h"
#include "worker/base/coroutine.h"
#include "worker/postgres/client/connection.h"

#define COLLATIONS_MAX	     32 /* further ones are not compared; it bounds the size of /status */
#define COLLATION_TEXT_BYTES 300

struct server;

/* A collation whose version in the catalog is not that of this machine's library. */
struct collation_mismatch {
	char database[LIMIT_NAME]; /* "" = none */
	char key[128];
	char reason[COLLATION_TEXT_BYTES];
};

struct collations {
	struct co co; /* of collations_step */
	struct collation_mismatch mismatch;
	char leader[LIMIT_NAME];	       /* wrote the results in /status; "" = none */
	char difference[COLLATION_TEXT_BYTES]; /* from those results; "" = none */
	/* private */
	struct server *srv;
	struct pgc *conn;
	char database[LIMIT_NAME];
	/* Objects of the form {collation: [version, checksum]}; owned. */
	json_t *known;	   /* the latest result for each collation */
	json_t *in_run;	   /* the results of the current run, or else of the last one */
	json_t *of_leader; /* from /status */
	struct collation_mismatch mismatch_in_run;
	PGresult *rows; /* the collations of the current database; owned */
	int at;
	bool has_run;	   /* a run has read every database on this postmaster */
	bool wants_run;	   /* /status has a collation for which this member has no result */
	int64_t opened_ms; /* when this postmaster first responded; 0 = it has not */
	uint64_t store_serial;
};

void collations_init(struct collations *cs, struct server *srv, struct pgc *conn);
/* Call when the postmaster has changed, and while the service checks are turned off. */
void collations_restart(struct collations *cs);
void collations_begin_run(struct collations *cs);
/* Reads the collations of the database that cs->conn is open in. Follow it with CO_WAIT. */
void collations_read(struct co *parent, struct collations *cs, const char *database);
/* `complete` means that every database was read, so that a collation without a result is unused. */
void collations_end_run(struct collations *cs, bool complete);
/* Call after each event-loop iteration. */
void collations_follow(struct collations *cs);

enum collation_fitness collations_fitness(const struct server *srv);
/* Whether the leader's results cover the collation of cs->mismatch. */
bool collations_mismatch_is_compared(const struct collations *cs);
/* Adds the field "collations" to the leader's next value of /status. */
void collations_put(struct server *srv, json_t *status);

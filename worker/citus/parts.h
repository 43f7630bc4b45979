/* What the files of worker/citus share. */
#pragma once
#include "worker/citus/citus.h"
#include "worker/ha/citus/citus_coordinator.h"

#define CITUS_FRESH_MS 1000 /* a read of the DCS that is younger needs no repetition */

/* reader.c: all groups on a member of the coordinator, and the coordinator on a worker. */
struct citus_reader {
	struct dcs *dcs;
	struct cluster *last;  /* owned; NULL = none yet */
	uint64_t begun, ended; /* numbers of reads; one runs at a time, so none overtakes */
	int64_t begun_ms;      /* of the read that runs */
	int64_t last_ms;       /* when the last read that has ended was begun */
	int64_t ended_ms;
	bool wanted;
	char failure[200]; /* of the last read; "" = none */
	struct loop_timer timer;
};

/* announce.c */
struct citus_announce {
	struct citus_announcer state;
	bool stops;
	enum citus_event sent; /* by `call` */
	struct http_call *call;
	char failure[CITUS_REASON_BYTES]; /* of the last request; "" = none */
	struct loop_timer timer;
	struct citus_wait {
		struct co co;
		struct citus *ct;
		int64_t wait_ms, until_ms;
		uint32_t ticket;
	} wait;
};

struct citus {
	struct citus_setup in;
	bool promoting;
	struct citus_reader reader;
	struct citus_announce announce;
	struct coordinator *coordinator; /* NULL in a worker group */
};

bool citus_leads(const struct citus *ct);
bool citus_serves(const struct citus *ct);

MUST_USE enum err_code reader_start(struct citus *ct, struct err *err);
void reader_ask(struct citus *ct); /* for a read that begins after this call */
bool reader_is_fresh(const struct citus *ct);
void reader_ended(struct citus *ct); /* citus.c */

void announce_follow(struct citus *ct);

/* coordinator.c */
MUST_USE enum err_code coordinator_start(struct citus *ct, struct err *err);
void coordinator_follow(struct citus *ct);
void coordinator_take_read(struct citus *ct);
bool coordinator_holds(const struct citus *ct);
void coordinator_troubles(const struct citus *ct, struct citus_troubles *out);

/* groups.c: the groups of a read as the rules take them. */
struct group_list {
	struct citus_groups all;
	struct citus_group *groups;	 /* owned */
	struct citus_address *addresses; /* owned */
};
MUST_USE enum err_code group_list_take(struct group_list *list, const struct cluster *read,
	const struct pgctx *own, struct err *err);

/* statements.c */
void statement_text(const struct citus_step *step, struct buf *out);

void statement_describe(const struct citus_change *change, struct buf *out);
MUST_USE bool statement_take_rows(const PGresult *rows, struct citus_table *out);

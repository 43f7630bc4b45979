/* A replication login to another member, and what that server says of its WAL. Worker process. */
#pragma once
#include "worker/postgres/pgctx.h"

struct seq_identify {
	struct co co;
	struct pgctx *p;
	struct pgc *conn; /* stays open for the caller */
	const struct pg_target *member;
	/* results */
	bool responded; /* PostgreSQL sent a result or an error */
	bool refused;	/* the server runs, and rejected the login */
	char system_id[32];
	int64_t timeline;
	uint64_t lsn;
	struct buf history; /* of that timeline; the caller frees it */
};
void seq_identify_step(struct co *co);
/* After co_sql(): the server runs, and has responded with an error. */
bool identify_was_refused(const struct co *co);

/* Is the WAL of a timeline up to this LSN part of that server's history? */
bool identify_has_wal(const struct seq_identify *s, int64_t timeline, uint64_t lsn);
/* The timeline on which that server's history has this LSN. */
int64_t identify_timeline_at(const struct seq_identify *s, uint64_t lsn);

/* Configures conn to log in as pg_basebackup does, which also finds a password in
 * postgresql.pgpass. False: the parameters are too long. */
MUST_USE bool identify_configure(
	const struct pgctx *p, struct pgc *conn, const struct pg_target *member);

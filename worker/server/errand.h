/* Fire-and-forget SQL statements to the local PostgreSQL. Worker process. */
#pragma once
#include "worker/server/server.h"

void errand_init(struct server *srv);
void errand_checkpoint(struct server *srv); /* starts the CHECKPOINT that follows a promotion */
/* On a standby, makes sure that the checkpointer has read a new synchronous_standby_names. */
void errand_reach_checkpointer(struct server *srv);
void errand_resume_replay(struct server *srv);
/* Writes a WAL record, so that a new synchronous standby or a switchover candidate has something to
 * acknowledge. The HA rules request the write only once. So if the connection is busy,
 * errand_again() retries the write before the worker executes its next HA decision. */
void errand_poke_wal(struct server *srv);
void errand_again(struct server *srv);
/* Begins the next WAL segment (X351). */
void errand_switch_wal(struct server *srv);
/* Call for a new postmaster: forgets a CHECKPOINT that was sent to the previous one. */
void errand_new_server(struct server *srv);

/* The leader key: what the rules of worker/ha/lease/keeper_rules say is carried out here, and their
 * state (store.h, .keeper) is told to the supervisor and to the page. Worker process. */
#pragma once
#include "worker/store/store.h"

void keeper_start(struct store *st);
void keeper_event(struct store *st, const struct keeper_event *ev);
/* New settings. unproven: a standby runs without a fresh proof that it is one. */
void keeper_config(struct store *st, bool unproven);
void keeper_ack(struct store *st, const struct msg_lease_ack *ack);
void keeper_show(struct store *st); /* the lease on the page */
/* The turn waits for the end of this operation; KEEPER_OP_NONE = no more. */
void keeper_await(struct store *st, enum keeper_op op);
/* A task waits for the end of one; fn NULL = no more. */
void keeper_on_done(struct store *st,
	void (*fn)(enum keeper_op op, enum ha_outcome outcome, void *arg), void *arg);

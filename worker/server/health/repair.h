/* Gathers the facts for the rules about broken replicas (common/model/ha_repair.h). Its checks run
 * beside the one task and change nothing. Worker process. */
#pragma once
#include "worker/server/server.h"

struct repair *repair_new(struct server *srv); /* NULL = no memory */
/* After each iteration of the event loop: starts or cancels the check that the rules ordered. */
void repair_follow(struct server *srv);
/* For the next decision. */
const struct repair_facts *repair_facts_peek(struct server *srv);
/* What the last check of the upstream found, for a standby that does not stream. */
const char *repair_last_finding(const struct server *srv);
/* The sequence of TASK_TRIAL_START, to be run with seq_trial_start_step. */
struct co *repair_prepare_trial(struct server *srv, int64_t timeout_ms);

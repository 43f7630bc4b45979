/* Gathers the input for the rules about broken replicas (common/model/ha_repair.h). The checks are
 * read-only, and may run while a background task does. Worker process. */
#pragma once
#include "worker/server/server.h"

struct repair *repair_new(struct server *srv); /* NULL = no memory */
/* After each iteration of the event loop: starts or cancels the check that the rules ordered. */
void repair_follow(struct server *srv);
/* Updates and returns the input of the repair rules for the next HA cycle. */
const struct repair_facts *repair_facts_peek(struct server *srv);
/* Returns a text that explains why this standby does not stream, from the last upstream check. */
const char *repair_last_finding(const struct server *srv);
/* Whether that check has found that the standby needs more WAL than pg_wal has. */
bool repair_found_wal_needed(const struct server *srv);
/* At the end of each TASK_REWIND_CHECK: the error of its refused login, or "". */
void repair_note_refused_check(struct server *srv, const char *error);
/* Prepares and returns the coroutine of TASK_TRIAL_START. Run it with seq_trial_start_step(). */
struct co *repair_prepare_trial(struct server *srv, int64_t timeout_ms);

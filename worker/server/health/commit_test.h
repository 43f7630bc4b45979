/* Observes whether a commit on this primary waits for a synchronous standby. The HA rules order the
 * test, and decide on its result (worker/ha/sync/commit_wait.c). Worker process. */
#pragma once
#include "worker/server/server.h"

struct commit_tester *commit_tester_new(struct server *srv);
/* Does nothing while a test runs. A test that is not thorough only looks for a fault, and costs
 * less.
 */
void commit_test_start(struct server *srv, bool thorough, bool switch_wal);
struct commit_test commit_test_last(const struct server *srv);

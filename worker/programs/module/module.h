/* The server module pgregent_commits. With synchronous replication, PostgreSQL shows a commit that
 * no standby has if the wait was interrupted (commit_wait.c), or if the server has restarted since
 * (admission.c). This code runs inside PostgreSQL, and uses nothing of the agent. */
#pragma once

/* Both install their hooks in the postmaster, while it loads shared_preload_libraries. */
void admission_init(void);
void commit_wait_init(void);

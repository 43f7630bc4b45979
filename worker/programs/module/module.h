/* The server module pgregent_commits. With synchronous replication, PostgreSQL shows a commit that
 * too few standbys have if the wait was interrupted (commit_wait.c), or after a restart or a
 * promotion (admission.c, gate.c). README.md describes the states. This code runs inside
 * PostgreSQL, and links nothing of the agent. */
#pragma once

/* These install their hooks in the postmaster, while it loads shared_preload_libraries. */
void admission_init(void);
void commit_wait_init(void);
void gate_init(void);

/* Opens admission if this process can prove that it may. Does not wait. */
bool admission_is_open(void);
bool postmaster_is_stopping(void);

/* The temporary copy of pgregentctl restore --copy on this member. One job of pgregent-backup
 * restores it, and another is the parent of its server. So the supervisor never takes that server
 * for the member's, and no HA rule knows of it. Its files outlast the agent, and each new worker
 * starts its server again. Worker process. */
#pragma once
#include "common/model/temporary_copy.h"
#include "worker/server/backup/backup.h"

struct temporary_copy *temporary_copy_new(struct server *srv); /* NULL = no memory */
/* Called after each iteration of the event loop. While the agent is upgraded or shuts down, it
 * waits for its jobs, so agent_ends stops the server. */
void temporary_copy_follow(struct server *srv, bool agent_ends);
/* The document of common/model/temporary_copy.h, until the next call. NULL: there is no copy. */
const json_t *temporary_copy_peek(struct server *srv);
bool temporary_copy_is_known(const struct server *srv);
bool temporary_copy_exists(struct server *srv); /* it has files, or is about to */
/* Replaces any other copy. wanted has COPY_TARGET, COPY_TIMELINE and COPY_DATABASE. */
void temporary_copy_restore(struct server *srv, const json_t *wanted);
void temporary_copy_start(struct server *srv); /* if it is stopped */
void temporary_copy_remove(struct server *srv);

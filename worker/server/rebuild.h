/* What must be true before a member deletes its data for pgregentctl reinit --from-remote
 * (worker/ha/replica/rebuild.c). Worker process. */
#pragma once
#include "worker/postgres/operations/identify.h"
#include "worker/server/server.h"

/* The major version that a base backup has now, if that command has recorded it; otherwise 0. */
int32_t rebuild_major(const struct server *srv);
/* Why this member cannot carry out the order; NULL = it can, or there is none. */
const char *rebuild_obstacle(struct server *srv);
/* The same, or else why its last attempt has failed. */
const char *rebuild_failure(struct server *srv, bool has_new_data);

/* Calls seq_identify_step from co, for the source of the base backup. Of several remote hosts only
 * the primary is left in *source, because its standbys may still have the old data. */
void rebuild_ask_source(
	struct server *srv, struct co *co, struct seq_identify *identify, struct pg_target *source);
/* Takes the result. Returns why the source is not the ordered one, or NULL. */
const char *rebuild_source_refused(
	struct server *srv, const struct co *co, struct seq_identify *identify);

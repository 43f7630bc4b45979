/* What is done with a running server and its directory beside the one task. Worker process. */
#pragma once
#include "worker/server/server.h"

struct upkeep *upkeep_new(void); /* NULL = no memory */
void upkeep_reload(
	struct server *srv, bool force);    /* write configuration, reload when it changed */
void upkeep_reload_new(struct server *srv); /* what was left for the end of a bootstrap */
void upkeep_catch_up(struct server *srv);   /* a reload that had to wait */
/* pending_restart may not yet show the last change of the configuration. */
bool upkeep_reloading(const struct server *srv);
void upkeep_found(struct server *srv); /* a server that no task of ours started, with its role */
void upkeep_role(struct server *srv);  /* the files are those of another role: written anew */
void upkeep_follow(struct server *srv, const struct ha_follow *to);
void upkeep_set_ssn(struct server *srv, const struct ha_ssn *ssn, const char (*names)[LIMIT_NAME],
	unsigned count);
/* The last of these may come into force at any moment: what the server shows is not what counts. */
bool upkeep_ssn_on_its_way(const struct server *srv);
void upkeep_set_aside(struct server *srv); /* the data directory, to <dir>.failed */
bool upkeep_setting_aside(const struct server *srv);
void upkeep_clear_mark(struct server *srv);
void upkeep_mark_failed(struct server *srv);
void upkeep_callback(struct server *srv, enum ha_callback cb, enum pg_role role);

/* Changes that need no background task: reloading settings, switching the upstream, setting
 * synchronous_standby_names, and updating the data directory's progress marker. Worker process. */
#pragma once
#include "worker/server/server.h"

struct upkeep *upkeep_new(void); /* NULL = no memory */
/* Writes the configuration files, and reloads PostgreSQL if they changed or `force` is set. */
void upkeep_reload(struct server *srv, bool force);
void upkeep_reload_new(struct server *srv); /* runs the reload at the end of a bootstrap */
void upkeep_catch_up(struct server *srv);   /* retries a deferred reload, if there is one */
/* Whether a reload is running or deferred. If so, pending_restart may be out of date. */
bool upkeep_reloading(const struct server *srv);
/* Call when the worker has learned the role of a running PostgreSQL that it did not start. */
void upkeep_found(struct server *srv);
/* Some settings depend on the role. If a role change has made the configuration files out of date,
 * rewrites them and reloads PostgreSQL. A promotion does not rewrite the files itself, nor does the
 * change from replica to standby leader. */
void upkeep_role(struct server *srv);
void upkeep_follow(struct server *srv, const struct ha_follow *to);
void upkeep_set_ssn(struct server *srv, const struct ha_ssn *ssn, const char (*names)[LIMIT_NAME],
	unsigned count);
/* Whether the value from the last upkeep_set_ssn(), or from the previous worker, may take effect at
 * any moment. If so, do not rely on the synchronous_standby_names that PostgreSQL last reported. */
bool upkeep_ssn_on_its_way(const struct server *srv);
void upkeep_set_aside(struct server *srv); /* renames the data directory to DIR.failed */
bool upkeep_setting_aside(const struct server *srv);
void upkeep_clear_mark(struct server *srv);
void upkeep_note_own_wal(struct server *srv);
void upkeep_clear_own_wal(struct server *srv);
void upkeep_mark_failed(struct server *srv);
void upkeep_callback(struct server *srv, enum ha_callback cb, enum pg_role role);

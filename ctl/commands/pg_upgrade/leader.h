/* What pgregentctl pg-upgrade asks of the new version's primary. */
#pragma once
#include "ctl/access/view.h"

/* Fails unless a member of the new version acknowledges a commit within a minute. */
void pg_upgrade_need_commit(struct ctl *c, const struct view *v, int major);
/* Warns if the section backup has no backup of the new version yet. */
void pg_upgrade_warn_of_backup(struct ctl *c, const json_t *leader, int major);

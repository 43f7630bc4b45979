/* What demote-cluster and promote-cluster say of logical slots, and of the WAL that has not
 * arrived, before they ask. Part of pgregentctl. */
#pragma once
#include "ctl/access/view.h"

/* has_all_wal: the remote site has just confirmed that. */
void role_change_print_loss(struct ctl *c, const struct view *v, bool demote, bool has_all_wal);

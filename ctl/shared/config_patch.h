/* Changes the dynamic configuration through a member. Part of pgregentctl. */
#pragma once
#include "ctl/access/rest.h"
#include "ctl/access/view.h"

/* PATCH /config at the first member that answers, the leader first. */
void config_patch(struct ctl *c, const struct view *v, const json_t *body, struct answer *out);

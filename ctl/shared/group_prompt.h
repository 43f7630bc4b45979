/* Asks the user for the Citus group that a command is for. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"

/* If the groups are open: lists them and asks for one, which is then c->group. */
void group_prompt(struct ctl *c, const char *scope, bool force);

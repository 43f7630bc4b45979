/* The groups of a Citus cluster. A command works on the group of --group; without that option
 * either on all groups or on that of the configuration. Part of pgregentctl. */
#pragma once
#include "ctl/access/view.h"

#define GROUP_REQUIRED "For Citus clusters the --group must me specified" /* as Patroni has it */

/* --group, else citus.group of the configuration; -1 = neither. */
int groups_chosen(const struct ctl *c);
/* The configuration has a section citus and a DCS, and there is no --group. */
bool groups_are_open(const struct ctl *c);
/* As source_read, but if the groups are open, v->doc has the members of all, and v->groups a view
 * of each. v->config is then the coordinator's. */
void groups_read(struct ctl *c, const char *scope, struct view *v);
/* The view of the group that has this member of v. */
const struct view *groups_view_of(const struct view *v, const json_t *member);
/* Ends the run if v is of a Citus cluster. */
void groups_refuse(const struct view *v, const char *command);
/* Ends the run if --group names another group than that of the local agent; NULL = it has none. */
void groups_check_agent(const struct ctl *c, const json_t *group);

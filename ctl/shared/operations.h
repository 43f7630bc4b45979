/* pgregentctl asks the table of operations itself. So a refusal comes before any prompt, warnings
 * are shown, and the table also holds for direct writes to the DCS and for older members. */
#pragma once
#include "ctl/access/view.h"

void view_operations(const struct view *v, struct operations *out);
/* Prints each warning once in a run. member may be NULL. */
void operations_warn(const struct operations *ops, struct intent intent);
/* The same, and ends the run if the command is refused. */
void operations_ask(const struct view *v, enum cluster_command command, const char *member);

/* The table of members that list and topology print, and that other commands show before and after
 * a change. Part of pgregentctl. */
#pragma once
#include "ctl/access/view.h"
#include "ctl/terminal/table.h"

void members_print(const struct view *v, enum table_format format, bool extended, bool tree);
void members_print_upstreams(const struct view *v); /* the tree as JSON, on one line */

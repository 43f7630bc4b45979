/* Asks for a Citus group, for the commands that work on one group only. Part of pgregentctl. */
#include "common/core/str.h"
#include "ctl/access/groups.h"
#include "ctl/access/source.h"
#include "ctl/shared/group_prompt.h"
#include "ctl/shared/member_table.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/prompt.h"

void group_prompt(struct ctl *c, const char *scope, bool force)
{
	struct view v;
	char answer[32];
	int64_t group;
	if (!groups_are_open(c))
		return;
	if (force)
		fail(GROUP_REQUIRED);
	groups_read(c, scope, &v);
	members_print(&v, TABLE_PRETTY, false, false);
	source_done(&v);
	for (;;) {
		prompt_text("Citus group", NULL, answer, sizeof(answer));
		if (str_to_i64(answer, &group) && group >= 0 && group <= INT32_MAX)
			break;
		printf("Error: '%s' is not a valid integer.\n", answer);
	}
	c->group = (int)group;
}

/* remove: deletes the keys of a cluster from the DCS. Part of pgregentctl. */
#include <string.h>

#include "ctl/access/groups.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/shared/member_table.h"
#include "ctl/shared/operations.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/prompt.h"
#include "ctl/terminal/table.h"

void cmd_remove(struct ctl *c, const struct args *a)
{
	char answer[LIMIT_NAME], text[LIMIT_NAME * 2];
	struct view v;
	if (groups_are_open(c))
		fail(GROUP_REQUIRED);
	source_read(c, a->words[0], &v);
	if (c->dcs == NULL)
		fail("remove needs access to the DCS: give a configuration file with -c");
	members_print(&v, table_format_of(args_value(a, "format")), false, false);
	operations_ask(&v, c->command, NULL);
	prompt_text("Please confirm the cluster name to remove", NULL, answer, sizeof(answer));
	if (strcmp(answer, v.scope) != 0)
		fail("Cluster names specified do not match");
	put_format(text, sizeof(text),
		"You are about to remove all information in DCS for %s, please type: \"Yes I am aware\"",
		v.scope);
	prompt_text(text, NULL, answer, sizeof(answer));
	if (strcmp(answer, "Yes I am aware") != 0)
		fail("You did not exactly type \"Yes I am aware\"");
	if (v.leader[0] != '\0') {
		prompt_text(
			"This cluster currently is healthy. Please specify the leader name to continue",
			NULL, answer, sizeof(answer));
		if (strcmp(answer, v.leader) != 0)
			fail("You did not specify the current leader of the cluster");
	}
	if (source_write(c, DCS_DELETE_CLUSTER, NULL, DCS_ANY) != DCS_OK)
		fail("The keys changed while they were deleted");
	source_done(&v);
}

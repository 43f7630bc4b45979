/* dsn: the host and port of one member. Part of pgregentctl. */
#include <stdio.h>
#include <string.h>

#include "common/ext/json.h"
#include "ctl/access/groups.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"

void cmd_dsn(struct ctl *c, const struct args *a)
{
	const char *role = args_value(a, "role"), *name = args_value(a, "member");
	if (role != NULL && name != NULL)
		fail("--role and --member are mutually exclusive options");
	if (role == NULL)
		role = "leader";
	struct view v;
	groups_read(c, source_scope_of(c, a), &v);
	size_t index;
	json_t *m;
	json_array_foreach(json_object_get(v.doc, "members"), index, m)
	{
		bool fits = name != NULL ? strcmp(member_str(m, "name"), name) == 0
					 : member_has_role(m, role);
		if (!fits || member_str(m, "host")[0] == '\0')
			continue;
		json_auto_t *doc = json_pack("{s:s,s:s,s:I}", "name", member_str(m, "name"), "host",
			member_str(m, "host"), "port", json_path_int(m, "port"));
		if (args_want_json(a))
			text_print_json(doc, false);
		else
			printf("host=%s port=%lld\n", member_str(m, "host"),
				(long long)json_path_int(m, "port"));
		source_done(&v);
		return;
	}
	fail("Can not find a suitable member");
}

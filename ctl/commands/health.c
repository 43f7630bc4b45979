/* health: what the agent of this node answers to a health check, as an exit code. For containers,
 * which have no other way to ask than a program. Over the local socket alone. */
#include <stdio.h>

#include "common/core/str.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"

#define ASK_MS 3000

void cmd_health(struct ctl *c, const struct args *a)
{
	const char *check = a->word_count > 0 ? a->words[0] : "liveness";
	char path[LIMIT_NAME];
	struct answer ans;
	if (!str_format(path, sizeof(path), "/%s", check + (check[0] == '/')))
		fail("The check is longer than %d bytes", LIMIT_NAME - 2);
	source_socket(c, NULL);
	rest_call(c, NULL, "GET", path, NULL, ASK_MS, &ans);
	if (ans.status == 0)
		fail("The agent at %s does not respond: %s", c->socket, ans.body);
	json_auto_t *doc = json_pack("{s:s,s:i,s:b}", "check", check, "status", (int)ans.status,
		"ok", ans.status == 200);
	if (args_want_json(a) && doc == NULL)
		fail("The name of the check is not valid UTF-8");
	if (args_want_json(a))
		text_print_json(doc, false);
	else
		printf("%s: %ld\n", check, ans.status);
	c->status = ans.status != 200;
	answer_done(&ans);
}

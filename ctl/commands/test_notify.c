/* test-notify: has the agent of this node send a test, and prints the receiver's response. The
 * agent does the delivery, so pgregentctl never runs the command of the configuration. */
#include <stdio.h>
#include <string.h>

#include "common/core/str.h"
#include "common/ext/json.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"

#define ASK_MS 35000 /* longer than pgregent-api waits for its worker */

static void print_outcome(const json_t *outcome, bool delivered)
{
	AUTO(buf) text = BUF_INIT(1024 * 1024);
	AUTO_FREE char *response = strdup(json_path_or_empty(outcome, "response"));
	buf_add_shown(&text, json_path_or_empty(outcome, "member"));
	buf_adds(&text, delivered ? " has sent a test: " : " could not send a test: ");
	buf_add_shown(&text, json_path_or_empty(outcome, "result"));
	for (char *rest = response, *line; (line = strsep(&rest, "\r\n")) != NULL;) {
		buf_adds(&text, line[0] != '\0' ? "\n  " : "");
		buf_add_shown(&text, line);
	}
	puts(buf_str(&text));
}

void cmd_test_notify(struct ctl *c, const struct args *a)
{
	struct answer answer;
	source_socket(c, a->word_count > 0 ? a->words[0] : NULL);
	rest_call(c, NULL, "POST", "/pgregent/test-notify", NULL, ASK_MS, &answer);
	json_auto_t *outcome = answer_json(&answer);
	const char *error = json_path_str(outcome, "error");
	if (answer.status == 501)
		fail("The running agent is of a release without notifications: run pgregentctl upgrade");
	if (answer.status == 0)
		fail("The agent at %s does not respond: %s", c->socket, answer.body);
	if (answer.status != 200 || outcome == NULL)
		fail("No test was sent: %s", error != NULL ? error : answer.body);
	answer_done(&answer);
	bool delivered = json_is_true(json_object_get(outcome, "delivered"));
	AUTO_FREE char *json = json_compact(outcome);
	if (str_eq(args_value(a, "format"), "json") && json != NULL)
		puts(json);
	else
		print_outcome(outcome, delivered);
	c->status = delivered ? 0 : 1;
}

/* reload: makes the chosen agents read their configuration files again. Part of pgregentctl. */
#include <stdio.h>

#include "common/config/quantity.h"
#include "common/core/clock.h"
#include "common/model/defaults.h"
#include "ctl/access/rest.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/shared/choice.h"
#include "ctl/shared/refusal.h"

void cmd_reload(struct ctl *c, const struct args *a)
{
	struct choice ch;
	choice_make(c, a, a->words + 1, a->word_count - 1, choice_role(a), false, &ch);
	choice_ask_table(c, &ch);
	choice_confirm(&ch, "reload", NULL);
	const json_t *lw = json_object_get(ch.v.config, "loop_wait");
	long long loop_wait = json_is_number(lw) ? duration_ms_of(json_number_value(lw)) / 1000
						 : DEFAULT_LOOP_WAIT_S;
	for (unsigned i = 0; i < ch.count; i++) {
		struct answer ans;
		const char *name = member_str(ch.members[i], "name");
		struct refusal refusal = { ch.members[i], clock_boot_ms(), NULL, &ans, NULL };
		rest_call(c, ch.members[i], "POST", "/reload", NULL, SHORT_WAIT_MS, &ans);
		if (ans.status == 202)
			printf("Reload request received for member %s and will be processed within %lld seconds\n",
				name, loop_wait);
		else if (ans.status == 200)
			printf("No changes to apply on member %s\n", name);
		else
			choice_report(c, "reload", name, &ans);
		if (ans.status != 200 && ans.status != 202)
			refusal_explain(c, &refusal);
		answer_done(&ans);
	}
	source_done(&ch.v);
}

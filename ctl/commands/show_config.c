/* show-config: the dynamic configuration. Part of pgregentctl. */
#include <stdio.h>

#include "common/config/validate/change.h"
#include "common/ext/yaml.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/text.h"

void cmd_show_config(struct ctl *c, const struct args *a)
{
	struct view v;
	source_read(c, source_scope_of(c, a), &v);
	AUTO(buf) out = BUF_INIT(LIMIT_DCS_TREE);
	if (v.config_unreadable)
		fail(CHANGE_UNREADABLE, LIMIT_DCS_VALUE);
	if (v.config != NULL) {
		size_t size = change_size(v.config);
		if (size > LIMIT_DYNAMIC)
			(void)fprintf(
				stderr, "Warning: " CHANGE_OVER_LIMIT "\n", size, LIMIT_DYNAMIC);
	}
	if (args_want_json(a)) {
		json_auto_t *none = json_object();
		text_print_json(v.config != NULL ? v.config : none, false);
	} else if (v.config != NULL) {
		if (!yaml_write(v.config, &out))
			fail("The configuration is too large");
		printf("%s\n", buf_str(&out));
	}
	source_done(&v);
}

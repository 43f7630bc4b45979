/* history: the timelines of the cluster, and why each began. Part of pgregentctl. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "common/core/str.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/table.h"

/* PostgreSQL writes these words for every promotion, and people mistake them for its cause. Rows
 * that Patroni wrote have nothing after them, and stay as they are. */
static void shorten_reasons(json_t *history)
{
	static const char usual[] = "no recovery target specified; ";
	for (size_t i = 0; i < json_array_size(history); i++) {
		json_t *row = json_array_get(history, i);
		const char *reason = json_string_value(json_array_get(row, 2));
		if (reason != NULL && str_starts(reason, usual))
			(void)json_array_set_new(row, 2, json_string(reason + strlen(usual)));
	}
}

void cmd_history(struct ctl *c, const struct args *a)
{
	static const struct table_column columns[] = { { "TL", "TL", true }, { "LSN", "LSN", true },
		{ "Reason", "Reason", false }, { "Timestamp", "Timestamp", false },
		{ "New Leader", "New Leader", false } };
	struct view v;
	source_read(c, source_scope_of(c, a), &v);
	size_t index;
	json_t *row;
	json_array_foreach(v.history, index, row) while (
		json_is_array(row) &&
		json_array_size(row) <
			ARRAY_LEN(columns)) if (json_array_append_new(row, json_string("")) != 0)
		fail("no memory");
	if (isatty(STDOUT_FILENO) && table_format_of(args_value(a, "format")) == TABLE_PRETTY)
		shorten_reasons(v.history);
	struct table t = {
		.columns = columns, .column_count = ARRAY_LEN(columns), .rows = v.history
	};
	AUTO(buf) out = BUF_INIT(LIMIT_DCS_TREE);
	if (!table_write(&t, table_format_of(args_value(a, "format")), &out))
		fail("The history is too large");
	(void)fputs(buf_str(&out), stdout);
	source_done(&v);
}

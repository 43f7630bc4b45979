/* list, topology: the members as a table or as a tree. Part of pgregentctl. */
#include <stdio.h>
#include <unistd.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "ctl/access/groups.h"
#include "ctl/access/source.h"
#include "ctl/commands/commands.h"
#include "ctl/shared/member_table.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/table.h"
#include "ctl/terminal/watch.h"
#include "ctl/terminal/when.h"

static void list_round(struct ctl *c, const struct args *a, bool tree)
{
	const char *own[] = { json_string_value(json_object_get(c->tree, "scope")) };
	const char *const *names = a->words;
	unsigned count = a->word_count;
	if (count == 0) {
		names = own;
		count = own[0] != NULL || !c->store ? 1 : 0;
	}
	if (count == 0) {
		log_warning("Listing members: No cluster names were provided");
		fail_at_exit(c);
	}
	for (unsigned i = 0; i < count; i++) {
		struct view v;
		groups_read(c, names[i], &v);
		if (tree && args_want_json(a))
			members_print_upstreams(&v);
		else
			members_print(&v, table_format_of(args_value(a, "format")),
				args_has(a, "extended"), tree);
		source_done(&v);
	}
}

static void list(struct ctl *c, const struct args *a, bool tree)
{
	double seconds = watch_interval(a);
	int64_t at_us = clock_monotonic_us();
	for (;;) {
		if (seconds > 0 && isatty(STDOUT_FILENO))
			printf("\033[H\033[2J");
		if (args_has(a, "timestamp")) {
			char stamp[48];
			when_stamp(stamp, sizeof(stamp), 0);
			printf("%s\n", stamp);
		}
		list_round(c, a, tree);
		if (seconds <= 0)
			return;
		if (fflush(stdout) != 0)
			return;
		watch_sleep(seconds, &at_us);
	}
}

void cmd_list(struct ctl *c, const struct args *a)
{
	list(c, a, false);
}

void cmd_topology(struct ctl *c, const struct args *a)
{
	list(c, a, true);
}

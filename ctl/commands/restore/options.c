/* Reads and checks the options of the command restore. Part of pgregentctl. */
#include <stdio.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "ctl/commands/restore/restore.h"
#include "ctl/commands/restore/target.h"
#include "ctl/shared/backup.h"
#include "ctl/terminal/fail.h"
#include "ctl/terminal/when.h"

struct shown restore_target_text(const char *target)
{
	struct restore_target t;
	struct shown out;
	bool parsed = restore_target_parse(target, &t);
	if (parsed && t.kind == TARGET_IS_TIME)
		return backup_time(t.wall_us);
	snprintf(out.s, sizeof(out.s), "%s%s",
		t.kind == TARGET_IS_LSN	     ? "LSN "
		: t.kind == TARGET_IS_BACKUP ? "the end of backup "
					     : "",
		!parsed			     ? "the data that was set aside"
		: t.kind == TARGET_IS_LATEST ? "the end of WAL"
					     : target);
	return out;
}

void restore_option_target(const struct args *a, char out[static RESTORE_TARGET_BYTES])
{
	const char *text = args_value(a, "to");
	struct when when;
	if (!restore_read_target(text, clock_wall_us(), out, RESTORE_TARGET_BYTES, &when))
		fail_usage(
			"Invalid value for '--to': '%s' is not latest, an LSN, a backup's label, or a time such as " WHEN_FORMS
			".",
			text);
	printf("Target: %s%s.\n", restore_target_text(out).s,
		when.zone_assumed
			? ". The time had no offset, so the zone of this machine was assumed"
			: "");
	if (when.occurs_twice)
		printf("Warning: that time occurs twice, because summer time ends then. This is the later one. For the earlier one, give its offset.\n");
}

int64_t restore_option_timeline(const struct args *a)
{
	const char *text = args_value(a, "timeline");
	int64_t timeline = 0;
	if (text != NULL && (!str_to_i64(text, &timeline) || timeline < 1 || timeline > UINT32_MAX))
		fail_usage("Invalid value for '--timeline': '%s' is not a timeline ID.", text);
	return timeline;
}

/* A user who gives --database wants a copy, and must not get a restore of the whole cluster. */
void restore_check_options(const struct args *a)
{
	bool copy = args_has(a, "copy"), removes = args_has(a, "remove-copy");
	if (args_has(a, "copy-back")) {
		for (unsigned i = 0; i < a->given_count; i++) {
			static const char *const allowed[] = { "copy-back", "database", "member",
				"force", NULL };
			if (!str_among(a->given[i].opt->name, allowed))
				fail_usage("Option '--copy-back' cannot be given with --%s.",
					a->given[i].opt->name);
		}
		return;
	}
	if (args_has(a, "to") + args_has(a, "undo") + args_has(a, "finish") > 1)
		fail_usage("Only one of --to, --undo and --finish is allowed.");
	if (args_has(a, "format") &&
		(args_has(a, "to") || args_has(a, "undo") || args_has(a, "finish")))
		fail_usage("Option '--format' is not for --to, --undo or --finish.");
	if (args_has(a, "format") && removes)
		fail_usage("Option '--format' is not for --remove-copy.");
	if (removes && (args_has(a, "to") || args_has(a, "undo") || args_has(a, "finish") || copy))
		fail_usage(
			"Option '--remove-copy' cannot be given with --to, --copy, --undo or --finish.");
	if (!args_has(a, "to") && (args_has(a, "check") || args_has(a, "timeline")))
		fail_usage("Options '--check' and '--timeline' need --to TARGET.");
	if (copy && !args_has(a, "to"))
		fail_usage("Option '--copy' needs --to TARGET, such as --to '10 minutes ago'.");
	if (copy && args_has(a, "check"))
		fail_usage("Only one of --copy and --check is allowed.");
	if (!copy && args_has(a, "database"))
		fail_usage("Option '--database' needs --copy.");
	if (!copy && !removes && args_has(a, "member"))
		fail_usage("Option '--member' needs --copy or --remove-copy.");
}

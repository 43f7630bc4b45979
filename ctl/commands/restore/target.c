/* See target.h. */
#include "ctl/commands/restore/target.h"

#include "common/core/str.h"
#include "common/model/restore.h"

bool restore_read_target(
	const char *text, int64_t now_us, char *out, size_t len, struct when *out_when)
{
	struct restore_target target;
	*out_when = (struct when){ .zone_assumed = false };
	if (str_eq_nocase(text, "latest"))
		return str_copy(out, len, "latest");
	if (restore_target_parse(text, &target) &&
		(target.kind == TARGET_IS_LSN || target.kind == TARGET_IS_BACKUP))
		return str_copy(out, len, text);
	return when_read(text, now_us, out_when) && str_copy(out, len, out_when->iso) &&
	       restore_target_parse(out, &target);
}

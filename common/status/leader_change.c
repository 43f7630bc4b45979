/* See leader_change.h. The words are those of promotion_cause() in worker/ha/election. Released
 * versions have stored them in the DCS, so they must stay. */
#include "common/status/leader_change.h"

#include <string.h>

#include "common/core/str.h"

const char *leader_change_cause(const char *reason)
{
	const char *separator = reason != NULL ? strstr(reason, "; ") : NULL;
	return separator != NULL ? separator + 2 : NULL;
}

enum leader_change leader_change_kind(const char *reason)
{
	const char *cause = leader_change_cause(reason);
	if (cause == NULL)
		return CHANGE_OTHER;
	if (str_starts(cause, "switchover from ") ||
		str_starts(cause, "automatic switchover from "))
		return CHANGE_SWITCHOVER;
	if (str_starts(cause, "failover: ") || str_starts(cause, "failover by hand") ||
		str_starts(cause, "there was no leader"))
		return CHANGE_FAILOVER;
	return CHANGE_OTHER;
}

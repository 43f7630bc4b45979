/* See fast_failover.h. */
#include "common/config/sections/fast_failover.h"

#include "common/config/quantity.h"
#include "common/config/value.h"
#include "common/core/limits.h"
#include "common/core/str.h"
#include "common/ext/json.h"

bool fast_failover_parse(const char *text, struct fast_failover_setting *out)
{
	int64_t ms;
	bool on;
	*out = (struct fast_failover_setting){ .observes = str_eq_nocase(text, "observe"),
		.is_auto = str_eq_nocase(text, "auto") };
	if (text == NULL || out->observes || out->is_auto || (value_parse_bool(text, &on) && !on))
		return true;
	if (!duration_parse(text, &ms) || ms < LIMIT_SHORT_LEASE_MIN_MS ||
		ms > LIMIT_SHORT_LEASE_MAX_MS)
		return false;
	out->lease_ms = ms;
	return true;
}

bool fast_failover_read(const json_t *value, struct fast_failover_setting *out)
{
	char text[64];
	if (value == NULL || json_is_null(value))
		return fast_failover_parse(NULL, out);
	return fast_failover_parse(json_text(value, text, sizeof(text)) ? text : "", out);
}

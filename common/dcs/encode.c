/* The values of /sync and /failover. See decode.h. */
#include <string.h>

#include "common/core/iso8601.h"
#include "common/dcs/decode.h"
#include "common/ext/json.h"

char *encode_sync(const char *leader, int quorum, const char (*voters)[LIMIT_NAME], unsigned count)
{
	json_auto_t *o = json_object();
	AUTO(buf) list = BUF_INIT(LIMIT_NAME * LIMIT_SYNC_NAMES);
	for (unsigned i = 0; i < count; i++)
		buf_addf(&list, "%s%s", i > 0 ? "," : "", voters[i]);
	if (list.failed || json_object_set_new(o, "leader", json_string(leader)) < 0 ||
		json_object_set_new(o, "quorum", json_integer(quorum)) < 0 ||
		json_object_set_new(o, "sync_standby",
			count > 0 ? json_string(buf_str(&list)) : json_null()) < 0)
		return NULL;
	return json_compact(o);
}

char *encode_failover(const char *leader, const char *candidate, int64_t scheduled_wall_us,
	unsigned options, const char *cause)
{
	json_auto_t *o = json_object();
	int rc = 0;
	if (leader != NULL && leader[0] != '\0')
		rc |= json_object_set_new(o, "leader", json_string(leader));
	if (candidate != NULL && candidate[0] != '\0')
		rc |= json_object_set_new(o, "member", json_string(candidate));
	if ((options & FAILOVER_ALLOW_SLOT_LOSS) != 0)
		rc |= json_object_set_new(o, "allow_slot_loss", json_true());
	if ((options & FAILOVER_TERMINATE) != 0)
		rc |= json_object_set_new(o, "terminate_transactions", json_true());
	if (cause[0] != '\0')
		rc |= json_object_set_new(o, "cause", json_string(cause));
	if (scheduled_wall_us != 0) {
		char text[40];
		clock_iso8601(scheduled_wall_us, text, sizeof(text));
		/* As Python writes it: no fraction where there is none. */
		char *fraction = strstr(text, ".000000");
		if (fraction != NULL)
			memmove(fraction, fraction + 7, strlen(fraction + 7) + 1);
		rc |= json_object_set_new(o, "scheduled_at", json_string(text));
	}
	return rc == 0 ? json_compact(o) : NULL;
}

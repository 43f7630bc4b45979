/* The requests that a worker group's leader sends to the Citus coordinator. Pure. */
#include "worker/ha/citus/citus_notice.h"

#include <string.h>

#include "common/core/str.h"

/* When the agent exits, it waits only this long for the Citus coordinator's response, because the
 * service manager limits the shutdown time. */
#define SHUTDOWN_WAIT_MS 5000

static const char *const words[] = { [CITUS_NO_EVENT] = "",
	[CITUS_BEFORE_DEMOTE] = "before_demote",
	[CITUS_BEFORE_PROMOTE] = "before_promote",
	[CITUS_AFTER_PROMOTE] = "after_promote" };

const char *citus_event_word(enum citus_event event)
{
	return words[event];
}

enum citus_event citus_event_of_word(const char *word)
{
	for (unsigned i = 1; i < ARRAY_LEN(words); i++) {
		if (str_eq(word, words[i]))
			return (enum citus_event)i;
	}
	return CITUS_NO_EVENT;
}

enum citus_event citus_announce(
	struct citus_announcer *a, const struct citus_member *m, int64_t now_ms)
{
	enum citus_event event = !m->leads	? CITUS_NO_EVENT
				 : m->stops	? CITUS_BEFORE_DEMOTE
				 : m->serves	? CITUS_AFTER_PROMOTE
				 : m->promoting ? CITUS_BEFORE_PROMOTE
						: CITUS_NO_EVENT;
	if (event != a->event)
		*a = (struct citus_announcer){ .event = event };
	return a->settled || now_ms < a->retry_at_ms ? CITUS_NO_EVENT : event;
}

/* Records the outcome of a POST /citus request. Only after_promote is retried. before_demote and
 * before_promote ask the coordinator to block queries during a stop or promotion, and a retry would
 * come too late for that. */
void citus_announced(
	struct citus_announcer *a, enum citus_event event, bool confirmed, int64_t retry_at_ms)
{
	if (event != a->event)
		return;
	a->settled = confirmed || event != CITUS_AFTER_PROMOTE;
	a->retry_at_ms = a->settled ? 0 : retry_at_ms;
}

int64_t citus_stop_wait_ms(enum citus_stop stop, const struct settings *set)
{
	if (stop == CITUS_STOP_FAILOVER)
		return 0;
	return stop == CITUS_STOP_SHUTDOWN && set->ttl_ms > SHUTDOWN_WAIT_MS ? SHUTDOWN_WAIT_MS
									     : set->ttl_ms;
}

static bool is_slot_suffix(const char *p)
{
	unsigned numbers = 0;
	for (; p[0] == '_' && p[1] >= '1' && p[1] <= '9'; numbers++)
		p += 1 + strspn(p + 1, "0123456789");
	return *p == '\0' && (numbers == 2 || numbers == 3);
}

bool citus_owns_slot(
	const struct settings *set, const char *name, const char *database, const char *plugin)
{
	const char *prefix = str_eq(plugin, "pgoutput") ? "citus_shard_move_slot"
			     : str_eq(plugin, "citus")	? "citus_shard_split_slot"
							: NULL;
	return set->citus && prefix != NULL && str_eq(database, set->citus_database) &&
	       str_starts(name, prefix) && is_slot_suffix(name + strlen(prefix));
}

/* See settings.h. */
#include "common/model/settings.h"

#include <stdlib.h>
#include <string.h>

#include "common/core/margin.h"
#include "common/core/str.h"
#include "common/model/by_name.h"
#include "common/model/pgstate.h"

static int ignore_compare(const struct ignore_slot *g, const char *name, const char *database)
{
	int order = strcmp(g->name, name);
	return order != 0 ? order : strcmp(g->database, database);
}

static int ignore_order(const void *a, const void *b)
{
	const struct ignore_slot *other = b;
	return ignore_compare(a, other->name, other->database);
}

void settings_sort_slots(struct settings *s)
{
	BY_NAME_SORT(s->permanent, s->permanent_count);
	if (s->ignore_count > 1)
		qsort(s->ignore, s->ignore_count, sizeof(*s->ignore), ignore_order);
}

const struct permanent_slot *settings_permanent_peek(const struct settings *s, const char *name)
{
	return BY_NAME_FIND(s->permanent, s->permanent_count, name);
}

bool settings_has_logical_slot(const struct settings *s, const char *name)
{
	const struct permanent_slot *p = settings_permanent_peek(s, name);
	return p != NULL && p->logical;
}

/* Checks only the entries of ignore_slots that have exactly this name and this database. */
static bool ignored_as(const struct settings *s, const struct pg_slot *slot, const char *name,
	const char *database)
{
	unsigned at = 0, end = s->ignore_count;
	while (at < end) {
		unsigned middle = at + (end - at) / 2;
		if (ignore_compare(&s->ignore[middle], name, database) < 0)
			at = middle + 1;
		else
			end = middle;
	}
	for (; at < s->ignore_count && ignore_compare(&s->ignore[at], name, database) == 0; at++) {
		const struct ignore_slot *g = &s->ignore[at];
		if ((g->type[0] == '\0' ||
			    str_eq(g->type, slot->logical ? "logical" : "physical")) &&
			(g->plugin[0] == '\0' || str_eq(g->plugin, slot->plugin)))
			return true;
	}
	return false;
}

bool settings_ignore_slot(const struct settings *s, const struct pg_slot *slot)
{
	return ignored_as(s, slot, "", "") || ignored_as(s, slot, "", slot->database) ||
	       ignored_as(s, slot, slot->name, "") ||
	       ignored_as(s, slot, slot->name, slot->database);
}

void settings_done(struct settings *s)
{
	free(s->permanent);
	free(s->ignore);
	s->permanent = NULL;
	s->ignore = NULL;
	s->permanent_count = s->permanent_omitted = s->ignore_count = 0;
}

int64_t settings_fence_margin_ms(int64_t ttl_ms)
{
	return fence_margin_ms(ttl_ms);
}

const char *settings_short_lease_obstacle(const struct settings *s)
{
	if (s->pause)
		return "the cluster is in maintenance mode";
	if (s->failsafe_mode)
		return "failsafe_mode is on";
	if (s->watchdog_mode == WATCHDOG_REQUIRED)
		return "watchdog.mode is required, and a watchdog cannot enforce so short a lease";
	if (settings_sync_mode(s) == SYNC_OFF)
		return "replication is asynchronous";
	/* A restart of the other node would end the grants and the DCS at once, and so kill the
	 * primary. No failover could follow the loss of a voter either. */
	return s->fast_failover_auto && s->dcs_needs_each_voter
		       ? "the embedded etcd has fewer than three voting nodes"
		       : NULL;
}

bool settings_take_tuning(struct settings *s, const struct lease_tuning *tuning)
{
	if (!s->fast_failover_auto)
		return false;
	int64_t lease_ms = lease_level_ms(lease_tuning_level(tuning));
	bool patient = tuning->patient && settings_short_lease_obstacle(s) == NULL;
	bool changes = lease_ms != s->fast_failover_ms || patient != s->patient;
	s->fast_failover_ms = lease_ms;
	s->patient = patient;
	s->loop_wait_ms = s->configured_loop_wait_ms = settings_configured_loop_wait_ms(s);
	if (patient && s->loop_wait_ms < PATIENT_LOOP_WAIT_MS)
		s->loop_wait_ms = PATIENT_LOOP_WAIT_MS;
	return changes;
}

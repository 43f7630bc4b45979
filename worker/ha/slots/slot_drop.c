/* Checks the evidence for dropping a replication slot. Pure. */
#include "worker/ha/slots/slot_drop.h"

#include <stddef.h>

enum need {
	ALL_SLOTS = 1 << 0,
	CURRENT_DCS = 1 << 1,
	STORED_CONFIG = 1 << 2,
	VALID_SETTINGS = 1 << 3,
	ALL_MEMBERS = 1 << 4,
	ABSENT_MEMBERS = 1 << 5,
};

/* Every drop also needs a recent row of the slot itself. A diverged slot needs nothing else, as its
 * consumer skips commits for as long as the slot exists. */
static const unsigned needs[SLOT_DROP_COUNT] = {
	[SLOT_DROP_UNWANTED] = ALL_SLOTS | CURRENT_DCS | STORED_CONFIG | VALID_SETTINGS |
			       ALL_MEMBERS | ABSENT_MEMBERS,
	[SLOT_DROP_REDEFINED] = CURRENT_DCS | STORED_CONFIG | VALID_SETTINGS,
	[SLOT_DROP_INVALIDATED] = STORED_CONFIG,
	[SLOT_DROP_STALE_XMIN] = CURRENT_DCS | STORED_CONFIG | ALL_MEMBERS,
	[SLOT_DROP_DIVERGED] = 0,
	[SLOT_DROP_OVER_BUDGET] = ALL_SLOTS | CURRENT_DCS | STORED_CONFIG,
	[SLOT_DROP_OLD_FAILOVER] = CURRENT_DCS,
};

static bool dcs_is_current(const struct slot_evidence *e)
{
	int64_t max_age_ms = e->set->loop_wait_ms + e->set->retry_timeout_ms;
	return e->dcs_responds && (e->dcs_watched || e->now_ms - e->c->read_at_ms <= max_age_ms);
}

const char *slot_drop_lacks(enum slot_drop drop, const struct slot_evidence *e)
{
	const struct cluster *c = e->c;
	unsigned need = needs[drop];
	if (!e->sql->valid || !e->sql->slots_valid ||
		e->now_ms - e->sql->asked_at_ms > SLOTS_FRESH_MS)
		return "there is no recent list of the slots";
	if ((need & ALL_SLOTS) && e->sql->slots_omitted > 0)
		return "the list of the slots is incomplete";
	if ((need & CURRENT_DCS) && !dcs_is_current(e))
		return "the DCS has not responded recently";
	if ((need & STORED_CONFIG) && !(c->config_valid && e->set->from_dcs))
		return "the dynamic configuration could not be read from the DCS";
	if ((need & VALID_SETTINGS) && (e->set->keep_slots || e->set->permanent_omitted > 0))
		return "a setting of the slots is invalid or too large";
	if ((need & ALL_MEMBERS) && c->members_omitted > 0)
		return "the list of the members is incomplete";
	if ((need & ABSENT_MEMBERS) && (!c->status_present || c->status_unreadable ||
					       c->retain_count == LIMIT_RETAINED_SLOTS))
		return "/status has no complete list of the absent members";
	return NULL;
}

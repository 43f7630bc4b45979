/* See slot_state.h. */
#include "common/model/slot_state.h"

#include "common/core/str.h"
#include "common/model/by_name.h"
#include "common/model/cluster.h"

static const struct {
	const char *word, *reason;
} states[SLOT_STATE_COUNT] = {
	[SLOT_UNREPORTED] = { "unknown", "the member has not reported it yet" },
	[SLOT_FAILOVER] = { "failover", "the member has not reported it as a standby yet" },
	[SLOT_PERMANENT] = { "permanent", "the member has not reported it as a standby yet" },
	[SLOT_LOCAL] = { "local", "the member has not reported it as a standby yet" },
	[SLOT_UNREAD] = { "unread", "the member has not reported it as a standby yet" },
	[SLOT_READY] = { "ready", NULL },
	[SLOT_UNDECLARED] = { "undeclared", "it is not declared under slots, so it is not copied" },
	[SLOT_NOT_SYNCED] = { "not_synced", "PostgreSQL has not synchronized it" },
	[SLOT_NOT_COPIED] = { "not_copied", "it has not been copied from the primary" },
	[SLOT_LEFT_OVER] = { "left_over", "the slot of that name is not a copy of the primary's" },
	[SLOT_INVALIDATED] = { "invalidated", "the copy is invalidated" },
	[SLOT_WAL_MISSING] = { "wal_missing", "the WAL at its restart_lsn is not in pg_wal" },
};

const char *slot_state_word(enum slot_state state)
{
	return states[state].word;
}

enum slot_state slot_state_of_word(const char *word)
{
	for (unsigned i = 0; i < SLOT_STATE_COUNT; i++) {
		if (str_eq(states[i].word, word))
			return (enum slot_state)i;
	}
	return SLOT_UNREPORTED;
}

const char *slot_state_reason(enum slot_state state)
{
	return states[state].reason;
}

const char *slot_lack(const struct member *m, const char *slot, enum slot_state kind)
{
	const struct slot_report *report = BY_NAME_FIND(m->slots, m->slot_count, slot);
	if (kind == SLOT_UNREAD)
		return NULL;
	if (report != NULL)
		return slot_state_reason(report->state);
	if (kind == SLOT_LOCAL)
		return slot_state_reason(SLOT_UNDECLARED);
	return m->slots_reported ? slot_state_reason(SLOT_UNREPORTED) : NULL;
}

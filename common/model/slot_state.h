/* What members report about the logical slots that a change of leader could lose. The
 * primary lists them in its member key (logical_slots), and each standby reports the state of its
 * copies (slot_copies). Patroni members report nothing. No I/O. */
#pragma once
#include <stdbool.h>

#include "common/core/limits.h"

struct member;

enum slot_state {
	SLOT_UNREPORTED = 0,
	/* on the primary */
	SLOT_FAILOVER,	/* PostgreSQL synchronizes it */
	SLOT_PERMANENT, /* listed under `slots`; the agent copies it */
	SLOT_LOCAL,	/* neither, so it exists only there unless an extension copies it */
	SLOT_UNREAD,	/* local too, but no switchover is refused for it (X326) */
	/* on a standby */
	SLOT_READY,
	SLOT_UNDECLARED,
	SLOT_NOT_SYNCED,
	SLOT_NOT_COPIED,
	SLOT_LEFT_OVER,
	SLOT_INVALIDATED,
	SLOT_WAL_MISSING,
	SLOT_STATE_COUNT,
};

struct slot_report {
	char name[LIMIT_SLOT_NAME];
	enum slot_state state;
};

const char *slot_state_word(enum slot_state state);   /* as it is stored */
enum slot_state slot_state_of_word(const char *word); /* an unknown word is SLOT_UNREPORTED */
/* Why a copy in this state cannot be used after a promotion; NULL for SLOT_READY. */
const char *slot_state_reason(enum slot_state state);
/* The same for a member's copy of a slot that is `kind` on the primary. A member that reports no
 * slots at all, such as one that runs Patroni, lacks only those of the kind SLOT_LOCAL. */
const char *slot_lack(const struct member *m, const char *slot, enum slot_state kind);

/* Takes the member, the slot and the reason. */
#define SLOT_LACK_FORMAT "%s has no usable copy of logical slot %s: %s"

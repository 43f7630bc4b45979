/* Patroni's words for roles and states. See pgstate.h. */
#include "common/model/pgstate.h"

#include "common/core/invariant.h"
#include "common/model/by_name.h"

const char *pg_role_word(enum pg_role role)
{
	switch (role) {
	case PG_ROLE_UNINITIALIZED: return "uninitialized";
	case PG_ROLE_REPLICA: return "replica";
	case PG_ROLE_PRIMARY: return "primary";
	case PG_ROLE_STANDBY_LEADER: return "standby_leader";
	case PG_ROLE_DEMOTED: return "demoted";
	case PG_ROLE_PROMOTED: return "promoted";
	}
	return "uninitialized";
}

const char *pg_state_word(enum pg_state state)
{
	static const char *const words[PG_STATE_COUNT] = { "initializing new cluster",
		"initdb failed", "running custom bootstrap script", "custom bootstrap failed",
		"creating replica", "running", "starting", "starting after custom bootstrap",
		"start failed", "restarting", "restart failed", "stopping", "stopped",
		"stop failed", "crashed" };
	INVARIANT((unsigned)state < PG_STATE_COUNT);
	return words[state];
}

const struct pg_slot *pg_sql_slot_peek(const struct pg_sql *s, const char *name)
{
	return BY_NAME_FIND(s->slots, s->slot_count, name);
}

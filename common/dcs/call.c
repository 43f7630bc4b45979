/* Which operation does what to which key, and under which condition: one row for each, for all
 * backends. See struct dcs_call. Worker and ctl. */
#include <string.h>

#include "common/core/invariant.h"
#include "common/core/str.h"
#include "common/dcs/dcs.h"

static const struct row {
	const char *name; /* for the log */
	const char *key;  /* one that ends in "/": with the name of this member */
	enum dcs_act act;
	int when; /* unless the operation says what */
	bool as_leader, leased;
	bool mine; /* the value is my name */
} rows[DCS_OP_COUNT] = {
	[DCS_READ] = { "read", "", DCS_ACT_READ },
	[DCS_ACQUIRE] = { "acquire leader", "leader", DCS_ACT_PUT, DCS_WHEN_ABSENT, .leased = true,
		.mine = true },
	[DCS_RENEW] = { "renew leader", "leader", DCS_ACT_PROVE, .leased = true },
	[DCS_ADOPT] = { "adopt leader", "leader", DCS_ACT_PUT, DCS_WHEN_AT, .leased = true,
		.mine = true },
	[DCS_RELEASE] = { "release leader", "leader", DCS_ACT_DELETE, .as_leader = true },
	[DCS_TOUCH_MEMBER] = { "touch member", "members/", DCS_ACT_PUT, .leased = true },
	[DCS_INIT_RACE] = { "initialize race", "initialize", DCS_ACT_PUT, DCS_WHEN_ABSENT },
	[DCS_INIT_SET] = { "initialize", "initialize", DCS_ACT_PUT },
	[DCS_INIT_CANCEL] = { "cancel initialize", "initialize", DCS_ACT_DELETE },
	[DCS_SET_CONFIG] = { "config", "config", DCS_ACT_PUT },
	[DCS_SET_STATUS] = { "status", "status", DCS_ACT_PUT, .as_leader = true },
	[DCS_SET_FAILSAFE] = { "failsafe", "failsafe", DCS_ACT_PUT, .as_leader = true },
	[DCS_SET_HISTORY] = { "history", "history", DCS_ACT_PUT, .as_leader = true },
	[DCS_SET_FAILOVER] = { "failover", "failover", DCS_ACT_PUT },
	[DCS_SET_SYNC] = { "sync", "sync", DCS_ACT_PUT },
	[DCS_DELETE_SYNC] = { "delete sync", "sync", DCS_ACT_DELETE },
	[DCS_SET_PG_UPGRADE] = { "pg_upgrade", "pg_upgrade", DCS_ACT_PUT },
	[DCS_SET_REPOSITORY] = { "repository", "repository", DCS_ACT_PUT },
	[DCS_SET_VIP] = { "vip", "vip", DCS_ACT_PUT },
	[DCS_SET_TUNING] = { "fast_failover", "fast_failover", DCS_ACT_PUT },
	[DCS_SET_RESTORE] = { "restore", "restore", DCS_ACT_PUT },
	[DCS_SET_OPERATION] = { "operation", "operation", DCS_ACT_PUT },
	[DCS_REVOKE] = { "revoke leader", "leader", DCS_ACT_DELETE, DCS_WHEN_AT },
	[DCS_DELETE_CLUSTER] = { "delete cluster", "", DCS_ACT_CLEAR },
};

const char *dcs_op_name(enum dcs_op_kind kind)
{
	return (unsigned)kind < DCS_OP_COUNT ? rows[kind].name : "?";
}

void dcs_call_of(const struct dcs_op *op, const char *member, struct dcs_call *out)
{
	INVARIANT((unsigned)op->kind < DCS_OP_COUNT);
	const struct row *r = &rows[op->kind];
	size_t n = strlen(r->key);
	const char *whose = n > 0 && r->key[n - 1] == '/' ? member : "";
	*out = (struct dcs_call){ .act = r->act,
		.value = r->mine	     ? member
			 : op->value != NULL ? op->value
					     : "",
		.when = op->when,
		.as_leader = r->as_leader || op->leader_only,
		.leased = r->leased };
	if (out->when.is == DCS_WHEN_ANY)
		out->when.is = r->when;
	bool fits = str_format(out->key, sizeof(out->key), "%s%s", r->key, whose);
	INVARIANT(fits);
}

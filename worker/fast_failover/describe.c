/* What fast_failover tells people and the other members. Worker process. */
#include <stdio.h>

#include "common/core/clock.h"
#include "common/ext/b64.h"
#include "worker/fast_failover/fast_failover.h"

static json_t *voter_names(const struct fast_failover *ff)
{
	const struct cluster *c = ff->store->c;
	json_t *names = json_array();
	for (const struct member *m = c->members; m < c->members + c->member_count; m++) {
		for (unsigned i = 0; m->has_heartbeat && i < SHORT_LEASE_VOTERS; i++) {
			if (ff->arming.lease.voters[i] == heartbeat_id(m->heartbeat_key))
				json_array_append_new(names, json_string(m->name));
		}
	}
	return names;
}

/* Nobody has asked for auto. So it says nothing where no user expects a fast failover, nor in the
 * seconds after a change of leader. */
static bool is_expected(const struct fast_failover *ff, int64_t now_ms)
{
	const struct settings *set = &ff->g->set;
	int64_t since_ms = ff->tuner.lacking_since_ms;
	if (!set->fast_failover_auto)
		return set->fast_failover_ms != 0;
	return settings_sync_mode(set) != SYNC_OFF && !set->pause && !set->stopped_cluster &&
	       (since_ms == 0 || now_ms - since_ms >= PATIENCE_GRACE_MS);
}

bool fast_failover_is_suspended(const struct fast_failover *ff, char *out_why, size_t size)
{
	const char *member = "";
	int64_t now_ms = clock_boot_ms();
	if (!is_expected(ff, now_ms) || ff->arming.phase == ARMING_ARMED ||
		keeper_lock(&ff->store->keeper, now_ms) != LOCK_HELD)
		return false;
	struct short_lease_facts f = fast_failover_facts(ff);
	const char *why = fast_failover_is_known(ff)
				  ? arming_obstacle(&f, &member)
				  : "the leader's supervisor is of an earlier release";
	if (why == NULL && now_ms < ff->arming.rest_until_ms)
		why = "the short lease was recently not renewed in time";
	else if (why == NULL && !ff->primary_serves)
		why = "the leader's PostgreSQL is not running as a primary";
	else if (why == NULL)
		why = "no other member answers steadily on the UDP port that has the number of its REST API's port";
	snprintf(out_why, size, "%s%s%s", member, member[0] != '\0' ? " " : "", why);
	return true;
}

void fast_failover_describe_in_key(const struct fast_failover *ff, json_t *member)
{
	if (ff->link.report.id == 0)
		return;
	AUTO_FREE char *key = b64_encode(ff->link.report.key, sizeof(ff->link.report.key));
	json_object_set_new(member, "heartbeat", json_string(key));
}

json_t *fast_failover_describe(const struct fast_failover *ff)
{
	const struct heartbeat_report *r = &ff->link.report;
	const struct settings *set = &ff->g->set;
	if (!fast_failover_is_set(ff))
		return json_null();
	json_t *expiries = json_array();
	for (unsigned i = 0; i < OBSERVED_LEASES; i++)
		json_array_append_new(expiries,
			json_pack("{s:I,s:I}", "lease_ms", (json_int_t)observed_leases_ms[i],
				"count", (json_int_t)r->expiries[i]));
	return json_pack("{s:o?,s:b,s:b,s:I,s:o,s:I,s:o}", "lease_ms",
		set->fast_failover_ms != 0 ? json_integer(set->fast_failover_ms) : NULL, "auto",
		set->fast_failover_auto, "active", arming_is_granted(&ff->arming, r),
		"dcs_lease_ms", (json_int_t)settings_dcs_lease_ms(set), "voters", voter_names(ff),
		"observed_ms", (json_int_t)r->observed_ms, "expiries", expiries);
}

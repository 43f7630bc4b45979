/* The length of the short lease that this leader's observations support. See checks.h. Worker
 * process. */
#include "common/config/sections/fast_failover.h"
#include "common/core/str.h"
#include "worker/checks/checks.h"

#define MINUTE_MS 60000
#define DAY_MS	  (24 * 60 * MINUTE_MS)

/* Clusters that an earlier release has made keep their settings. */
static void advise_auto(struct checks *ck)
{
	const struct settings *set = &ck->g->set;
	const struct cluster *c = ck->store->c;
	bool can_have_it = set->managed && !set->dcs_needs_each_voter &&
			   settings_short_lease_obstacle(set) == NULL;
	if (can_have_it && str_eq(c->leader, ck->g->welcome.name) &&
		json_object_get(ck->g->dynamic, FAST_FAILOVER_SETTING) == NULL)
		checks_found(ck->doc, FINDING_FAST_FAILOVER_NOT_SET, ck->g->welcome.name,
			"fast_failover is not set, so a lost leader is replaced after up to %lld s",
			(long long)(set->ttl_ms / 1000));
}

void checks_of_fast_failover(struct checks *ck)
{
	const struct heartbeat_report *r = &ck->fast_failover->link.report;
	const struct settings *set = &ck->g->set;
	int64_t recommended_ms = short_lease_recommended_ms(r);
	bool too_short = recommended_ms == 0 || recommended_ms > set->fast_failover_ms;
	advise_auto(ck);
	if (r->observed_ms == 0 || set->fast_failover_auto ||
		(!set->fast_failover_observes && (r->expiries[0] == 0 || !too_short)))
		return;
	AUTO(buf) text = BUF_INIT(1024);
	buf_addf(&text, "in %lld min, a short lease would have expired at most",
		(long long)(r->observed_ms / MINUTE_MS));
	for (unsigned i = 0; i < OBSERVED_LEASES; i++)
		buf_addf(&text, "%s %lld times with %lldms", i > 0 ? "," : "",
			(long long)r->expiries[i], (long long)observed_leases_ms[i]);
	if (recommended_ms == 0)
		buf_adds(&text, "; leave fast_failover off");
	else
		buf_addf(&text, "; the shortest recommended value is %lldms",
			(long long)recommended_ms);
	if (r->observed_ms < DAY_MS)
		buf_adds(&text, ", but less than a day was observed");
	checks_found(
		ck->doc, FINDING_SHORT_LEASE_OBSERVED, ck->g->welcome.name, "%s", buf_str(&text));
}

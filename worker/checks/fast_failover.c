/* The length of the short lease that this leader's observations support. See checks.h. Worker
 * process. */
#include "worker/checks/checks.h"

#define MINUTE_MS 60000
#define DAY_MS	  (24 * 60 * MINUTE_MS)

void checks_of_fast_failover(struct checks *ck)
{
	const struct heartbeat_report *r = &ck->fast_failover->link.report;
	const struct settings *set = &ck->g->set;
	int64_t recommended_ms = short_lease_recommended_ms(r);
	bool too_short = recommended_ms == 0 || recommended_ms > set->fast_failover_ms;
	if (r->observed_ms == 0 ||
		(!set->fast_failover_observes && (r->expiries[0] == 0 || !too_short)))
		return;
	AUTO(buf) text = BUF_INIT(1024);
	buf_addf(&text, "in %lld min as the leader, a short lease would have expired at most",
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

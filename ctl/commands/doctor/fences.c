/* Recommends a longer ttl when the members' events show that leases keep running out. Part of
 * pgregentctl. */
#include <string.h>

#include "common/core/clock.h"
#include "common/core/str.h"
#include "common/ext/json.h"
#include "common/status/status.h"
#include "ctl/commands/doctor/doctor.h"
#include "ctl/access/gather.h"

#define WINDOW_HOURS 24
#define FENCES_MIN   2

static bool is_event(const json_t *event, enum entry_id id)
{
	return entry_named(json_path_str(event, "name")) == id;
}

/* A worker that still runs demotes the primary before the supervisor has to kill it (J2). Under
 * fast_failover: auto a kill comes from the short lease, which no ttl changes. */
static bool is_fence(const json_t *event, bool counts_kills)
{
	return (counts_kills && is_event(event, EVENT_POSTGRES_FENCED)) ||
	       (is_event(event, EVENT_DEMOTING) &&
		       str_ends(json_path_or_empty(event, "fields.reason"), " rule=J2"));
}

static bool changes_lease(const json_t *event)
{
	if (!is_event(event, EVENT_CONFIG_CHANGED))
		return false;
	for (const char *at = json_path_or_empty(event, "fields.setting"); *at != '\0';) {
		char name[LIMIT_NAME];
		size_t len = strcspn(at, ", ");
		if (str_copy_n(name, sizeof(name), at, len) &&
			(str_eq(name, "ttl") || str_eq(name, "fast_failover")))
			return true;
		at += len + strspn(at + len, ", ");
	}
	return false;
}

static unsigned count_fences(const json_t *events, int64_t ttl_ms, bool counts_kills)
{
	int64_t from_us = clock_wall_us() - WINDOW_HOURS * 3600 * INT64_C(1000000);
	unsigned count = 0;
	for (size_t i = 0; i < json_array_size(events); i++) {
		const json_t *event = json_array_get(events, i);
		int64_t at_us = status_time_us(json_object_get(event, "time"));
		if (changes_lease(event))
			count = 0;
		if (at_us < from_us || !is_fence(event, counts_kills))
			continue;
		count++;
		/* A demotion and the kill that ends it belong to the same lease. */
		from_us = at_us + ttl_ms * 1000 / 2;
	}
	return count;
}

void doctor_check_fences(struct doctor *d)
{
	int64_t ttl_ms = status_dcs_lease_ms(d->status);
	bool is_patient = ttl_ms > json_path_int(d->status, "settings.ttl_ms");
	if (ttl_ms <= 0 || ttl_ms > LIMIT_LEASE_MS)
		return;
	json_auto_t *events = gather_events(d->c, d->status, NULL);
	unsigned count = count_fences(events, ttl_ms, !is_patient);
	if (count < FENCES_MIN)
		return;
	int64_t longer_ms = 2 * ttl_ms < LIMIT_LEASE_MS ? 2 * ttl_ms : LIMIT_LEASE_MS;
	AUTO(buf) advice = BUF_INIT(LIMIT_NAME);
	if (longer_ms > ttl_ms)
		buf_addf(&advice, "the recommended ttl is %lld", (long long)(longer_ms / 1000));
	else
		buf_adds(&advice, "no longer ttl is allowed");
	checks_found(d->doc, FINDING_REPEATED_FENCES, NULL,
		"PostgreSQL was fenced, or demoted at the end of its lease, %u times in the last %d hours with %s %lld; %s",
		count, WINDOW_HOURS, is_patient ? "an effective ttl of" : "ttl",
		(long long)(ttl_ms / 1000), buf_str(&advice));
}

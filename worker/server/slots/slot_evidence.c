/* See slot_evidence.h. Worker process. */
#include "worker/server/slots/slot_evidence.h"

#include <inttypes.h>

#include "common/core/clock.h"
#include "common/core/log.h"
#include "common/model/evidence.h"
#include "worker/server/slots/slot_records.h"

#define LOG_AGAIN_MS 600000

bool slots_drop_begins(struct server *srv, enum slot_drop drop, const char *slot, const char *why)
{
	const struct store *st = srv->store;
	const struct slot_evidence e = { .sql = &srv->probe.facts,
		.c = st->c,
		.set = &srv->g->set,
		.now_ms = clock_boot_ms(),
		.dcs_responds = st->fresh && st->failing_ms == 0,
		.dcs_watched = st->watch_current };
	const char *lack = slot_drop_lacks(drop, &e);
	struct evidence found = { 0 };
	struct err err = ERR_INIT;
	if (e.sql->valid && e.sql->slots_valid)
		evidence_add(&found, EVIDENCE_SLOT_LISTED, e.sql->asked_at_ms, "%s", slot);
	if (lack == NULL)
		evidence_add(&found, EVIDENCE_SLOT_REASON, e.now_ms, "%s", why);
	if (evidence_is_complete(&found, IRREVERSIBLE_DROP_SLOT, e.now_ms, &err)) {
		slot_records_dropping(srv, slot, drop);
		bool harms = drop == SLOT_DROP_DIVERGED || drop == SLOT_DROP_OVER_BUDGET;
		log_line(harms ? LOG_WARNING : LOG_INFO,
			"dropping %sreplication slot %s: %s slots=%u slots_age_ms=%" PRId64
			" members=%u config_version=%" PRId64 " dcs_revision=%" PRId64,
			drop == SLOT_DROP_DIVERGED ? "logical " : "", slot, why, e.sql->slot_count,
			e.now_ms - e.sql->asked_at_ms, e.c->member_count, e.c->config_version,
			e.c->revision);
		return true;
	}
	if (srv->slot_kept[drop].lack != lack ||
		e.now_ms - srv->slot_kept[drop].at_ms >= LOG_AGAIN_MS) {
		log_info("keeping replication slot %s for now: %s rule=X220", slot,
			lack != NULL ? lack : err.text);
		srv->slot_kept[drop].lack = lack;
		srv->slot_kept[drop].at_ms = e.now_ms;
	}
	return false;
}

/* Carries out pgregentctl stop and start, which write their request to the dynamic configuration.
 *
 * The whole cluster stops in this order, so that every standby that streams gets all commits:
 *
 * 1. The leader shuts PostgreSQL down, and releases the leader key once the postmaster has exited.
 * 2. A standby stops when the key is free and it has the leader's last WAL (X201).
 * 3. No member starts PostgreSQL or takes part in the leader race (X200).
 *
 * A single member stops only while it does not lead, and first leaves the synchronous standbys.
 *
 * After pgregentctl start the other members leave the leader key to the former leader (X202). It
 * starts as the primary if the DCS proves that no member has led since (X203). Otherwise an
 * ordinary leader race follows. A restarted worker may have forgotten who the former leader was
 * (ha_memory.stop). That is safe, because it also leads to an ordinary leader race. */
#pragma once
#include "worker/ha/base/base.h"

/* stop.c */
void stop_remember(struct step *s);
bool rule_stop(struct step *s);

/* resume.c */
bool rule_resume_leader(struct step *s);
bool stage_resume_acquire(struct step *s);
bool stage_resume_read(struct step *s);

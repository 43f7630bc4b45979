/* DCS failsafe mode. Its state is in memory.failsafe.
 *
 * 1. While the DCS works, the leader lists all members in /failsafe.
 * 2. A primary that has lost the DCS sends POST /failsafe to each listed member: one round.
 * 3. If all acknowledge it, the primary may run for another ttl. Otherwise it demotes itself.
 *
 * Two invariants prevent split brain (S1, S18). Only a member in /failsafe may win the leader
 * race (D9). A member that has acknowledged a round does not lead for that round's ttl, also if
 * its worker restarts meanwhile (X13, X17). */
#pragma once
#include "worker/ha/base/base.h"

/* The timeout for a round of POST /failsafe requests. It allows two attempts of 2 s per member. */
#define FAILSAFE_ROUND_MS 4500

void failsafe_remember(struct step *s);
bool failsafe_excludes(const struct step *s, const char *name);
bool failsafe_names_only_me(const struct step *s);
bool failsafe_promise_forgotten(struct step *s);
/* Whether X13 would outlast a planned stop of the leader. Patroni, a standby leader and releases
 * before 0.5.0 do not record their shutdown in /status. */
bool failsafe_delays_handover(const struct step *s);
bool failsafe_forbids_promotion(struct step *s);
bool failsafe_round_accepted(struct step *s);
bool failsafe_repeat_round(struct step *s);
void failsafe_map_step(struct step *s);
bool failsafe_round(struct step *s);
/* Stops relying on the last failsafe round, and cancels the retry of a failed one. */
void failsafe_deactivate(struct step *s);
void failsafe_wake(struct step *s);

/* Decides which members may lead; see docs/reference/leader-race.md. The state is in memory.poll.
 *
 * The leader race, a switchover and a leader that steps down share three checks:
 *
 * 1. Does anything, such as lag, keep this member from leading? (own_data.c)
 * 2. Is another member a better candidate, and are there enough quorum votes? (peers.c)
 * 3. Could another member take over from this one? (successors.c)
 *
 * For checks 2 and 3 the HA cycle polls the other members over the REST API. The responses are
 * discarded if the synchronous mode, /sync or /failover has changed meanwhile (X52). A member on a
 * diverged timeline never leads, and the other members ignore its higher LSN (S9, X26). */
#pragma once
#include "common/model/may_lead.h"
#include "worker/ha/base/base.h"

/* history_key.c */
void history_step(struct step *s);
void history_of_remote(struct step *s);
void history_data_from_remote(struct step *s);
bool history_predates_data(const struct cluster *c, const struct ha_memory *m);
bool history_applies(const struct step *s);
bool history_comes_first(struct step *s);

/* own_data.c */
uint64_t race_timeline_end(const struct step *s);
bool race_diverged(const struct step *s);
uint64_t race_last_position(const struct step *s);
bool race_lagging(const struct step *s, uint64_t position);
unsigned race_own_obstacles(const struct step *s); /* a set of enum lead_obstacle */
bool race_own_data_allows(struct step *s, bool with_lag);

/* stray_timeline.c. All of these apply only with synchronous replication. */
bool stray_timeline_is_possible(
	const struct step *s); /* no leader has recorded this member's timeline */
bool stray_timeline_is_certain(const struct step *s); /* and this member has seen the promotion */
void stray_timeline_remember(struct step *s);
int64_t timeline_last_recorded(const struct cluster *c);
/* The peer as it was at its promotion by hand, if this member has more WAL. Otherwise unchanged. */
struct ha_peer stray_timeline_undone(const struct step *s, const struct ha_peer *p);

/* lost_wal.c */
/* The LSN that this member has flushed as the last leader, by /status; 0 = none is known. */
uint64_t lost_wal_recorded_lsn(const struct step *s, int64_t timeline);
void lost_wal_recovery_ended(struct step *s);
void lost_wal_forget(struct ha_memory *m);
void lost_wal_remember(struct step *s);
bool lost_wal_bars(const struct step *s);
bool lost_wal_delays_start(struct step *s);    /* after crash recovery */
bool lost_wal_shown_by_peer(struct step *s);   /* after the poll of the leader race */
bool lost_wal_standby_awaited(struct step *s); /* whose LSN could show it */

/* peers.c */
unsigned race_peer_obstacles(const struct step *s, const struct ha_peer *p);
bool race_peer_barred(const struct step *s, const struct ha_peer *p);
const char *race_barred_text(const struct step *s, const struct ha_peer *p);
/* Whether a member with less WAL than this standby would leave the leader key to it. */
bool race_yields_to(const struct step *s, const struct ha_peer *p);
bool race_has_wal_of(const struct step *s, const char *name);
bool race_peers_allow(struct step *s, const char *former);
void race_tell_who_was_first(struct step *s);

/* restored_dcs.c */
void forgotten_remember(struct step *s);
/* A member on a later timeline that the DCS has forgotten, or NULL. */
const struct member *forgotten_timeline_after(const struct cluster *c, int64_t timeline);
bool forgotten_wal_is_needed(const struct step *s, const struct member *m);
bool forgotten_allows(struct step *s);
void lapse_remember(struct step *s);
bool lapse_polls(struct step *s);
const char *lapse_successor(const struct step *s); /* who has led since; NULL = none is known */
bool lapse_waits(struct step *s);

/* successors.c */
void poll_begin(struct step *s, enum poll_use use, struct ha_action **out);
bool poll_outdated(const struct step *s);
bool race_polls_member(
	const struct step *s, const char *name, const char *api_url, bool nofailover);
bool switchover_needs_votes(const struct step *s);
bool switchover_lacks_votes(const struct step *s);
bool may_take_over(const struct step *s, const struct member *p, bool exclude_candidate);
bool successors_poll(struct step *s, enum poll_use use, bool exclude_candidate);
const char *race_unable_text(unsigned obstacles); /* describes a LEAD_UNABLE obstacle */
bool successor_exists(struct step *s, bool exclude_candidate);
void successors_name(struct step *s, struct ha_action *a);

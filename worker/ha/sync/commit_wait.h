/* Whether commits really wait for a standby. State is in memory.sync.wait. Private to this folder.
 */
#pragma once
#include "worker/ha/sync/sync_state.h"

/* Call when synchronous_standby_names is about to become empty. */
void commit_wait_forget(struct step *s);
/* Whether as many standbys are connected as a commit waits for. */
bool commit_wait_can_end(const struct step *s);
/* Orders a test commit if one is due. Call once synchronous_standby_names is in effect. */
void commit_wait_step(struct step *s, const struct sync_state *st);
/* Whether a standby that has caught up may be taken to have every acknowledged commit. */
bool commit_wait_admits_standbys(const struct step *s, bool has_voters);

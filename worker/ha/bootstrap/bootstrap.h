/* How a member gets its first data directory. The state is in ha_memory.bootstrap.
 *
 * A new cluster is created in this order:
 *
 * 1. A member creates an empty /initialize. The DCS lets only one member succeed (K1).
 * 2. It runs initdb or the custom method, takes the leader key, starts PostgreSQL, and runs
 *    post_bootstrap (L3).
 * 3. It writes the system identifier to /initialize, and writes /config. In a standby cluster it
 *    takes the leader key only now (L4).
 *
 * After a failure the member deletes /initialize and renames its data directory (L1). A marker file
 * beside the data directory records the current step, so a new worker can resume or repeat it
 * (X40). Other members clone the leader only after step 3 (S12). They never clone a leader that
 * still awaits its promotion (X53). A data directory is never started if its system identifier
 * differs from /initialize (S11). */
#pragma once
#include "worker/ha/base/base.h"

/* bootstrap.c */
void bootstrap_task_ended(struct step *s, enum ha_task_result result);
void bootstrap_clone_ended(struct step *s, bool succeeded);
bool clone_source(const struct step *s, bool from_leader, char out[static LIMIT_NAME]);
bool bootstrap_empty(struct step *s);
bool stage_init_race(struct step *s);
bool bootstrap_abandoned(struct step *s);
bool stage_boot_published(struct step *s);
bool stage_boot_cancel(struct step *s);
bool rule_bootstrapping(struct step *s);
bool stage_boot_watchdog(struct step *s);
bool stage_boot_leader(struct step *s);

/* interrupted.c */
bool bootstrap_resumable(const struct step *s);
bool bootstrap_open(const struct step *s);
bool bootstrap_lost_its_key(const struct step *s);
bool bootstrap_unfinished(const struct step *s);
bool data_dir_unfinished(const struct step *s);
bool rule_resume(struct step *s);
bool rule_interrupted(struct step *s);
bool bootstrap_unclaimed(struct step *s);
bool bootstrap_awaited(struct step *s);

/* data_directory.c */
bool rule_data_dir(struct step *s);
bool rule_system_id(struct step *s);

/* all_pods.c */
void all_pods_remember(struct step *s);
bool all_pods_awaited(struct step *s);
bool rule_all_pods(struct step *s);

/* adopted.c */
bool rule_adopted(struct step *s);
bool stage_adopted(struct step *s);

/* manual_upgrade.c */
bool rule_manual_upgrade(struct step *s);
bool stage_manual_upgrade(struct step *s);

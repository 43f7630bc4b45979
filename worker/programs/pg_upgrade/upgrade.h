/* pgregent-pgupgrade does one step of a major upgrade, and exits.
 *
 * It works in <data directory>.pg_upgrade. There "new" is the data directory of the new version,
 * until one rename exchanges it with the real one; afterwards it is the old one. */
#pragma once
#include "common/model/pg_upgrade_steps.h"
#include "worker/programs/step/step.h"

/* pg_basebackup and pg_rewind skip names with this prefix. */
#define PACK_FILE "pgsql_tmp_pgregent_upgrade"

/* programs.c */
bool programs_find(const struct job *j, int major, struct path *out);
void programs_need(struct job *j);
void step_locate(struct job *j);
/* The settings of common/model/private_server.h, as the options of pg_ctl or pg_upgrade. */
struct path private_server_options(int major);

/* data_dirs.c */
bool data_wal_dir(const struct job *j, struct path *out); /* for the new version; false = inside */
/* The directories of that version in the tablespaces of dir, as names that count from dir. */
json_t *data_tablespaces(const char *dir, int major);
void data_refuse_mounts(const struct job *j);
void data_complete(const struct job *j); /* gives "new" the user's files, and syncs it */
void data_exchange(const struct job *j);
void step_activate(struct job *j);
void step_undo(struct job *j);
void step_unlink(struct job *j);
void step_discard(struct job *j);
void step_clean(struct job *j);

/* new_cluster.c */
json_t *cluster_describe(const struct job *j); /* what initdb has to know of the old one */
void cluster_add_setting(struct buf *conf, const char *name, const char *value);
void cluster_create(const struct job *j, const json_t *old, const char *dir, const char *wal_dir);
enum verdict { VERDICT_GOOD, VERDICT_BAD, VERDICT_NO_LOGIN };
enum verdict cluster_check(
	const struct job *j, const json_t *old, const char *dir, struct buf *why);
void cluster_stop_servers(const struct job *j); /* those that step_run has running */
void step_prepare(struct job *j);
void step_run(struct job *j);
void step_result(struct job *j);

/* subscriptions.c */
json_t *subscriptions_read(const json_t *words);
struct path subscriptions_obstacle(const json_t *subscriptions); /* "" = they can be upgraded */
void subscriptions_write(const json_t *words, const json_t *subscriptions);

/* pack.c, unpack.c */
struct old_files;
struct old_files *pack_list_old(const struct job *j);
void pack_write(const struct job *j, struct old_files *old); /* frees old */
void step_follow(struct job *j);

/* check.c, afterwards.c */
void step_check(struct job *j);
void step_commit(struct job *j);
void step_analyze(struct job *j);

/* Finds out where a standby that makes no progress can get its next WAL. It tries what PostgreSQL
 * tries: pg_wal, START_REPLICATION on the upstream, and restore_command. Worker process. */
#pragma once
#include "common/core/ipc/files_msgs.h"
#include "common/model/ha_repair.h"
#include "worker/postgres/operations/wal/archive.h"
#include "worker/postgres/operations/identify.h"

struct seq_wal_supply {
	struct co co;
	struct pgctx *p;
	struct pgc *conn;
	struct pg_target upstream;
	struct pg_files files;
	/* Of a server that accepts connections; 0 while it starts. */
	uint64_t replay_lsn, receive_lsn;
	int64_t replay_timeline;
	bool restore_hangs;	  /* it blocks the replay of local WAL too, so the upstream is asked
				     anyway */
	struct repair_facts *out; /* gets supply, needed_lsn, has_archive, detail and obstacle */
	/* The next check of the same postmaster continues this scan; the caller zeroes it for
	 * another one. */
	struct files_wal_scan scan;
	/* private */
	struct co sources;
	struct seq_identify identify;
	struct seq_setting setting;
	unsigned restored;
	char segment[25];
	int exit_code;
};
void seq_wal_supply_step(struct co *co);

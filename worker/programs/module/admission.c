/* Decides whether the server admits applications. README.md has the states, and who may change
 * each. The state is in shared memory, which the postmaster creates again after the crash of a
 * backend. gate.c enforces the decision. */
#include <postgres.h>

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include <access/xlog.h>
#if PG_VERSION_NUM >= 150000
#include <access/xlogrecovery.h>
#endif
#include <catalog/pg_control.h>
#include <common/controldata_utils.h>
#include <miscadmin.h>
#include <port/atomics.h>
#include <postmaster/interrupt.h>
#include <replication/syncrep.h>
#include <replication/walreceiver.h>
#include <replication/walsender_private.h>
#include <storage/fd.h>
#include <storage/ipc.h>
#include <storage/lwlock.h>
#include <storage/shmem.h>
#include <storage/spin.h>
#include <utils/guc.h>

#include "worker/programs/module/module.h"

/* In the data directory. Once a former primary has run as a standby, pg_control no longer shows
 * that it wrote the end of its WAL itself. */
#define UNCONFIRMED_FILE "pgregent_commits.unconfirmed"

enum admission_state { CLOSED, OPEN_AS_STANDBY, OPEN_AS_PRIMARY };

struct admission {
	pg_atomic_uint32 state;
	pg_atomic_uint64 end_lsn; /* of a primary, when it was first asked; 0 = not yet */
	TimeLineID start_timeline;
};

static struct admission *admission;
static bool admits_setting; /* never read: the setting has a show hook */
static shmem_startup_hook_type next_shmem_startup;

static bool was_primary(const ControlFileData *control)
{
	return control->state != DB_IN_ARCHIVE_RECOVERY &&
	       control->state != DB_SHUTDOWNED_IN_RECOVERY;
}

static bool exists(const char *file)
{
	return access(file, F_OK) == 0;
}

/* A base backup or pg_rewind has brought the WAL from another server. Before version 15, a primary
 * also has a backup label during an exclusive backup. */
static bool is_copy(void)
{
	return exists(BACKUP_LABEL_FILE) &&
	       (exists(STANDBY_SIGNAL_FILE) || exists(RECOVERY_SIGNAL_FILE));
}

/* A full disk must not keep the server from starting, and this run does not need the file. */
static void record_unconfirmed(void)
{
	int fd = BasicOpenFile(UNCONFIRMED_FILE, O_WRONLY | O_CREAT);
	if (fd < 0) {
		ereport(WARNING,
			(errcode_for_file_access(),
				errmsg("could not create file \"%s\": %m", UNCONFIRMED_FILE)));
		return;
	}
	close(fd);
	(void)fsync_fname_ext(UNCONFIRMED_FILE, false, false, WARNING);
	(void)fsync_fname_ext(".", true, false, WARNING);
}

static void start_admission(void)
{
	bool found, checksum_ok;
	if (next_shmem_startup != NULL)
		next_shmem_startup();
	admission = ShmemInitStruct("pgregent_commits", sizeof(*admission), &found);
	if (found)
		return;
	ControlFileData *control = get_controlfile(DataDir, &checksum_ok);
	bool copied = is_copy();
	if (copied)
		(void)unlink(UNCONFIRMED_FILE);
	else if (!checksum_ok || was_primary(control))
		record_unconfirmed();
	bool confirmed = copied || (!was_primary(control) && !exists(UNCONFIRMED_FILE));
	pg_atomic_init_u32(&admission->state, confirmed ? OPEN_AS_STANDBY : CLOSED);
	pg_atomic_init_u64(&admission->end_lsn, InvalidXLogRecPtr);
	admission->start_timeline =
		Max(control->checkPointCopy.ThisTimeLineID, control->minRecoveryPointTLI);
	pfree(control);
}

/* The WAL receiver starts only after all local WAL has been replayed. An upstream that has left the
 * timeline reports the switch point as its end. */
static bool upstream_has_wal(void)
{
	TimeLineID timeline;
	SpinLockAcquire(&WalRcv->mutex);
	XLogRecPtr upstream_lsn = WalRcv->latestWalEnd;
	SpinLockRelease(&WalRcv->mutex);
	XLogRecPtr replayed_lsn = GetXLogReplayRecPtr(&timeline);
	return timeline > admission->start_timeline ||
	       (upstream_lsn != InvalidXLogRecPtr && upstream_lsn >= replayed_lsn);
}

static XLogRecPtr end_of_wal(void)
{
	uint64 recorded = InvalidXLogRecPtr;
	/* The flush LSN is valid only once recovery has ended. PostgreSQL 17 reads both without a
	 * lock, so arm64 could read the LSN before the caller's RecoveryInProgress(). */
	pg_read_barrier();
#if PG_VERSION_NUM >= 150000
	XLogRecPtr flushed = GetFlushRecPtr(NULL);
#else
	XLogRecPtr flushed = GetFlushRecPtr();
#endif
	return pg_atomic_compare_exchange_u64(&admission->end_lsn, &recorded, flushed) ? flushed
										       : recorded;
}

/* The agent has the postmaster reload synchronous_standby_names before a promotion, and the
 * postmaster signals all its children before it passes the promotion on. But a backend acts on that
 * signal only between two commands, and blocks it early in a login. A background worker may ignore
 * it, and a parallel worker has the settings of its leader. */
static bool has_current_settings(void)
{
	sigset_t blocked;
	return MyBackendType == B_BACKEND && sigpending(&blocked) == 0 &&
	       !sigismember(&blocked, SIGHUP) && !ConfigReloadPending;
}

/* A commit waits only after the checkpointer has published that there are synchronous standbys,
 * and a slow restartpoint can delay that beyond a promotion. Call this under SyncRepLock. */
static bool commits_wait(void)
{
#ifdef SYNC_STANDBY_DEFINED
	/* In the older minor versions, which can also load this build, that byte is a bool. */
	const char *version = GetConfigOption("server_version_num", false, false);
	bool is_older = strtol(version, NULL, 10) < PG_VERSION_NUM;
	return WalSndCtl->sync_standbys_status & (is_older ? 0xFF : SYNC_STANDBY_DEFINED);
#else
	return WalSndCtl->sync_standbys_defined;
#endif
}

static bool enough_standbys_have_flushed(XLogRecPtr lsn)
{
	SyncRepStandbyData *standbys;
	int confirming = 0, count = SyncRepGetCandidateStandbys(&standbys);
	for (int i = 0; i < count; i++)
		confirming += standbys[i].flush >= lsn;
	pfree(standbys);
	return confirming >= SyncRepConfig->num_sync;
}

/* The WAL senders advance the acknowledged LSN by their own settings, to end the waits of commits.
 * But they do so only at a standby's next message, which can take 10 s on an idle server. The agent
 * removes a standby from /sync before it removes it from synchronous_standby_names. */
static bool standbys_have_wal(void)
{
	XLogRecPtr end_lsn = end_of_wal();
	LWLockAcquire(SyncRepLock, LW_SHARED);
	bool is_synchronous = commits_wait();
	XLogRecPtr acknowledged_lsn = WalSndCtl->lsn[SYNC_REP_WAIT_FLUSH];
	LWLockRelease(SyncRepLock);
	if (is_synchronous && acknowledged_lsn >= end_lsn)
		return true;
	return has_current_settings() &&
	       (SyncRepConfig == NULL || (is_synchronous && enough_standbys_have_flushed(end_lsn)));
}

/* The state only rises, also if a process has decided as a standby just before a promotion. */
static void open_admission(uint32 state)
{
	uint32 before = CLOSED;
	(void)unlink(UNCONFIRMED_FILE);
	if (state == OPEN_AS_PRIMARY)
		pg_atomic_write_u32(&admission->state, state);
	else
		(void)pg_atomic_compare_exchange_u32(&admission->state, &before, state);
}

/* No code of the module runs at a promotion. It closes admission by raising the needed state. */
bool admission_is_open(void)
{
	uint32 needed = RecoveryInProgress() ? OPEN_AS_STANDBY : OPEN_AS_PRIMARY;
	if (pg_atomic_read_u32(&admission->state) >= needed)
		return true;
	if (!(needed == OPEN_AS_STANDBY ? upstream_has_wal() : standbys_have_wal()))
		return false;
	open_admission(needed);
	return true;
}

static const char *show_admits_clients(void)
{
	return admission != NULL && admission_is_open() ? "on" : "off";
}

#if PG_VERSION_NUM >= 150000
static shmem_request_hook_type next_shmem_request;

static void request_memory(void)
{
	if (next_shmem_request != NULL)
		next_shmem_request();
	RequestAddinShmemSpace(sizeof(*admission));
}
#endif

void admission_init(void)
{
	DefineCustomBoolVariable("pgregent_commits.admits_clients",
		"Shows whether applications can connect.", NULL, &admits_setting, false,
		PGC_INTERNAL, GUC_NOT_IN_SAMPLE | GUC_DISALLOW_IN_FILE, NULL, NULL,
		show_admits_clients);
#if PG_VERSION_NUM >= 150000
	next_shmem_request = shmem_request_hook;
	shmem_request_hook = request_memory;
#else
	RequestAddinShmemSpace(sizeof(*admission));
#endif
	next_shmem_startup = shmem_startup_hook;
	shmem_startup_hook = start_admission;
}

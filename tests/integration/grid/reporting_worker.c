/* A background worker for the test of the grid. It stands for any extension that acts outside of
 * its server: it appends a line to a file that the test reads. It starts as early as a worker with
 * access to the data can, so it also runs in a server that only replays WAL. */
#include <postgres.h>

#include <unistd.h>

#include <miscadmin.h>
#include <postmaster/bgworker.h>
#include <storage/latch.h>
#include <utils/guc.h>
#include <utils/wait_event.h>

#define CALLS_FILE "/var/lib/postgresql/calls"
#define EVERY_MS   1000

PG_MODULE_MAGIC;

PGDLLEXPORT void _PG_init(void);
PGDLLEXPORT void reporting_worker_main(Datum unused);

void reporting_worker_main(Datum unused)
{
	char host[64] = "";
	(void)unused;
	(void)gethostname(host, sizeof(host) - 1);
	BackgroundWorkerUnblockSignals();
	for (;;) {
		FILE *calls = fopen(CALLS_FILE, "a");
		if (calls == NULL)
			elog(ERROR, "could not open %s: %m", CALLS_FILE);
		fprintf(calls, "worker|%s|%s|%s\n", host, DataDir,
			GetConfigOption("listen_addresses", false, false));
		fclose(calls);
		(void)WaitLatch(
			MyLatch, WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, EVERY_MS, PG_WAIT_EXTENSION);
		CHECK_FOR_INTERRUPTS();
	}
}

void _PG_init(void)
{
	BackgroundWorker worker = { .bgw_name = "reporting worker",
		.bgw_flags = BGWORKER_SHMEM_ACCESS,
		.bgw_start_time = BgWorkerStart_ConsistentState,
		.bgw_restart_time = 1,
		.bgw_library_name = "reporting_worker",
		.bgw_function_name = "reporting_worker_main" };
	RegisterBackgroundWorker(&worker);
}

/* Keeps applications from the data while admission is closed (admission.c). A login is refused. A
 * statement waits, if its session was opened before a promotion or is a background worker. This
 * file must never stop the agent or a standby, because they end that state. */
#include <postgres.h>

#include <access/parallel.h>
#include <executor/executor.h>
#include <libpq/auth.h>
#include <miscadmin.h>
#include <replication/syncrep.h>
#include <replication/walsender.h>
#include <storage/latch.h>
#include <tcop/utility.h>
#include <utils/wait_event.h>

#include "worker/programs/module/module.h"

#define POLL_MS 10
/* Longer than the agent waits for a standby to reconnect before it goes on alone (X97). */
#define STATEMENT_WAIT_MS 15000
#define CLOSED_DETAIL	  "This server may have commits that its synchronous standbys lack."

static bool is_exempt; /* decided at the login */
static ClientAuthentication_hook_type next_authentication;
static ExecutorStart_hook_type next_executor_start;
static ProcessUtility_hook_type next_utility;

static bool is_synchronous_standby(const char *name)
{
	if (SyncRepConfig == NULL)
		return false;
	const char *member = SyncRepConfig->member_names;
	for (int i = 0; i < SyncRepConfig->nmembers; i++, member += strlen(member) + 1) {
		if (pg_strcasecmp(member, name) == 0 || strcmp(member, "*") == 0)
			return true;
	}
	return false;
}

/* A logical replication client reads tables and commits like any other, but commits may also wait
 * for it. The names are no secret, and need not be: this check protects applications, not data. */
static bool is_application(const Port *port)
{
	const char *name = port->application_name != NULL ? port->application_name : "";
	if (am_walsender && (!am_db_walsender || is_synchronous_standby(name)))
		return false;
	return strncmp(name, "Patroni", 7) != 0 && strncmp(name, "pgregent", 8) != 0 &&
	       strncmp(name, "pgBackRest", 10) != 0;
}

/* This error, before the end of the authentication, makes a client try its next host. */
static void check_login(Port *port, int status)
{
	if (next_authentication != NULL)
		next_authentication(port, status);
	is_exempt = !is_application(port);
	if (status == STATUS_OK && !admission_is_open() && !is_exempt)
		ereport(FATAL,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				errmsg("the database system is not yet accepting connections"),
				errdetail(CLOSED_DETAIL)));
}

/* An error would end a background worker, and some are never started again. So a worker waits until
 * the server stops, which it may not notice by itself in the middle of a statement. */
static void check_wait_limit(int64 waited_ms)
{
	bool is_worker = MyBackendType == B_BG_WORKER;
	if (is_worker && postmaster_is_stopping())
		ereport(FATAL, (errcode(ERRCODE_ADMIN_SHUTDOWN),
				       errmsg("terminating background worker due to a shutdown")));
	if (waited_ms == STATEMENT_WAIT_MS)
		ereport(is_worker ? LOG : ERROR,
			(errcode(ERRCODE_CANNOT_CONNECT_NOW),
				errmsg("the database system is not yet accepting statements"),
				errdetail(CLOSED_DETAIL)));
}

/* The leader of a parallel worker has passed this check. Autovacuum runs the functions of indexes,
 * and shows their results to no client. */
static void await_admission(void)
{
	if (is_exempt || IsParallelWorker() || MyBackendType == B_AUTOVAC_WORKER)
		return;
	for (int64 waited_ms = 0; !admission_is_open(); waited_ms += POLL_MS) {
		check_wait_limit(waited_ms);
		(void)WaitLatch(MyLatch, WL_LATCH_SET | WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, POLL_MS,
			PG_WAIT_EXTENSION);
		ResetLatch(MyLatch);
		CHECK_FOR_INTERRUPTS();
	}
}

static void on_executor_start(QueryDesc *query, int flags)
{
	await_admission();
	(next_executor_start != NULL ? next_executor_start : standard_ExecutorStart)(query, flags);
}

/* A session can always end its transaction, and use its settings. */
static void on_utility(PlannedStmt *statement, const char *text, bool read_only_tree,
	ProcessUtilityContext context, ParamListInfo params, QueryEnvironment *environment,
	DestReceiver *destination, QueryCompletion *completion)
{
	const Node *utility = statement->utilityStmt;
	if (!IsA(utility, TransactionStmt) && !IsA(utility, VariableSetStmt) &&
		!IsA(utility, VariableShowStmt))
		await_admission();
	(next_utility != NULL ? next_utility : standard_ProcessUtility)(statement, text,
		read_only_tree, context, params, environment, destination, completion);
}

void gate_init(void)
{
	next_authentication = ClientAuthentication_hook;
	ClientAuthentication_hook = check_login;
	next_executor_start = ExecutorStart_hook;
	ExecutorStart_hook = on_executor_start;
	next_utility = ProcessUtility_hook;
	ProcessUtility_hook = on_utility;
}

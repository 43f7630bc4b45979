/* A commit is in the WAL before its backend waits for the standbys, and becomes visible when that
 * wait ends. PostgreSQL also ends the wait for a cancel request (SIGINT), for the termination of
 * the session (SIGTERM), and when the postmaster dies. It has no hook there, so this file keeps
 * those three events from the backend until the commit has finished.
 *
 * A fast shutdown is the exception. Its SIGTERM is passed on after SHUTDOWN_GRACE_MS. By then every
 * other session has been terminated too, so none can read the commit. */
#include <postgres.h>

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include <access/xact.h>
#include <miscadmin.h>
#include <postmaster/postmaster.h>
#include <tcop/utility.h>
#include <utils/guc.h>
#include <utils/pidfile.h>

#include "worker/programs/module/module.h"

#define SHUTDOWN_GRACE_MS 500

struct deferred_signal {
	struct sigaction handler; /* PostgreSQL's */
	volatile sig_atomic_t pending;
};

static struct deferred_signal cancel, terminate;
static volatile sig_atomic_t committing;
static bool backend_is_prepared, has_citus;
static int utility_depth; /* above 0 in a procedure, or another statement that commits by itself */
static timer_t shutdown_timer;
static int open_pipe[2]; /* is never written, and each process keeps both ends */
static int postmaster_fd;
static ProcessUtility_hook_type next_utility;

/* The postmaster also signals a background worker that is to stop alone. This runs in a signal
 * handler. */
static bool is_shutdown(const siginfo_t *info)
{
	char text[4096];
	if (info->si_pid != PostmasterPid || MyBackendType != B_BG_WORKER)
		return info->si_pid == PostmasterPid;
	int fd = open("postmaster.pid", O_RDONLY | O_CLOEXEC);
	ssize_t length = fd >= 0 ? read(fd, text, sizeof(text) - 1) : -1;
	if (fd >= 0)
		close(fd);
	text[Max(length, 0)] = '\0';
	return length <= 0 || strstr(text, "\n" PM_STATUS_STOPPING) != NULL;
}

static void on_signal(int number, siginfo_t *info, void *context)
{
	static const struct itimerspec grace = { .it_value.tv_nsec = SHUTDOWN_GRACE_MS * 1000000L };
	struct deferred_signal *deferred = number == SIGINT ? &cancel : &terminate;
	int saved_errno = errno;
	if (committing && info->si_code != SI_TIMER) {
		deferred->pending = true;
		if (number == SIGTERM && is_shutdown(info))
			(void)timer_settime(shutdown_timer, 0, &grace, NULL);
	} else if (deferred->handler.sa_flags & SA_SIGINFO) {
		deferred->handler.sa_sigaction(number, info, context);
	} else {
		deferred->handler.sa_handler(number);
	}
	errno = saved_errno;
}

static void intercept(int number, struct deferred_signal *deferred)
{
	(void)sigaction(number, NULL, &deferred->handler);
	struct sigaction own = deferred->handler;
	if (own.sa_handler == SIG_IGN || own.sa_handler == SIG_DFL)
		return;
	own.sa_sigaction = on_signal;
	own.sa_flags |= SA_SIGINFO;
	(void)sigaction(number, &own, NULL);
}

/* A backend installs its signal handlers long after the module was loaded. */
static void prepare_backend(void)
{
	struct sigevent event = { .sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGTERM };
	if (timer_create(CLOCK_MONOTONIC, &event, &shutdown_timer) != 0)
		ereport(ERROR, (errcode(ERRCODE_INSUFFICIENT_RESOURCES),
				       errmsg("pgregent_commits could not create a timer: %m")));
	/* A backend that is killed leaves its transaction invisible. */
	if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != PostmasterPid)
		_exit(2);
	intercept(SIGINT, &cancel);
	intercept(SIGTERM, &terminate);
	postmaster_fd = postmaster_alive_fds[POSTMASTER_FD_WATCH];
	backend_is_prepared = true;
}

static void begin_commit(void)
{
	if (!backend_is_prepared)
		prepare_backend();
	committing = true;
	/* The kernel closes the postmaster's pipe a moment before it sends SIGKILL. In between the
	 * backend reads this other pipe, and concludes that the postmaster is alive. */
	postmaster_alive_fds[POSTMASTER_FD_WATCH] = open_pipe[0];
	/* A signal that came earlier can still abort the transaction, unless interrupts are held.
	 */
	CHECK_FOR_INTERRUPTS();
	if (QueryCancelPending)
		cancel.pending = true;
	if (ProcDiePending)
		terminate.pending = true;
	QueryCancelPending = ProcDiePending = false;
}

static void deliver(int number, struct deferred_signal *deferred)
{
	if (!deferred->pending)
		return;
	deferred->pending = false;
	(void)raise(number);
}

/* A cancel request that has come too late is dropped, unless the statement goes on. Otherwise the
 * client could get an error for a transaction that has committed. */
static void end_commit(bool committed)
{
	if (!committing)
		return;
	postmaster_alive_fds[POSTMASTER_FD_WATCH] = postmaster_fd;
	committing = false;
	if (committed && utility_depth == 0 && MyBackendType != B_BG_WORKER)
		cancel.pending = false;
	deliver(SIGINT, &cancel);
	deliver(SIGTERM, &terminate);
}

/* Without a transaction ID there is no commit record. But Citus is loaded before this module, so
 * its callback runs later, and writes the record of a distributed transaction. */
static bool may_wait(void)
{
	return TransactionIdIsValid(GetTopTransactionIdIfAny()) ||
	       (has_citus && IsNormalProcessingMode());
}

/* Callbacks run in the reverse order of their registration. So the remote commits of postgres_fdw
 * come before this one, and can still be cancelled. */
static void on_transaction(XactEvent event, void *arg)
{
	(void)arg;
	if (event == XACT_EVENT_PRE_PREPARE || (event == XACT_EVENT_PRE_COMMIT && may_wait()))
		begin_commit();
	else if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_PREPARE)
		end_commit(true);
	else if (event == XACT_EVENT_ABORT)
		end_commit(false);
}

static bool finishes_prepared_transaction(const Node *statement)
{
	if (!IsA(statement, TransactionStmt))
		return false;
	TransactionStmtKind kind = ((const TransactionStmt *)statement)->kind;
	return kind == TRANS_STMT_COMMIT_PREPARED || kind == TRANS_STMT_ROLLBACK_PREPARED;
}

/* These two statements wait without calling a transaction callback first. */
static void on_utility(PlannedStmt *statement, const char *text, bool read_only_tree,
	ProcessUtilityContext context, ParamListInfo params, QueryEnvironment *environment,
	DestReceiver *destination, QueryCompletion *completion)
{
	bool waits = finishes_prepared_transaction(statement->utilityStmt);
	if (waits)
		begin_commit();
	utility_depth++;
	PG_TRY();
	{
		(next_utility != NULL ? next_utility : standard_ProcessUtility)(statement, text,
			read_only_tree, context, params, environment, destination, completion);
	}
	PG_FINALLY();
	{
		utility_depth--;
	}
	PG_END_TRY();
	if (waits)
		end_commit(true);
}

void commit_wait_init(void)
{
	if (pipe2(open_pipe, O_NONBLOCK | O_CLOEXEC) != 0)
		ereport(FATAL, (errcode_for_file_access(),
				       errmsg("pgregent_commits could not create a pipe: %m")));
	has_citus = GetConfigOption("citus.version", true, false) != NULL;
	RegisterXactCallback(on_transaction, NULL);
	next_utility = ProcessUtility_hook;
	ProcessUtility_hook = on_utility;
}

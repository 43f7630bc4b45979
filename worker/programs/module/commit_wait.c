/* A commit is in the WAL before its backend waits for the standbys, and becomes visible when that
 * wait ends. PostgreSQL also ends the wait for a cancel request (SIGINT), for the termination of
 * the session (SIGTERM), and when the postmaster dies. It has no hook there, so this file keeps
 * those three events from the backend until the commit has finished.
 *
 * There are two exceptions. A commit that still waits for a lock has written no commit record, and
 * can be aborted. And the SIGTERM of a fast shutdown is passed on after SHUTDOWN_RETRIES. By then
 * every other session has been terminated too, so none can read the commit. */
#include <postgres.h>

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include <access/xact.h>
#include <miscadmin.h>
#include <postmaster/postmaster.h>
#include <storage/proc.h>
#include <tcop/utility.h>
#include <utils/guc.h>
#include <utils/pidfile.h>
#include <utils/wait_event.h>

#include "worker/programs/module/module.h"

#define RETRY_MS	 100
#define SHUTDOWN_RETRIES 5
#define WAIT_CLASS_MASK	 0xFF000000U

/* Older versions of glibc lack this name. */
#ifndef sigev_notify_thread_id
#define sigev_notify_thread_id _sigev_un._tid
#endif

struct deferred_signal {
	struct sigaction handler; /* PostgreSQL's */
	timer_t retry_timer;	  /* sends the signal again while it is pending */
	volatile sig_atomic_t pending;
	volatile sig_atomic_t retries_left; /* until it is passed on in any case; 0 = no limit */
};

static struct deferred_signal cancel, terminate;
static volatile sig_atomic_t committing;
static bool backend_is_prepared, has_citus;
static int utility_depth; /* above 0 in a procedure, or another statement that commits by itself */
static int open_pipe[2];  /* is never written, and each process keeps both ends */
static int postmaster_fd;
static ProcessUtility_hook_type next_utility;

/* This also runs in a signal handler. */
bool postmaster_is_stopping(void)
{
	char text[4096];
	int fd = open("postmaster.pid", O_RDONLY | O_CLOEXEC);
	ssize_t length = fd >= 0 ? read(fd, text, sizeof(text) - 1) : -1;
	if (fd >= 0)
		close(fd);
	text[Max(length, 0)] = '\0';
	return length <= 0 || strstr(text, "\n" PM_STATUS_STOPPING) != NULL;
}

/* The postmaster also signals a background worker that is to stop alone. */
static bool is_shutdown(int number, const siginfo_t *info)
{
	return number == SIGTERM && info->si_code == SI_USER && info->si_pid == PostmasterPid &&
	       (MyBackendType != B_BG_WORKER || postmaster_is_stopping());
}

/* After the last callback a commit can still wait for a lock, such as that of NOTIFY, which another
 * waiting commit holds. PostgreSQL checks for interrupts whenever that sleep ends, so the signal
 * aborts the transaction and cannot reach the wait for the standbys. */
static bool waits_for_lock(void)
{
	return INTERRUPTS_CAN_BE_PROCESSED() &&
	       (MyProc->wait_event_info & WAIT_CLASS_MASK) == PG_WAIT_LOCK;
}

static void set_pending(struct deferred_signal *deferred, bool pending)
{
	struct timespec interval = { .tv_nsec = pending ? RETRY_MS * 1000000L : 0 };
	struct itimerspec retries = { .it_value = interval, .it_interval = interval };
	if (deferred->pending == pending)
		return;
	deferred->pending = pending;
	deferred->retries_left = 0;
	(void)timer_settime(deferred->retry_timer, 0, &retries, NULL);
}

static bool passes_on(int number, const siginfo_t *info, struct deferred_signal *deferred)
{
	bool is_retry = info->si_code == SI_TIMER;
	if (!committing || (is_retry && !deferred->pending))
		return !is_retry;
	if (waits_for_lock() ||
		(is_retry && deferred->retries_left > 0 && --deferred->retries_left == 0)) {
		set_pending(deferred, false);
		return true;
	}
	set_pending(deferred, true);
	if (deferred->retries_left == 0 && is_shutdown(number, info))
		deferred->retries_left = SHUTDOWN_RETRIES;
	return false;
}

static void on_signal(int number, siginfo_t *info, void *context)
{
	struct deferred_signal *deferred = number == SIGINT ? &cancel : &terminate;
	int saved_errno = errno;
	if (passes_on(number, info, deferred)) {
		if (deferred->handler.sa_flags & SA_SIGINFO)
			deferred->handler.sa_sigaction(number, info, context);
		else
			deferred->handler.sa_handler(number);
	}
	errno = saved_errno;
}

/* Linux drops a signal if the same one is pending, but keeps those for a thread apart from those
 * for its process. So the timer signals the thread, and cannot hide the postmaster's SIGTERM. */
static bool create_timer(int number, struct deferred_signal *deferred)
{
	struct sigevent event = { .sigev_notify = SIGEV_THREAD_ID, .sigev_signo = number };
	event.sigev_notify_thread_id = getpid();
	return timer_create(CLOCK_MONOTONIC, &event, &deferred->retry_timer) == 0;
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
	static bool has_cancel_timer; /* from an attempt that failed at the second timer */
	has_cancel_timer = has_cancel_timer || create_timer(SIGINT, &cancel);
	if (!has_cancel_timer || !create_timer(SIGTERM, &terminate))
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
		set_pending(&cancel, true);
	if (ProcDiePending)
		set_pending(&terminate, true);
	QueryCancelPending = ProcDiePending = false;
}

static void deliver(int number, struct deferred_signal *deferred)
{
	if (!deferred->pending)
		return;
	set_pending(deferred, false);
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
		set_pending(&cancel, false);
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

/* These two statements wait without calling a transaction callback first. If one fails inside a
 * savepoint, no callback follows either, because only the subtransaction is aborted. */
static void on_utility(PlannedStmt *statement, const char *text, bool read_only_tree,
	ProcessUtilityContext context, ParamListInfo params, QueryEnvironment *environment,
	DestReceiver *destination, QueryCompletion *completion)
{
	const bool waits = finishes_prepared_transaction(statement->utilityStmt);
	utility_depth++;
	PG_TRY();
	{
		if (waits)
			begin_commit();
		(next_utility != NULL ? next_utility : standard_ProcessUtility)(statement, text,
			read_only_tree, context, params, environment, destination, completion);
	}
	PG_CATCH();
	{
		utility_depth--;
		if (waits)
			end_commit(false);
		PG_RE_THROW();
	}
	PG_END_TRY();
	utility_depth--;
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

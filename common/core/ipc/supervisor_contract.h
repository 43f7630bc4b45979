/* The values in messages between the supervisor and its helpers (ipc_msgs.h). */
#pragma once

enum exit_class {
	EXIT_CLASS_NONE = 0,
	EXIT_CLASS_CODE = 1,	/* exited with status n */
	EXIT_CLASS_SIGNAL = 2,	/* killed by signal n */
	EXIT_CLASS_UNKNOWN = 3, /* not our child: pg_control alone tells */
	EXIT_CLASS_FENCED = 4,	/* killed by our fence */
};

enum upgrade_end {
	UPGRADE_NONE = 0,
	UPGRADE_DONE,	     /* executed in place by the program before it */
	UPGRADE_ROLLED_BACK, /* the program before it, as the new one did not come up */
};

enum job_flags {
	JOB_LOG_OUTPUT = 1u << 0,   /* lines of its output go to the log as well */
	JOB_STDERR_ONLY = 1u << 1,  /* only stderr is kept */
	JOB_KEEP_STDOUT = 1u << 2,  /* stdout and stderr in rings of their own */
	JOB_DIES_WITH_US = 1u << 3, /* killed when the supervisor ends: the next one begins it anew,
				       and never beside it */
	JOB_DATA_DIR = 1u << 4, /* fills or changes the data directory: nobody else may meanwhile.
				   Dies with us as well */
	JOB_ROUTINE = 1u << 5,	/* it runs all the time, so its start and end are logged at DEBUG */
};

enum order_kind {
	ORDER_RELOAD = 1,   /* SIGHUP */
	ORDER_SHUTDOWN = 2, /* SIGTERM, SIGINT, SIGQUIT: stop PostgreSQL (not in pause), release,
			       MSG_SHUTDOWN_DONE */
};

enum leave_postgres {
	LEAVE_NOT = 0,
	LEAVE_HARMLESS = 1, /* pause, or a standby: PostgreSQL goes on without us */
	LEAVE_AS_FOUND = 2, /* another agent runs it: ours was started by mistake */
};

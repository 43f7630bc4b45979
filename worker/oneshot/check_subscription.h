/* pgregent-worker --check-subscription: what the local catalogs do not say about a subscription.
 * The worker runs it as a job (worker/explain/subscription_check.c), because it reads the server's
 * log, and because the files and hosts of a user's connection string can block.
 *
 * The request is a JSON object in the environment, and the output is another, which never has the
 * password of the connection string. Never change the name of a field, because a running worker may
 * start the program of a newer release. */
#pragma once

#define CHECK_SUBSCRIPTION_OPTION  "--check-subscription"
#define CHECK_SUBSCRIPTION_REQUEST "PGREGENT_CHECK_SUBSCRIPTION"

#define SUBSCRIPTION_REQUEST_CONNINFO "conninfo"
/* With these, the job asks the publisher for the lag. */
#define SUBSCRIPTION_REQUEST_SLOT	    "slot"
#define SUBSCRIPTION_REQUEST_NEEDS_PASSWORD "needs_password"
/* With these, it searches the server's log for the last error. */
#define SUBSCRIPTION_REQUEST_LOG_FILE "log_file"
#define SUBSCRIPTION_REQUEST_NAME     "name"
#define SUBSCRIPTION_REQUEST_COPIES   "copies" /* the error is one of a table's initial copy */

#define SUBSCRIPTION_FIELD_LAG_BYTES "lag_bytes" /* absent = unknown */
#define SUBSCRIPTION_FIELD_ERROR     "error"	 /* of the publisher, or from the log */

int oneshot_check_subscription(void); /* returns the exit status */

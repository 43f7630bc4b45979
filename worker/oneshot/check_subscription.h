/* pgregent-worker --check-subscription: what the local catalogs do not say about a subscription.
 * The worker runs it as a job (worker/explain/subscription_check.c), because it reads the server's
 * log, and because the files and hosts of a user's connection string can block.
 *
 * The request is a JSON object in the environment, with one of two parts:
 *   "conninfo", "slot", "needs_password": asks the publisher for "lag_bytes", or gives an "error";
 *   "name", "copies", "log_file", "conninfo": gives the "error" that the log has.
 * The output never has the password of the connection string. */
#pragma once

#define CHECK_SUBSCRIPTION_OPTION  "--check-subscription"
#define CHECK_SUBSCRIPTION_REQUEST "PGREGENT_CHECK_SUBSCRIPTION"

int oneshot_check_subscription(void); /* returns the exit status */

/* The connection strings, for the commands connect and create-app. Part of pgregentctl. */
#pragma once
#include "ctl/ctl.h"
#include "ctl/terminal/args.h"

/* The object of common/config/connection.h that the members report, as a new reference. Ends the
 * run if there is none. */
json_t *connect_describe(struct ctl *c, const char *scope);
/* The value of --proxy; NULL = none. Ends the run if it is no host. */
const char *connect_proxy_option(const struct args *a);
/* One driver's string for each use, and its note. driver NULL: those of libpq, and the names of
 * the other drivers. */
void connect_print_uses(const json_t *connection, const char *driver, const char *database);
/* How a client gets the CA from the Secret of the Helm chart; nothing without such a Secret. */
void connect_print_ca_command(const json_t *connection);

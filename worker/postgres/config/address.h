/* Where our own server is reached, by us and by others. A change of the addresses that it listens
 * on is for its next start: until then it is reached where it was. Worker process. */
#pragma once
#include "worker/postgres/pgctx.h"

/* What the configuration says; url: for others. In force at once where the server need not be
 * started anew for it. Nothing changes when listen is not understood. */
void address_configure(struct pgctx *p, const char *listen, const char *url);
/* fn is called when another address is in force later on. */
void address_told(struct pgctx *p, void (*fn)(struct pgctx *p, void *arg), void *arg);
/* The server is about to start: all that is configured counts. */
void address_start(struct pgctx *p);
/* The server was started by somebody else; pid_file: what its postmaster.pid says. */
void address_found(struct pgctx *p, const char *pid_file);

/* The part of the configuration that the operations on PostgreSQL read. Worker process. */
#pragma once
#include "worker/config/config.h"

void config_fill_pgctx(struct config *cf);
/* Gives the worker's own sessions the server's present address. */
void config_set_connections(struct server *srv);

/* Tells the HA rules whether the upstream of a stopped standby still runs (X380). */
#pragma once
#include "worker/server/server.h"

void former_upstream_ask(struct server *srv);

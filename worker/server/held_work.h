/* Detaches the subscriptions of a primary whose workers are held, and holds those of the replica
 * that pgregentctl pg-upgrade --back promotes. Worker process. */
#pragma once
#include "worker/server/server.h"

void held_work_follow(struct server *srv); /* before each HA cycle */

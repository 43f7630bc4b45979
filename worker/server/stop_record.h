/* A file in the data directory that names a leader key which its holder could not release at a
 * planned stop, because the DCS had stopped first. The next agent takes that key over at once,
 * instead of waiting for it to expire (X292). Worker process.
 *
 * The file states a fact about the key, not about this disk: no primary runs under that holding
 * any more. So a copy of the file proves as much as the original, and an old file names a key that
 * no longer exists. worker/store/lineage.c compares it with the key. */
#pragma once
#include "worker/server/server.h"

void stop_record_read(struct server *srv);   /* in each HA cycle, before the other files */
void stop_record_follow(struct server *srv); /* in each iteration of the event loop */

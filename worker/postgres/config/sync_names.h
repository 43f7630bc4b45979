/* Writes the value of synchronous_standby_names, and finds it in postgresql.conf. The value is
 * parsed by ssn_parse() in worker/ha/sync/sync_state.h. Pure; run by the worker. */
#pragma once
#include <stdbool.h>
#include <stdint.h>

#include "common/core/buf.h"
#include "common/core/limits.h"

#define SYNC_PLACEHOLDER "__patroni_strict_sync_replica_placeholder__"

/* What to write for a set of names (any order, each at most once). num < 0: as many as names.
 * quorum: the mode of the cluster. server_version as 150020. Appends to out; false: the setting is
 * to be removed. */
MUST_USE bool sync_names_write(const char (*names)[LIMIT_NAME], unsigned count, int num,
	bool quorum, int32_t server_version, struct buf *out);

/* The setting in the text of a postgresql.conf as we, or Patroni, write it: the last uncommented
 * line counts. False: there is none, or it does not fit; *out is "" then. */
MUST_USE bool sync_names_of_conf(const char *text, size_t len, char *out, size_t size);
/* The same for any setting. */
bool setting_of_conf(const char *name, const char *text, size_t len, char *out, size_t size);

/* Versions of etcd with known bugs in what the embedded etcd is used for, from etcd's change logs.
 * pgregent-store process. */
#pragma once
#include <stdbool.h>

/* version: as "3.5.4". A member that is killed may come back with other data than the rest. */
bool etcd_version_is_unsafe(const char *version);
/* One warning for each known bug. recovers: it is started with --force-new-cluster. */
void etcd_warn_of_bugs(const char *version, bool recovers);

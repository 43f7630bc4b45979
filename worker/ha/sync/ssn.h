/* The parser of synchronous_standby_names ("ssn"). It does no I/O. */
#pragma once
#include <stdbool.h>

#include "common/core/limits.h"

#define SSN_PLACEHOLDER "__patroni_strict_sync_replica_placeholder__"
#define SSN_COUNT_MAX	1000000 /* a larger n in "ANY n" or "FIRST n" is reduced to this value */

struct ssn {
	bool quorum; /* ANY, as opposed to FIRST */
	int n;	     /* how many standbys a commit waits for; 0 = off */
	char names[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned count;
};
/* Parses a value of synchronous_standby_names. If it is invalid, zeroes *out and returns false.
 * SSN_PLACEHOLDER is a standby name that never connects. A list of only that name yields no names.
 * A list that contains "*" yields SSN_PLACEHOLDER as its only name. So does a list with too
 * many names or too long a name, because standbys that are not known may acknowledge commits. */
bool ssn_parse(const char *text, struct ssn *out);
void ssn_to_wildcard(struct ssn *ssn); /* as if the list contained "*" */

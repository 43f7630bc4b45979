/* The value of synchronous_standby_names. Pure. */
#pragma once
#include <stdbool.h>

#include "common/core/limits.h"

#define SSN_PLACEHOLDER "__patroni_strict_sync_replica_placeholder__"
#define SSN_COUNT_MAX	1000000 /* a larger count of standbys is read as this one */

/* Parsed synchronous_standby_names. */
struct ssn {
	bool quorum; /* ANY */
	int n;	     /* 0 = off */
	char names[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned count;
};
/* False: not parsable, *out is "off". The placeholder alone reads as no names; "*" reads as the
 * placeholder. */
bool ssn_parse(const char *text, struct ssn *out);

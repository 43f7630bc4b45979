/* The parser of synchronous_standby_names. Pure. */
#pragma once
#include <stdbool.h>

#include "common/core/limits.h"

#define SSN_PLACEHOLDER "__patroni_strict_sync_replica_placeholder__"
#define SSN_COUNT_MAX	1000000 /* a larger count of standbys is read as this one */

struct ssn {
	bool quorum; /* ANY, as opposed to FIRST */
	int n;	     /* how many standbys a commit waits for; 0 = off */
	char names[LIMIT_SYNC_NAMES][LIMIT_NAME];
	unsigned count;
};
/* Returns false, with *out set to "off", if the text is invalid. SSN_PLACEHOLDER alone yields no
 * names. A list that contains "*" yields SSN_PLACEHOLDER as its only name. */
bool ssn_parse(const char *text, struct ssn *out);

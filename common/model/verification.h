/* How a verification of a backup has ended: the field "verdict" in the response of pgregent-backup.
 */
#pragma once

#define VERIFY_GOOD	  "good"
#define VERIFY_FAILED	  "failed"     /* the backup could not be restored */
#define VERIFY_IMPOSSIBLE "impossible" /* this member has no room or place for the copy */
#define VERIFY_POSTPONED  "postponed"  /* nothing is known about the backup */

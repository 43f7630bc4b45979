/* The JSON that the worker and pgregent-store exchange about two linked sites, in the two files of
 * site.h. Times that end in _MS are of the boot clock.
 *
 * Never change one of these strings. They are stored, or passed between programs of two releases.
 */
#pragma once

/* ---- a node's report, which also goes to the other site ---- */

/* From the worker. struct other_site of site.h explains most of them. */
#define REPORT_FIELD_ORDER     "order"	 /* of the sender's site */
#define REPORT_FIELD_CURRENT   "current" /* the DCS is reachable, so that order is up to date */
#define REPORT_FIELD_ROLE      "role"
#define REPORT_FIELD_STREAMING "streaming"
#define REPORT_FIELD_STOPPED   "stopped"
#define REPORT_FIELD_PAUSED    "paused"
#define REPORT_FIELD_SYSTEM_ID "system_id"
#define REPORT_FIELD_MAJOR     "major"
#define REPORT_FIELD_TIMELINE  "timeline"
#define REPORT_FIELD_LSN       "lsn"
/* From the sender's pgregent-store. */
#define REPORT_FIELD_YOURS "yours" /* the highest known order of the receiver's site */
/* From the receiver. */
#define REPORT_FIELD_VOUCHER  "voucher" /* the authority of a key that the registry lacks */
#define REPORT_FIELD_CONTACT  "contact" /* when it arrived, by the wall clock */
#define REPORT_FIELD_HEARD_MS "heard_ms"

/* ---- OWN_SITE_FILE ---- */

#define OWN_SITE_FIELD_REPORT	  "report"
#define OWN_SITE_FIELD_WRITTEN_MS "written_ms"
#define OWN_SITE_FIELD_ASKED_MS	  "asked_ms" /* a new value asks for a round of reports */

/* ---- OTHER_SITE_FILE ---- */

#define HEARD_FIELD_NODES      "nodes"	    /* the last report of each node, by its key */
#define HEARD_FIELD_ALL_REPORT "all_report" /* each node with PostgreSQL is among them */
#define HEARD_FIELD_BEST       "best"	    /* the one of them that describes the site */
/* The highest order of each site. site_order in the registry has the same two fields. */
#define HEARD_FIELD_OWN		"own"
#define HEARD_FIELD_OTHER	"other"
#define HEARD_FIELD_CONTACT	"contact" /* when the last report arrived, by the wall clock */
#define HEARD_FIELD_HEARD_MS	"heard_ms"
#define HEARD_FIELD_ANSWERED_MS "answered_ms" /* the last asked_ms whose round has ended */
/* When a node last responded whose release cannot report. */
#define HEARD_FIELD_OLD_RELEASE_MS "old_release_ms"
/* When that site last refused this node; 0 once it accepts it. */
#define HEARD_FIELD_REFUSED_MS "refused_ms"
/* When this node last refused a client that claimed to be of that site. */
#define HEARD_FIELD_STRANGER_MS "stranger_ms"

/* What a cluster knows of its second site, and which of the two was promoted later.
 *
 * Each site has a number in its dynamic configuration, site_promotion. A standby site keeps it
 * above that of every promotion that it knows of, so any removal of standby_cluster is a later
 * promotion, in one write. The number and the role make the site's rank, which only grows: of two
 * reports about one site the higher rank is the newer, whatever the clocks say. Pure. */
#pragma once
#include "common/model/settings.h"

/* In the runtime directory. The worker writes the first for the other site, and pgregent-store the
 * second from that site's reports (worker/programs/etcd/managed/site_reports.h). */
#define OWN_SITE_FILE	   "own-site.json"
#define OTHER_SITE_FILE	   "other-site.json"
#define SITE_FILE_BYTES	   65536
#define SITE_PROMOTION_KEY "site_promotion"
#define SITE_PROMOTION_MAX 1000000000
#define SITE_SILENT_MS	   20000 /* a report of this age no longer describes the present */

struct site_order {
	bool known;
	bool primary; /* it is not a standby cluster */
	int64_t promotion;
	int64_t minimum_timeline; /* orders the promotions of 0.3.0, which counted none */
};

enum site_role {
	SITE_ROLE_UNKNOWN = 0,
	SITE_ROLE_NO_LEADER,
	SITE_ROLE_PRIMARY, /* a primary runs */
	SITE_ROLE_STANDBY_LEADER,
};

struct other_site {
	bool linked; /* false: there is no second site, and all else is zero */
	char name[LIMIT_NAME];
	bool responds;	   /* one of its nodes has reported within SITE_SILENT_MS */
	bool old_release;  /* its nodes respond, but their release does not report */
	bool all_report;   /* each of its members has reported at some time, so none runs 0.3.0 */
	bool refuses;	   /* it does not take this node for one of its linked site */
	bool is_refused;   /* it is silent, and an unknown client claims to be one of its nodes */
	int64_t contact_s; /* this machine's wall clock at the last report; 0 = there was none */
	struct site_order order;
	/* The highest rank that this site is known to have had. It is above the present one if the
	 * DCS has been recovered with an old configuration. */
	struct site_order own_highest;
	int64_t answered_ms; /* the last ha_site_memory.asked_ms whose round has ended */

	/* As of the last report, from its leader, or else from its member with the most WAL. */
	enum site_role role;
	bool streaming, stopped, paused;
	char system_id[32]; /* "" = not known */
	int32_t major;	    /* 0 = not known, as with the next two */
	int64_t timeline;
	uint64_t lsn;
};

/* How this site's promotion compares with the other's. */
enum site_standing {
	SITE_ALONE = 0, /* at most one of them is known to be a primary cluster */
	SITE_LATER,
	SITE_EARLIER,
	SITE_TIED, /* each was promoted without knowing of the other's promotion */
};

int64_t site_rank(struct site_order order); /* -1 = not known */
struct site_order site_order_of(const struct settings *set);
struct site_order site_order_higher(struct site_order a, struct site_order b);
/* The lowest number that is above the promotions of both. */
int64_t site_next_promotion(struct site_order a, struct site_order b);
/* The site_promotion that a site should have, whose configuration says `own`. */
int64_t site_promotion_due(
	struct site_order own, struct site_order own_highest, struct site_order other);
enum site_standing site_standing(const struct settings *set, const struct other_site *other);
/* Whether this site must have no primary. */
bool site_is_superseded(const struct settings *set, const struct other_site *other);

/* Whether a member could be promoted in an automatic failover, as a condition for status and why.
 * The member's own forecast decides. Only for a member that publishes none, such as Patroni, it is
 * estimated from the member key. No I/O. */
#pragma once
#include "common/model/cluster.h"
#include "common/model/pgstate.h"
#include "common/model/settings.h"
#include "common/status/catalogue.h"

struct obstacle {
	enum entry_id id; /* ENTRY_NONE = the member is eligible */
	struct fields fields;
	char text[FIELD_TEXT_BYTES]; /* fields may point here */
};

/* What the texts of the obstacles need to know of a member. */
struct standby {
	const char *name, *state;
	uint64_t lsn;
	int64_t timeline;
	const struct forecast *forecast;
};

/* The fields of the condition ineligible for a forecast that is stale. */
extern const struct fields eligibility_unchecked;

/* The field "forecast" of a member in the status document, or JSON's null if it publishes none. */
json_t *eligibility_report(const struct cluster *c, const struct settings *set, const char *scope,
	const struct standby *m);
/* The obstacle as a condition with its texts, or JSON's null. */
json_t *obstacle_describe(const struct obstacle *obstacle, const char *member, const char *scope);
/* For a member as its key describes it. */
void eligibility_of_member(const struct cluster *c, const struct settings *set,
	const struct member *m, struct obstacle *out);
/* For this member as a running standby, whose LSN and timeline are known exactly. */
void eligibility_of_standby(const struct cluster *c, const struct settings *set, const char *name,
	const struct pg_sql *own, int64_t timeline, struct obstacle *out);
/* How far an LSN is behind the one that the leader last wrote to the DCS. */
int64_t eligibility_lag_bytes(const struct cluster *c, uint64_t lsn);
/* The synchronous standbys of /sync, separated by commas. */
void sync_standbys_text(const struct cluster *c, struct buf *out);
/* The array "conditions" of a member key as a new reference, or NULL. */
json_t *member_key_conditions(const struct member *m);

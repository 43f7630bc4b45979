/* The leader of the Citus coordinator: which statement comes next on its one connection, when a
 * transaction stays open to hold queries, and when it ends. Pure. The caller runs one step at a
 * time, and reports its outcome before it asks for the next.
 *
 * Only one transaction can be open, because every update of a node also changes the rows of all
 * other primaries. */
#pragma once
#include "worker/ha/citus/citus_nodes.h"
#include "worker/ha/citus/citus_notice.h"

#define CITUS_REASON_BYTES 400

/* A POST /citus of a group's leader. */
struct citus_notice {
	enum citus_event event;
	char leader[LIMIT_NAME];
	struct citus_address address;
	int64_t timeout_ms, cooldown_ms;
	int64_t until_ms;
};

struct citus_group_state {
	int id;
	struct citus_notice notice;
	bool unregistered; /* before_demote has found no row to lock; none is added meanwhile */
	bool expired;	   /* the last notice has ended without its effect */
	char failure[CITUS_REASON_BYTES];
	int64_t retry_at_ms;
};

struct citus_transaction {
	bool open;
	int group;
	bool holds;		      /* it waits for a primary; otherwise: */
	struct citus_address address; /* of the primary that it commits */
	int64_t cooldown_ms;
	int64_t held_ms;  /* since when the queries wait; 0 = they never did */
	int64_t limit_ms; /* no notice extends that beyond this time */
};

struct citus_step {
	enum {
		CITUS_WAIT = 0,
		CITUS_LOAD, /* read pg_dist_node into `table` */
		CITUS_BEGIN,
		CITUS_CHANGE,
		CITUS_COMMIT,
		CITUS_ROLLBACK,
	} kind;
	int group;
	struct citus_change change;
	int64_t cooldown_ms; /* of an update: then Citus ends the sessions that block it */
	int64_t idle_ms;     /* BEGIN: the transaction is never idle for longer */
	int64_t at_ms;	     /* WAIT: ask again by then; 0 = only after news. Else: when it began */
};

/* All zero at first, and again when this member stops being the primary. */
struct citus_coordinator {
	struct citus_table table;
	bool table_known;
	int64_t load_at_ms; /* when the table is read again; 0 = after citus_refresh */
	char load_failure[CITUS_REASON_BYTES];
	struct citus_transaction tx;
	struct citus_group_state states[CITUS_GROUPS_MAX + 1]; /* and one of a group that is gone */
	unsigned state_count;
};

/* The groups were read again, so the table is read again too. */
void citus_refresh(struct citus_coordinator *c);
/* False: the sender is not the leader of that worker group. Fills address and until_ms. */
bool citus_take_notice(struct citus_coordinator *c, const struct citus_groups *all, int group,
	const struct citus_notice *notice, int64_t now_ms);

struct citus_step citus_next(struct citus_coordinator *c, const struct citus_groups *all,
	const struct settings *set, int64_t now_ms);
/* failure NULL: it has succeeded. After a failure the caller closes the connection. "" is that of a
 * step that was interrupted. */
void citus_done(struct citus_coordinator *c, const struct citus_step *step, const char *failure,
	const struct settings *set, int64_t now_ms);
/* From when on the running step is to be interrupted; 0 = it is not in the way (X183). */
int64_t citus_interrupt_at_ms(struct citus_coordinator *c, const struct citus_groups *all,
	const struct citus_step *running);

/* For the sender of before_demote. */
enum citus_hold { CITUS_HOLD_PENDING, CITUS_HOLD_OK, CITUS_HOLD_FAILED };
enum citus_hold citus_hold_of(
	const struct citus_coordinator *c, int group, const char **out_reason);
const struct citus_group_state *citus_state_peek(const struct citus_coordinator *c, int group);

/* Decides which statement the Citus coordinator's leader runs next to maintain pg_dist_node. Pure.
 * The caller reports each step's outcome before it asks for the next step.
 *
 * To "hold" a group's queries, the coordinator updates the group's row and does not commit, so the
 * queries wait for its locks. Only one transaction can be open at a time, because Citus also
 * changes the rows of all other primaries when it updates a node.
 *
 * A worker group's switchover passes through these states:
 *
 * 1. Its leader announces the stop (citus_notice.h), and the coordinator holds the queries.
 * 2. The new primary announces its promotion. The coordinator writes its address and commits.
 * 3. If neither POST /citus nor the DCS shows a new primary in time, the coordinator rolls back.
 *
 * Between such transactions the coordinator makes pg_dist_node match the DCS (citus_nodes.h). */
#pragma once
#include "worker/ha/citus/citus_nodes.h"
#include "worker/ha/citus/citus_notice.h"

#define CITUS_REASON_BYTES 400

/* A notice: a POST /citus request from the leader of a worker group. */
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
	/* The group sent before_demote, but its primary is not in pg_dist_node. There are no
	 * queries to block, so the primary may stop at once. The primary is not added to
	 * pg_dist_node while that request is in effect. */
	bool unregistered;
	bool expired; /* the group's last POST /citus request timed out or failed */
	char failure[CITUS_REASON_BYTES];
	int64_t retry_at_ms;
};

struct citus_transaction {
	bool open;
	int group;
	/* The transaction stays open, and so blocks queries, until the group has a new primary. */
	bool holds;
	struct citus_address address; /* the new primary's address; set once `holds` is false */
	int64_t cooldown_ms;
	int64_t held_ms;  /* when the transaction began to block queries; 0 = not yet */
	int64_t limit_ms; /* the latest time to which a POST /citus can extend the blocking */
};

struct citus_step {
	enum {
		CITUS_WAIT = 0,
		CITUS_LOAD, /* read pg_dist_node into citus_coordinator.table */
		CITUS_BEGIN,
		CITUS_CHANGE,
		CITUS_COMMIT,
		CITUS_ROLLBACK,
	} kind;
	int group;
	struct citus_change change;
	int64_t cooldown_ms; /* how long an update waits before Citus kills blocking sessions */
	int64_t idle_ms;     /* for BEGIN: idle_in_transaction_session_timeout */
	/* When the step starts. For CITUS_WAIT it is when to call citus_next() again; 0 = no timer
	 * is needed. */
	int64_t at_ms;
};

/* The coordinator's state. It is zeroed at the start, and when this member stops being primary. */
struct citus_coordinator {
	struct citus_table table;
	bool table_known;
	int64_t load_at_ms; /* when to reread pg_dist_node; 0 = only if !table_known */
	char load_failure[CITUS_REASON_BYTES];
	struct citus_transaction tx;
	/* One extra entry, for a group that left the DCS while its transaction is open. */
	struct citus_group_state states[CITUS_GROUPS_MAX + 1];
	unsigned state_count;
};

/* Schedules a reread of pg_dist_node. Call it after the groups were reread from the DCS. */
void citus_refresh(struct citus_coordinator *c);
/* Records a POST /citus request, in which a worker group announces a stop or promotion. Returns
 * false if the DCS does not show the sender as that group's leader. */
bool citus_take_notice(struct citus_coordinator *c, const struct citus_groups *all, int group,
	const struct citus_notice *notice, int64_t now_ms);

struct citus_step citus_next(struct citus_coordinator *c, const struct citus_groups *all,
	const struct settings *set, int64_t now_ms);
/* Reports a step's outcome. failure is NULL on success, "" if the step was interrupted, or else the
 * error. After a failure the caller closes the connection. */
void citus_done(struct citus_coordinator *c, const struct citus_step *step, const char *failure,
	const struct settings *set, int64_t now_ms);
/* Returns when to interrupt a running statement that adds or removes a node, so that a primary's
 * row can be updated. Returns 0 if no interruption is needed (X183). */
int64_t citus_interrupt_at_ms(struct citus_coordinator *c, const struct citus_groups *all,
	const struct citus_step *running);

/* The response to before_demote: whether the group's primary may stop now. */
enum citus_hold { CITUS_HOLD_PENDING, CITUS_HOLD_OK, CITUS_HOLD_FAILED };
enum citus_hold citus_hold_of(
	const struct citus_coordinator *c, int group, const char **out_reason);
const struct citus_group_state *citus_state_peek(const struct citus_coordinator *c, int group);

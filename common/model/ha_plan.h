/* What one decision says: a bounded list of ordered actions, the reason with its rule, the memory
 * for the next call. ha_step(view, memory, result) -> plan is pure: no I/O, clock, log, allocation
 * or static state, so that the simulator runs the same code as a member.
 *
 * A cycle may need answers in between (acquire the key, poll peers, write
 * /sync). Then the plan ends with exactly one awaited operation, plan.await names it, memory holds
 * the stage, and ha_step is called again when the answer (or its deadline) is there, with
 * result.present = true. Plans without await end the cycle. An urgent event (postmaster exit, lock
 * lost, task ended, request, snapshot without leader) during an awaited operation does not cut it
 * short: the call that brings the result sees the new facts. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "common/core/err.h"
#include "common/model/ha_action.h"
#include "common/model/ha_memory.h"
#include "common/model/ha_view.h"

/* Levels of log lines: the numbers of enum log_level, which pure code may not include. */
#define HA_LOG_DEBUG	10
#define HA_LOG_INFO	20
#define HA_LOG_WARNING	30
#define HA_LOG_ERROR	40
#define HA_LOG_CRITICAL 50

/* May the keeper go on renewing? Fresh for 2 * loop_wait + retry_timeout at most: a worker that no
 * longer decides does not keep the key. */
enum ha_verdict {
	VERDICT_NONE = 0, /* nothing to hold */
	VERDICT_HOLD,	  /* keep the leader key */
	VERDICT_DROP,	  /* stop renewing */
};

struct ha_plan {
	unsigned count, name_count, note_count;
	enum ha_await await;
	int64_t await_deadline_ms;
	enum ha_verdict verdict;
	char rule[16];	  /* "E4", "D-M", "X1" */
	char reason[480]; /* the line of this cycle, in Patroni's words where it has them; "" while
			     it waits */
	int log_level;	  /* enum log_level of the reason */
	bool waits;	  /* until somebody does something: the member list shows the reason */
	int64_t next_run_ms; /* call again at the latest; 0 = loop_wait as usual */
	/* The leader race has counted quorum votes, and got so many more than it needs (X301). */
	bool votes_counted;
	int spare_votes;
	/* Lists: what stands behind their counts is of earlier decisions. */
	struct ha_action actions[LIMIT_PLAN_ACTIONS];
	char names[LIMIT_MEMBERS * 3][LIMIT_NAME]; /* shared pool for action name lists */
	char notes[8][400]; /* further lines (lag of a refused peer, ...) with their own level */
	int note_level[8];
};

/* X74: what the next worker needs to stand in failsafe mode, should the store be away when it
 * begins. True: there is something to leave, /failsafe as in the view, emptied_version, and
 * sent. To be written down before the plan is carried out, and taken over before the first
 * step. */
bool failsafe_bequeathed(const struct ha_view *view, const struct ha_failsafe_memory *memory);
void failsafe_inherit(struct ha_failsafe_memory *memory, int64_t emptied_version);
/* False: it does not fit; nothing may be inherited then. */
MUST_USE bool failsafe_inherit_sent(
	struct ha_failsafe_memory *memory, const char *name, const char *api_url, int64_t now_ms);

/* Self-disqualified from elections for a reason that peers cannot see, or tagged so:
 * what the member key and /patroni show as nofailover. The same for nosync, while
 * a restart waits for its release from the synchronous standbys. */
bool ha_effective_nofailover(const struct ha_view *view, const struct ha_memory *memory);
/* In words for the log; NULL = it may be elected. */
const char *ha_nofailover_reason(const struct ha_view *view, const struct ha_memory *memory);
bool ha_effective_nosync(const struct ha_view *view, const struct ha_memory *memory);
bool ha_awaits_leader_key(const struct ha_memory *memory);

#define HA_NOTE_LEN 160
/* What stands where others show "streaming": whom it waits for before it leads (X81), or that it
 * has diverged for good (X82); "" = neither. */
void ha_replication_note(const struct ha_memory *memory, char out[static HA_NOTE_LEN]);

/* For the member key: /failover asks for a switchover in which this member may take over (X50). */
bool ha_switchover_seen(const struct cluster *c, const char *name);

#define HA_SPACE_TEXT_LEN 240
/* That the WAL volume is nearly full, for the member list (X110); "" = it is not. */
void ha_space_warning(const struct ha_view *view, const struct ha_memory *memory,
	char out[static HA_SPACE_TEXT_LEN]);
/* Only a new base backup helps this replica, so its health checks fail (X105, X106). */
bool ha_repair_needed(const struct ha_memory *memory);
/* X43 can leave a standby cluster without a leader. A reinit then copies the remote primary. */
/* Whether this member has the data that pgregentctl reinit --from-remote has ordered. */
bool ha_rebuild_is_done(const struct ha_view *view, const struct ha_memory *memory);
bool ha_reinit_needs_no_leader(const struct settings *set, const struct ha_memory *memory);
/* What is wrong with this replica and what happens next, for the member list. False: nothing. */
bool ha_repair_problem(
	const struct settings *set, const struct ha_memory *memory, char *out, size_t size);

/* Before the first decision of a worker, on memory that is all zero. */
void ha_memory_begin(struct ha_memory *memory);

/* worker/ha/decide.c. memory is updated in place; plan is written anew. */
void ha_step(const struct ha_view *view, struct ha_memory *memory, const struct ha_result *result,
	struct ha_plan *plan);

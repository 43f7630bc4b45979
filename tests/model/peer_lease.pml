/* The short lease that a leader holds from other members, so that they can replace it before its
 * DCS lease ends. README.md explains the protocol. Each step that safety depends on is written as
 * KEEP(NAME, correct, wrong), and check.sh removes one at a time with -DWITHOUT=NAME. */

#define FENCE_BEFORE_RECORD     1
#define COUNT_FROM_SENDING      2
#define MARGIN_FOR_THE_KILL     3
#define GRANT_NAMES_EPOCH       4
#define GRANT_NAMES_INCARNATION 5
#define GRANT_FROM_A_VOTER      6
#define VOTE_AFTER_PROMISE      7
#define NO_GRANT_AFTER_VOTE     8
#define ALL_VOTERS_VOTE         9
#define VOTE_NAMES_EPOCH        10
#define VOTE_NAMES_INCARNATION  11
#define EPOCH_IS_NEW            12
#define RECORD_NAMES_HOLDER     13
#define TAKEOVER_COMPARES_KEY   14
#define TAKEOVER_COMPARES_SYNC  15
#define ARMING_COMPARES_SYNC    16
#define DISARMING_COMPARES_KEY  17
#define UNKNOWN_STAYS_ARMED     18
#define READ_DOES_NOT_DISARM    19
#define FENCE_OUTLIVES_WORKER   20
#define DISARM_AFTER_BOOT       21
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define KEEP(step, correct, wrong) (WITHOUT == step -> (wrong) : (correct))

#define L      3 /* ticks */
#define KILL   1 /* from the fence's deadline until PostgreSQL is dead, at most */
#define MARGIN KEEP(MARGIN_FOR_THE_KILL, KILL, 0)
#define EPOCHS 2

/* The standbys are 0 and 1. */
#define LEADER 2
#define NOBODY 3

#define has(set, i)  (((set) >> (i)) & 1)
#define count_down(t) t = (t > 0 -> t - 1 : 0)

/* Epoch 0 means "not armed". Voters and incarnations have one bit for each standby. */
typedef Record { unsigned epoch : 2; unsigned voters : 2; unsigned incarnations : 2 };

/* "left" is what remains of the lease at the leader, counted from the sending of the request. */
typedef Message { unsigned epoch : 2; unsigned left : 2; bit incarnation };

/* ---- the DCS ---- */
byte holder = LEADER;
Record sync;
/* Writes on their way. The DCS may apply each at any later time, or never. A write can only fail
 * once a key that it compares has changed, so it is then removed. */
bool arming, disarming, takeover[2];
Record arming_record;

/* ---- the leader's machine ---- */
bool primary_runs = true;
bool has_dcs_lease = true; /* as far as the leader knows */
bool may_start = true;
Record fence;
byte fence_left, dying_left;
byte last_epoch;
bool sync_is_known = true; /* the last write has disarmed /sync, and was confirmed */
bool must_write_record, awaits_response, response_sent;

/* ---- the standbys ---- */
byte incarnations;
byte promise_left[2], voted_epoch[2];
Message request[2], grant[2], vote[2];
bool promoted[2];

#define fence_allows (fence.epoch == 0 || fence_left > 0)

inline copy(to, from) { to.epoch = from.epoch; to.voters = from.voters; to.incarnations = from.incarnations }
inline clear(r) { r.epoch = 0; r.voters = 0; r.incarnations = 0 }
inline end_arming() { arming = false; clear(arming_record) }

inline set_holder(member)
{
	holder = member;
	end_arming();
	disarming = KEEP(DISARMING_COMPARES_KEY, false, disarming);
	takeover[0] = KEEP(TAKEOVER_COMPARES_KEY, false, takeover[0]);
	takeover[1] = KEEP(TAKEOVER_COMPARES_KEY, false, takeover[1])
}

inline sync_written()
{
	if
	:: KEEP(ARMING_COMPARES_SYNC, true, false) -> end_arming()
	:: else
	fi;
	disarming = false;
	takeover[0] = KEEP(TAKEOVER_COMPARES_SYNC, false, takeover[0]);
	takeover[1] = KEEP(TAKEOVER_COMPARES_SYNC, false, takeover[1])
}

/* An expired message can no longer extend the lease. A late request can still extend a promise,
 * which only delays a vote. */
inline age(m)
{
	count_down(m.left);
	if
	:: m.left == 0 && KEEP(COUNT_FROM_SENDING, true, false) -> m.epoch = 0; m.incarnation = 0
	:: else
	fi
}

inline disarm_fence() { clear(fence); fence_left = 0; dying_left = 0 }

inline one_primary() { assert(primary_runs + promoted[0] + promoted[1] <= 1) }

active proctype clock()
{
	do
	:: d_step {
		if
		:: fence_left > 0 -> fence_left--; dying_left = (fence_left == 0 && primary_runs -> KILL : 0)
		:: else -> count_down(dying_left)
		fi;
		primary_runs = primary_runs && (fence_allows || dying_left > 0);
		count_down(promise_left[0]); count_down(promise_left[1]);
		age(request[0]); age(request[1]); age(grant[0]); age(grant[1])
	}
	od
}

active proctype dcs()
{
	do
	:: d_step { arming -> copy(sync, arming_record); end_arming(); sync_written() }
	:: d_step { disarming -> clear(sync); sync_written(); response_sent = awaits_response }
	/* The DCS lease is taken as correct: it ends only after the fence has enforced it. */
	:: d_step { holder == LEADER && !primary_runs -> set_holder(NOBODY); has_dcs_lease = false }
	od
}

/* The supervisor has the short deadline before the worker may write the record. Until the first
 * grant the deadline is over, which is the worst case. */
inline arm(set)
{
	last_epoch = KEEP(EPOCH_IS_NEW, last_epoch + 1, 1);
	fence.epoch = last_epoch; fence.voters = set; fence.incarnations = incarnations & set;
	primary_runs = false; sync_is_known = false; must_write_record = true
}

#define may_arm (sync_is_known && last_epoch < EPOCHS)

active proctype leader_worker()
{
	do
	:: d_step { may_arm -> arm(1) }
	:: d_step { may_arm -> arm(3) }
	:: d_step { must_write_record && holder == LEADER ->
		must_write_record = false; arming = true; copy(arming_record, fence)
	}
	:: d_step { KEEP(FENCE_BEFORE_RECORD, false, may_arm && has_dcs_lease && holder == LEADER) ->
		last_epoch++; sync_is_known = false; arming = true;
		arming_record.epoch = last_epoch; arming_record.voters = 1; arming_record.incarnations = incarnations & 1
	}
	/* Any write of /sync without a record disarms, also one that changes the synchronous standbys. */
	:: d_step { !sync_is_known && has_dcs_lease && !awaits_response ->
		must_write_record = false; awaits_response = true;
		disarming = KEEP(DISARMING_COMPARES_KEY, holder == LEADER, true)
	}
	:: d_step { response_sent ->
		response_sent = false; awaits_response = false;
		sync_is_known = true; may_start = true; disarm_fence()
	}
	/* The write has timed out, or has lost to another write. */
	:: d_step { awaits_response ->
		response_sent = false; awaits_response = false;
		if
		:: KEEP(UNKNOWN_STAYS_ARMED, false, true) -> disarm_fence()
		:: else
		fi
	}
	:: d_step { KEEP(READ_DOES_NOT_DISARM, false, sync.epoch == 0 && holder == LEADER) ->
		must_write_record = false; disarm_fence()
	}
	/* The worker is replaced. The new one moves the leader key to its own DCS lease. */
	:: d_step {
		response_sent = false; awaits_response = false; must_write_record = false; sync_is_known = false;
		if
		:: holder == LEADER -> set_holder(LEADER)
		:: else
		fi;
		if
		:: KEEP(FENCE_OUTLIVES_WORKER, false, true) -> disarm_fence()
		:: else
		fi
	}
	:: d_step { holder == NOBODY -> set_holder(LEADER); has_dcs_lease = true }
	od
}

active proctype leader_supervisor()
{
	do
	:: d_step { !primary_runs && has_dcs_lease && may_start && fence_allows -> primary_runs = true; one_primary() }
	/* The machine boots again. Its messages and writes are still on their way. */
	:: d_step {
		primary_runs = false; disarm_fence(); may_start = KEEP(DISARM_AFTER_BOOT, false, true);
		response_sent = false; awaits_response = false; must_write_record = false; sync_is_known = false
	}
	od
}

#define is_listed(r, i, message, step) KEEP(step, message.incarnation == has(r.incarnations, i), true)

#define has_voted(i) (vote[i].epoch != 0 && KEEP(VOTE_NAMES_EPOCH, vote[i].epoch == sync.epoch, true) && \
	is_listed(sync, i, vote[i], VOTE_NAMES_INCARNATION))
#define is_missing(i) (has(sync.voters, i) && !has_voted(i))
#define votes_suffice KEEP(ALL_VOTERS_VOTE, !is_missing(0) && !is_missing(1), \
	has(sync.voters, 0) && has_voted(0) || has(sync.voters, 1) && has_voted(1))

/* The leader's side of the exchange with standby i, and the standby itself. A message stays until
 * the next one replaces it, so it can be lost, late, or delivered twice. */
proctype standby(byte i)
{
	do
	:: d_step { fence.epoch != 0 && KEEP(GRANT_FROM_A_VOTER, has(fence.voters, i), true) ->
		request[i].epoch = fence.epoch; request[i].left = L - MARGIN
	}
	:: d_step { request[i].epoch != 0 && KEEP(NO_GRANT_AFTER_VOTE, request[i].epoch > voted_epoch[i], true) ->
		promise_left[i] = L;
		grant[i].epoch = request[i].epoch; grant[i].left = request[i].left;
		grant[i].incarnation = has(incarnations, i)
	}
	:: d_step { fence.epoch != 0 && grant[i].epoch != 0 &&
		KEEP(GRANT_NAMES_EPOCH, grant[i].epoch == fence.epoch, true) &&
		is_listed(fence, i, grant[i], GRANT_NAMES_INCARNATION) &&
		KEEP(COUNT_FROM_SENDING, grant[i].left, L - MARGIN) > fence_left ->
		fence_left = KEEP(COUNT_FROM_SENDING, grant[i].left, L - MARGIN); dying_left = 0
	}
	:: d_step { has(sync.voters, i) && KEEP(VOTE_AFTER_PROMISE, promise_left[i] == 0, true) ->
		voted_epoch[i] = (sync.epoch > voted_epoch[i] -> sync.epoch : voted_epoch[i]);
		vote[i].epoch = sync.epoch; vote[i].incarnation = has(incarnations, i)
	}
	/* The standby's process restarts once, and has forgotten its promise and its vote. */
	:: d_step { i == 0 && incarnations == 0 -> incarnations = 1; promise_left[0] = 0; voted_epoch[0] = 0 }
	:: d_step { sync.epoch != 0 && KEEP(RECORD_NAMES_HOLDER, holder == LEADER, holder != i) &&
		votes_suffice && !takeover[i] -> takeover[i] = true
	}
	:: d_step { takeover[i] ->
		takeover[i] = false; set_holder(i); promoted[i] = true; one_primary();
#ifdef REACH
		assert(sync.epoch != EPOCHS || sync.voters != 3 || !has_dcs_lease)
#endif
	}
	/* The ordinary leader race. Its winner may promote before it writes /sync. */
	:: d_step { holder == NOBODY -> set_holder(i); promoted[i] = true; one_primary() }
	od
}

init { atomic { run standby(0); run standby(1) } }

/* The short lease that a leader holds from other members, so that they can delete its key before
 * its DCS lease ends. README.md explains the protocol. Each step that safety depends on is written
 * as KEEP(NAME, correct, wrong), and check.sh removes one at a time with -DWITHOUT=NAME. */

#define FENCE_BEFORE_REQUEST     1
#define COUNT_FROM_SENDING       2
#define MARGIN_FOR_THE_KILL      3
#define GRANT_NAMES_EPOCH        4
#define ONLY_A_VOTER_GRANTS      5
#define LEASE_NAMES_INCARNATION  6
#define VOTE_AFTER_PROMISE       7
#define NO_GRANT_AFTER_VOTE      8
#define NO_GRANT_OF_OLDER_EPOCH  9
#define ALL_VOTERS_VOTE          10
#define VOTES_OF_ONE_EPOCH       11
#define DELETE_COMPARES_VERSION  12
#define REWRITE_COMPARES_VERSION 13
#define UNKNOWN_STAYS_ARMED      14
#define LOST_KEY_ENDS_THE_LEASE  15
#define START_NEEDS_SHORT_LEASE  16
#define FENCE_OUTLIVES_WORKER    17
#define REWRITE_AFTER_BOOT       18
#define PROMISE_FOR_ASKED_LENGTH 19
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define KEEP(step, correct, wrong) (WITHOUT == step -> (wrong) : (correct))

/* The length changes with the epoch: check.sh makes each of the leader's two epochs the short one in
 * turn. A member that has read another value than the leader believes in SHORT. */
#ifndef SHORT_EPOCH
#define SHORT_EPOCH 0
#endif
#define LONG  3 /* ticks */
#define SHORT 2
#define L(epoch) ((epoch) == SHORT_EPOCH -> SHORT : LONG)

#define KILL   1 /* from the fence's deadline until PostgreSQL is dead, at most */
#define MARGIN KEEP(MARGIN_FOR_THE_KILL, KILL, 0)
/* The leader key has the versions 1 to 3 while the first leader holds it. That member arms the
 * first two, and a promoted standby arms the third. */
#define VERSIONS 3

/* The standbys are 0 and 1. */
#define LEADER 2
#define NOBODY 3

#define has(set, i)   (((set) >> (i)) & 1)
#define count_down(t) t = (t > 0 -> t - 1 : 0)

/* Epoch 0 means "none". Voters have one bit for each standby. Only standby 0 restarts. */
typedef Lease { unsigned epoch : 2; unsigned voters : 2; bit incarnation };

/* ---- the DCS ---- */
byte holder = LEADER;
byte version = 1;
/* The versions that writes on their way compare. The DCS may apply each later, or never. */
byte rewrite_of, delete_of;
byte response; /* on its way to the leader: the version that its write has made */

/* ---- the leader's machine ---- */
bool primary_runs = true;
bool has_dcs_lease = true; /* as far as the supervisor knows */
byte held = 1;		   /* the version that the DCS has confirmed to this worker */
byte fence_epoch, fence_left, dying_left;
Lease asked; /* by the heartbeat process */

/* ---- the standbys ---- */
bit incarnation;
Lease promise[2], vote[2];
byte promise_left[2];
bool voted[2], promoted[2];

/* ---- datagrams. "left" is what remains of the lease, counted from the sending of the request. */
Lease request[2];
byte request_left[2], answer_epoch[2], answer_left[2];

#define fence_allows (fence_epoch == 0 || fence_left > 0)

inline copy(to, from) { to.epoch = from.epoch; to.voters = from.voters; to.incarnation = from.incarnation }
inline clear(lease) { lease.epoch = 0; lease.voters = 0; lease.incarnation = 0 }
inline disarm_fence() { fence_epoch = 0; fence_left = 0; dying_left = 0 }
inline disarm() { disarm_fence(); clear(asked) }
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
		count_down(request_left[0]); count_down(request_left[1]);
		count_down(answer_left[0]); count_down(answer_left[1]);
		answer_epoch[0] = (answer_left[0] > 0 -> answer_epoch[0] : 0);
		answer_epoch[1] = (answer_left[1] > 0 -> answer_epoch[1] : 0)
	}
	od
}

active proctype dcs()
{
	do
	:: d_step { rewrite_of != 0 && version < VERSIONS &&
		KEEP(REWRITE_COMPARES_VERSION, holder == LEADER && version == rewrite_of, true) ->
		holder = LEADER; version++; response = version; rewrite_of = 0
	}
	:: d_step { delete_of != 0 && holder == LEADER && KEEP(DELETE_COMPARES_VERSION, version == delete_of, true) ->
		holder = NOBODY; delete_of = 0;
#ifdef REACH
		assert(version != 2 || vote[0].voters != 3 || !has_dcs_lease)
#endif
	}
	/* The first leader takes part in the race too. */
	:: d_step { holder == NOBODY && version < VERSIONS -> holder = LEADER; version++; response = version }
	/* The DCS lease is taken as correct: it ends only after the fence has enforced it. */
	:: d_step { holder == LEADER && !primary_runs -> holder = NOBODY; has_dcs_lease = false; response = 0 }
	od
}

inline ask(set) { asked.epoch = held; asked.voters = set; asked.incarnation = incarnation }

#define may_ask (asked.epoch == 0 && held != 0 && held < VERSIONS && KEEP(FENCE_BEFORE_REQUEST, fence_epoch == held, true))

active proctype leader_worker()
{
	do
	/* The first lease needs no grant, because no voter knows the epoch yet. */
	:: d_step { fence_epoch == 0 && has_dcs_lease && held != 0 && held < VERSIONS ->
		fence_epoch = held; fence_left = L(held) - MARGIN
	}
	:: d_step { may_ask -> ask(1) }
	:: d_step { may_ask -> ask(3) }
	:: d_step { fence_epoch != 0 && asked.epoch == 0 && held == fence_epoch -> disarm() }
	/* A new worker adopts the key in the same way. */
	:: d_step { holder == LEADER -> rewrite_of = version }
	:: d_step { response != 0 ->
		held = response; response = 0; has_dcs_lease = true;
		if
		:: held > fence_epoch -> disarm()
		:: else
		fi
	}
	/* The response is lost, or the write has timed out. */
	:: d_step { response != 0 || rewrite_of != 0 ->
		response = 0;
		if
		:: KEEP(UNKNOWN_STAYS_ARMED, false, true) -> disarm()
		:: else
		fi
	}
	/* The supervisor gives up the DCS lease only when PostgreSQL is dead. */
	:: d_step { holder != LEADER && !primary_runs ->
		has_dcs_lease = KEEP(LOST_KEY_ENDS_THE_LEASE, false, has_dcs_lease);
		held = 0; response = 0; disarm()
	}
	/* The worker is replaced. The heartbeat process goes on asking. */
	:: d_step {
		held = 0; response = 0;
		if
		:: KEEP(FENCE_OUTLIVES_WORKER, false, true) -> disarm_fence()
		:: else
		fi
	}
	od
}

active proctype leader_supervisor()
{
	do
	:: d_step { !primary_runs && has_dcs_lease && KEEP(START_NEEDS_SHORT_LEASE, fence_allows, true) ->
		primary_runs = true; one_primary()
	}
	/* The machine boots again. Its datagrams and writes are still on their way. */
	:: d_step {
		primary_runs = false; disarm(); held = 0; response = 0;
		has_dcs_lease = KEEP(REWRITE_AFTER_BOOT, false, holder == LEADER)
	}
	od
}

#define is_voter(i) (KEEP(ONLY_A_VOTER_GRANTS, has(request[i].voters, i), true) && \
	KEEP(LEASE_NAMES_INCARNATION, i == 1 || request[i].incarnation == incarnation, true))
#define continues(i) (request[i].epoch == promise[i].epoch && KEEP(NO_GRANT_AFTER_VOTE, !voted[i], true))
#define is_new(i) KEEP(NO_GRANT_OF_OLDER_EPOCH, request[i].epoch > promise[i].epoch, request[i].epoch != promise[i].epoch)
#define agrees(other, i) (vote[other].epoch != 0 && KEEP(VOTES_OF_ONE_EPOCH, vote[other].epoch == vote[i].epoch, true))
#define lease_left(i) KEEP(COUNT_FROM_SENDING, answer_left[i], L(fence_epoch) - MARGIN)

/* The leader's side of the exchange with standby i, and the standby itself. A datagram stays until
 * the next one replaces it, so it can be lost, late, or delivered twice. */
proctype standby(byte i)
{
	do
	:: d_step { asked.epoch != 0 -> copy(request[i], asked); request_left[i] = L(asked.epoch) - MARGIN }
	:: d_step { request[i].epoch != 0 ->
		answer_epoch[i] = 0; answer_left[i] = KEEP(GRANT_NAMES_EPOCH, 0, request_left[i]);
		if
		:: is_voter(i) && (continues(i) || is_new(i)) ->
			copy(promise[i], request[i]); voted[i] = false;
			promise_left[i] = KEEP(PROMISE_FOR_ASKED_LENGTH, L(request[i].epoch), SHORT);
			answer_left[i] = request_left[i]; answer_epoch[i] = (request_left[i] > 0 -> request[i].epoch : 0)
		:: else
		fi
	}
	:: d_step { asked.epoch != 0 && fence_epoch == asked.epoch && answer_left[i] > 0 &&
		KEEP(GRANT_NAMES_EPOCH, answer_epoch[i] == asked.epoch, true) && lease_left(i) > fence_left ->
		fence_left = lease_left(i); dying_left = 0
	}
	:: d_step { has(promise[i].voters, i) && KEEP(VOTE_AFTER_PROMISE, promise_left[i] == 0, true) ->
		voted[i] = true; vote[i].epoch = promise[i].epoch; vote[i].voters = promise[i].voters
	}
	/* The heartbeat process restarts once, and has forgotten its promise and its vote. */
	:: d_step { i == 0 && incarnation == 0 -> incarnation = 1; clear(promise[0]); promise_left[0] = 0; voted[0] = false }
	:: d_step { vote[i].epoch != 0 && KEEP(ALL_VOTERS_VOTE, !has(vote[i].voters, 1 - i) || agrees(1 - i, i), true) ->
		delete_of = vote[i].epoch
	}
	/* The ordinary leader race. Its winner then asks the other standby for a short lease. */
	:: d_step { holder == NOBODY -> holder = i; promoted[i] = true; one_primary() }
	:: d_step { promoted[1 - i] -> clear(promise[i]); promise[i].epoch = VERSIONS; promise_left[i] = 0; voted[i] = false }
	od
}

init { atomic { run standby(0); run standby(1) } }

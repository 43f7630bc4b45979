/* The two ways in which the virtual IP moves before its lease in the DCS ends: from a leader whose
 * short lease has expired, and from a replica that the leader's heartbeat no longer hears. README.md
 * explains both. Each step that safety depends on is written as KEEP(NAME, correct, wrong), and
 * check.sh removes one at a time with -DWITHOUT=NAME. */

#define ONLY_THE_WATCHER_TAKES    1
#define WAIT_FOR_THE_KEYS_LENGTH  2
#define WAIT_AFTER_EACH_WRITE     3
#define WAIT_AFTER_LAST_REQUEST   4
#define ONLY_THE_WATCHER_EXTENDS  5
#define EXTEND_FROM_SENDING       6
#define NO_EXTENSION_AFTER_GAP    7
#define PROMISE_BINDS_AT_SENDING  8
#define NEW_PROMISE_ENDS_EXTENSION 9
#define TAKE_COMPARES_VERSION     10
#define RELEASE_COMPARES_EPOCH    11
#define LOSS_VOIDS_THE_RESPONSE   12
#define ONLY_A_KEPT_KEY_RESUMES   13
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define KEEP(step, correct, wrong) (WITHOUT == step -> (wrong) : (correct))

#define SHORT    2 /* ticks */
#define LONG     3
#define NO_LIMIT 7
#define VERSIONS 3

#define count_down(t) t = (t > 0 && t != NO_LIMIT -> t - 1 : t)
#define count_up(t)   t = (t < LONG -> t + 1 : t)
#define least(a, b)   ((a) < (b) -> (a) : (b))
#define left_of(length, age) ((length) > (age) -> (length) - (age) : 0)

/* A holder that is a replica promises `length` to the leader `watcher`, and 0 is no promise. A
 * holder that leads names the epoch of its short lease. */
typedef Key { unsigned version : 2; unsigned length : 2; bit watcher; unsigned epoch : 2 };
inline copy(to, from) { to.version = from.version; to.length = from.length; to.watcher = from.watcher; to.epoch = from.epoch }
inline clear(k) { k.version = 0; k.length = 0; k.watcher = 0; k.epoch = 0 }

/* ---- the DCS ---- */
Key key;
bool taken; /* another machine has the address */
Key write;  /* of the holder, on its way; it compares its version. The DCS may apply it at any time, or never */
byte take_of;
bool response;

/* ---- the holder ---- */
bool has_address = true;
Key sent; /* the write whose outcome it awaits */
byte sent_age;
byte promise_left = NO_LIMIT;
byte watched; /* the length by which answers extend the promise; 0 = they do not */
bit watcher;
bool gap_since_sent;
byte answered_age[2] = LONG; /* of the last request that each leader has answered */
byte epoch;		      /* of its short lease, while it leads; 0 = none */
byte last_epoch;
bool expired, sent_is_void;
bool lease_is_kept; /* while it is fenced */

/* ---- the others. Two members can lead, in any order. ---- */
byte seen_version, seen_age;
byte heard_age[2] = LONG;
byte revoked_epoch;
bool leader_key_is_deleted;

/* The age of a datagram since the request was sent; NO_LIMIT = none. */
byte request_age = NO_LIMIT, answer_age = NO_LIMIT;
bit answer_from;

inline one_address() { assert(!(has_address && taken)) }

active proctype clock()
{
	do
	:: d_step {
		count_down(promise_left);
		has_address = has_address && promise_left != 0;
		sent_age = (sent.version != 0 && sent_age < LONG -> sent_age + 1 : sent_age);
		count_up(seen_age); count_up(heard_age[0]); count_up(heard_age[1]);
		count_up(answered_age[0]); count_up(answered_age[1]);
		count_up(request_age); count_up(answer_age)
	}
	od
}

active proctype dcs()
{
	key.version = 1;
	do
	:: d_step { write.version == key.version && !taken ->
		copy(key, write); key.version++; response = (sent.version != 0); clear(write)
	}
	:: d_step { take_of != 0 && KEEP(TAKE_COMPARES_VERSION, take_of == key.version, true) ->
		taken = true; take_of = 0; one_address();
#ifdef REACH
		assert(key.version != 3)
#endif
	}
	od
}

#define may_write (sent.version == 0 && key.version != 0 && key.version < VERSIONS && !expired)

inline send(new_length, new_watcher)
{
	sent.version = key.version; sent.length = new_length; sent.watcher = new_watcher; sent.epoch = epoch;
	copy(write, sent); sent_age = 0; gap_since_sent = false; sent_is_void = false;
	if
	:: new_length != 0 && (new_length != watched || new_watcher != watcher) ->
		promise_left = KEEP(PROMISE_BINDS_AT_SENDING, least(promise_left, new_length), promise_left);
		watched = KEEP(NEW_PROMISE_ENDS_EXTENSION, 0, watched)
	:: else
	fi
}

inline forget_write() { clear(sent); sent_age = 0; gap_since_sent = false; sent_is_void = false; response = false }

inline end_short_lease() { epoch = 0; expired = false; lease_is_kept = false; leader_key_is_deleted = false }

active proctype holder()
{
	do
	:: d_step { may_write -> send(0, 0) }
	:: d_step { may_write && last_epoch == 0 -> send(SHORT, 0) }
	:: d_step { may_write && last_epoch == 0 -> send(LONG, 0) }
	:: d_step { may_write && last_epoch == 0 -> send(SHORT, 1) }
	:: d_step { response && !sent_is_void ->
		promise_left = (sent.length != 0 -> left_of(sent.length, sent_age) : NO_LIMIT);
		watched = (gap_since_sent -> 0 : sent.length); watcher = sent.watcher;
		has_address = promise_left != 0 && !expired; lease_is_kept = expired;
		forget_write(); one_address()
	}
	/* The write times out. */
	:: d_step { sent.version != 0 -> forget_write() }
	:: d_step { last_epoch == 0 -> request_age = 0 }
	:: d_step { answer_age < answered_age[answer_from] ->
		/* The previous answer of that member is as old as the promise, or older. */
		gap_since_sent = gap_since_sent || (sent.length != 0 && answer_from == sent.watcher &&
			answered_age[answer_from] >= sent.length);
		watched = (answer_from == watcher && answered_age[answer_from] >= watched ->
			KEEP(NO_EXTENSION_AFTER_GAP, 0, watched) : watched);
		answered_age[answer_from] = answer_age;
		if
		:: watched != 0 && KEEP(ONLY_THE_WATCHER_EXTENDS, answer_from == watcher, true) &&
			left_of(watched, KEEP(EXTEND_FROM_SENDING, answer_age, 0)) > promise_left ->
			promise_left = left_of(watched, KEEP(EXTEND_FROM_SENDING, answer_age, 0));
			has_address = true; one_address()
		:: else
		fi
	}
	/* As the leader, it begins a short lease, lets it expire, and ends it. */
	:: d_step { epoch == 0 && last_epoch < 2 && promise_left == NO_LIMIT && sent.length == 0 -> last_epoch++; epoch = last_epoch }
	:: d_step { epoch != 0 && !expired -> expired = true; lease_is_kept = has_address; has_address = false }
	/* It writes the leader key again, or learns that the key is lost. */
	:: d_step { epoch != 0 && KEEP(ONLY_A_KEPT_KEY_RESUMES, !leader_key_is_deleted, true) ->
		has_address = has_address || lease_is_kept; end_short_lease(); one_address()
	}
	:: d_step { expired -> sent_is_void = KEEP(LOSS_VOIDS_THE_RESPONSE, sent.version != 0, false); end_short_lease() }
	od
}

#define wait_length KEEP(WAIT_FOR_THE_KEYS_LENGTH, key.length, SHORT)
#define is_silent(i) (KEEP(ONLY_THE_WATCHER_TAKES, key.watcher == i, true) && \
	KEEP(WAIT_AFTER_LAST_REQUEST, heard_age[i] >= wait_length, true))

inline answer(i) { heard_age[i] = 0; answer_age = request_age; answer_from = i }

active proctype others()
{
	do
	:: d_step { seen_version != key.version -> seen_version = key.version; seen_age = 0 }
	:: d_step { request_age != NO_LIMIT -> answer(0) }
	:: d_step { request_age != NO_LIMIT -> answer(1) }
	:: d_step { seen_version == key.version && key.length != 0 && (is_silent(0) || is_silent(1)) &&
		KEEP(WAIT_AFTER_EACH_WRITE, seen_age >= wait_length, true) -> take_of = seen_version
	}
	/* peer_lease.pml shows that the leader key of an epoch is deleted only after its expiry. */
	:: d_step { expired -> revoked_epoch = epoch; leader_key_is_deleted = true }
	:: d_step { revoked_epoch != 0 && KEEP(RELEASE_COMPARES_EPOCH, key.epoch == revoked_epoch, true) ->
		take_of = key.version; revoked_epoch = 0
	}
	od
}

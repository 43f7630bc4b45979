#!/usr/bin/env bash
# make sim-mutations: breaks one rule at a time in a copy of the tree and asks the simulator whether it notices.
# A row of the table below is: name | file | text | replacement (first occurrence, Perl literal text), the last three
# repeated where two rules stand for the same thing: then each of them is broken, and only both together show.
# "~": nothing that can be modelled shows it; README.md says for each why.
# Prints mutation -> after how many histories it was caught, and by which invariant. Fails when one survives that is
# not marked "~", or when a text is not found any more: a mutation that changes nothing tests nothing.
#
# usage: tests/sim/mutations.sh [HISTORIES [NAME]]
# BUILD names the directory below build/ whose objects are reused; the default is build/release.
set -u
cd "$(dirname "$0")/../.." || exit 1
max=${1:-150}
only=${2:-}
build=${BUILD:-build/release}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tar -cf - --exclude=./build --exclude=./.git . | tar -xf - -C "$work"
mkdir -p "$work/original" && cp -a --parents worker/ha worker/programs/heartbeat supervisor common/model common/core "$work/original"
mkdir -p "$work/build" && [ -d "$build" ] && cp -a "$build" "$work/build/"

table() {
	cat <<'ROWS'
race: nofailover is ignored | worker/ha/election/race.c | if (s->paused || (found & LEAD_NOFAILOVER)) | if (s->paused)
race: a peer that says primary does not count | worker/ha/eligibility/peers.c | if (!p->in_recovery) { | if (false) {
race: a peer that is ahead does not count | worker/ha/eligibility/peers.c | if (p->position > my_position(s)) { | if (false) {
race: lag is not looked at | worker/ha/eligibility/own_data.c | (with_lag ? LEAD_LAG : 0) | (with_lag ? 0 : 0)
race: a non-voter may be elected | worker/ha/election/race.c | if (found & LEAD_NOT_SYNCHRONOUS) | if (false)
race: quorum votes are not counted | worker/ha/eligibility/peers.c | if (!s->quorum_active || votes >= s->c->sync_quorum) | if (true)
race: one vote less is enough | worker/ha/eligibility/peers.c | votes >= s->c->sync_quorum | votes + 1 >= s->c->sync_quorum
race: a lowered ttl shortens the wait after a start (X13) | worker/ha/failsafe/failsafe.c | s->m->started_ms + longest_promise_ms(s); | s->m->started_ms + s->m->ttl_most_ms;
race: a shutdown of the primary does not end the wait after a start (X13) | worker/ha/failsafe/failsafe.c | if (m->saw_primary_run) | if (false)
race: a leader key that was seen ends the wait after a start (X13) | worker/ha/failsafe/failsafe.c | if (c->last_leader_stopped || c->last_leader_demoted) { | if (c->leader_present) { memcpy(m->shut_down, "any", 4); } if (c->last_leader_stopped || c->last_leader_demoted) {
bootstrap: the first pod leads after the DCS was lost (X370) | worker/ha/bootstrap/all_pods.c | return s->set->chart_replicas > 1 && | return false && s->set->chart_replicas > 1 &&
race: any pod takes over from a leader that stops (X330) | worker/ha/election/race.c | if (higher_pod_awaited(s)) | if (false)
race: the pod with the highest number is awaited for ever (X330) | worker/ha/election/pod_order.c | if (s->v->now_ms >= until_ms) | until_ms = s->v->now_ms + POD_WAIT_MS; if (false)
race: a failsafe promise is forgotten by a restart (X13) | worker/ha/failsafe/failsafe.c | int64_t until_ms = s->m->started_ms + longest_promise_ms(s); | int64_t until_ms = 0;
race: whoever is not in /failsafe may be elected by hand (X16) | worker/ha/election/race.c | if (found & LEAD_OUTSIDE_FAILSAFE) { | if (false) {
leader: a late key is promoted on, whatever word was given (X17; X18 comes first) | worker/ha/leader/leader.c | if (failsafe_forbids_promotion(s)) | if (false) | worker/ha/leader/leader.c | bool decided = s->m->leader.lock_won && !promise_moved(s); | bool decided = !promise_moved(s);
leader: a key that nobody decided on is promoted on (X18) | worker/ha/leader/leader.c | bool decided = s->m->leader.lock_won && !promise_moved(s); | bool decided = !promise_moved(s);
leader: a decision is good for as long as the answer takes (X51) | worker/ha/leader/leader.c | bool decided = s->m->leader.lock_won && !promise_moved(s); | bool decided = s->m->leader.lock_won; (void)promise_moved;
race: answers count under another mode (X52) | worker/ha/election/race.c | || poll_outdated(s)) | )
bootstrap: a leader that is not promoted yet is cloned (X53) | worker/ha/bootstrap/bootstrap.c | if (leader != NULL && !s->injected && str_eq(leader->role, "replica")) | if (false)
race: a candidate by name needs no votes (X19) | worker/ha/eligibility/successors.c | return s->quorum_active && s->c->failover_leader[0] != '\0'; | return false;
race: a dead end is waited for (X20) | worker/ha/eligibility/peers.c | if (peer_on_ended_timeline(s, p)) { | if (false) {
failsafe: the map as it was seen is taken for the map (X21) | worker/ha/failsafe/failsafe.c | 	name_unmapped(s, a);@@NL@@ | 	(void)name_unmapped;@@NL@@
sync: whoever was ready stays ready (X15, X29) | worker/ha/sync/sync_state.c | if (s->sync == SYNC_QUORUM || partly || !ssn_lists(ssn, m->sync.ready[i])) | if (!ssn_lists(ssn, m->sync.ready[i]))
sync: ready under ANY n is ready in priority mode (X29) | worker/ha/sync/sync_state.c | s->sync == SYNC_QUORUM || partly || | s->sync == SYNC_QUORUM ||
sync: older commits do not count for the votes (X25) | worker/ha/sync/quorum.c | quorum = max(quorum, votes_for_older(w, &voters)); | 
~ race: a peer that may not lead is waited for (X26) | worker/ha/eligibility/peers.c | if (failsafe_excludes(s, p->name)) | if (false)
handover: a peer that may not lead is waited for (X26, in list and answers; X57 behind it) | worker/ha/eligibility/successors.c | if (s->unlocked && failsafe_excludes(s, p->name)) | if (false) | worker/ha/eligibility/successors.c | else if ((s->unlocked || s->v->hung) && race_peer_barred(s, p)) | else if (false) | worker/ha/election/manual_race.c | if (s->v->now_ms - m->race.left_to_ms < turns * turn_ms) | if (turn_ms)
sync: strict mode waits for /sync (X27; X63 behind it) | worker/ha/sync/sync.c | if (s->set->sync_strict && st.ssn.n == 0) | if (false) | worker/ha/lease/dcs_outage.c | 	sync_keep_strict(s);@@NL@@ | 	(void)s;@@NL@@
race: /sync is read by the mode of the moment (X28) | worker/ha/base/facts.c | (s->sync == SYNC_QUORUM || v->c->sync_quorum > 0) | s->sync == SYNC_QUORUM
~ leader: nobody looks for a dead end (X44, before the task and in it) | worker/ha/leader/leader.c | a->task.promote.lsn_limit = race_timeline_end(s); |  | worker/ha/leader/leader.c | if (race_diverged(s)) | if (false) | worker/ha/leader/leader.c | if (race_diverged(s)) | if (false)
~ leader: a standby on an ended timeline keeps its upstream (X56) | worker/ha/leader/leader.c | if (race_timeline_end(s) == 0 || | if (true || race_timeline_end(s) == 0 ||
failsafe: the mode, not the map, keeps others out (X71) | worker/ha/failsafe/failsafe.c | return s->set->failsafe_mode || void_version == 0 | return s->set->failsafe_mode; return void_version == 0
failsafe: a primary stands on a map to be emptied (X71) | worker/ha/failsafe/failsafe.c | if (asked_to_empty(s) || !m->failsafe.lock_was_held) | if (!m->failsafe.lock_was_held)
failsafe: the next worker does not know of a map to be emptied (X74) | worker/ha/failsafe/failsafe.c | m->emptied_version = emptied_version; | (void)emptied_version;
failsafe: the next worker asks nobody beside the map (X74) | worker/ha/failsafe/failsafe.c | m->sent[i].sent_ms = now_ms;@@NL@@	m->sent_count++; | m->sent[i].sent_ms = now_ms;
failsafe: nobody empties the map (X71) | worker/ha/failsafe/failsafe.c | plan_add(s, HA_EMPTY_FAILSAFE)->cas.version = s->c->failsafe_version; | (void)s;
service: a leader that fails its checks stays (X196) | worker/ha/outage/unfit_leader.c | return unfit_may_step_down(s) && s->m->unfit.cause != UNFIT_NONE | return false && s->m->unfit.cause != UNFIT_NONE
service: a standby need not pass its checks (X196) | worker/ha/outage/unfit_leader.c | m->service == SERVICE_PASSED && | true &&
service: a standby that passes first replaces the leader (X196) | worker/ha/outage/unfit_leader.c | successor_ms != 0 ? successor_ms + recheck_ms : 0 | 0 * (successor_ms + recheck_ms)
vip: the leader does not wait for the lease (S30) | worker/ha/lease/vip_lease.c | f->c->vip.released || is_due(t, lease_end_ms(t)); | f->c->vip.released || is_due(t, lease_end_ms(t) - 5000);
vip: the key is released before the address is removed (S30) | worker/ha/lease/vip_lease.c | } else if (l->gone_ms != 0) {@@NL@@		remove_address(t); | } else if (l->gone_ms != 0 && !is_mine) {@@NL@@		remove_address(t);
vip: a replica does not keep its promise (S30) | worker/ha/lease/vip_lease.c | if (l->promise.until_ms == 0 || | if (true ||
vip: a fenced leader keeps the address (S30) | worker/ha/lease/vip_lease.c | f->withdraws || f->arming->expired | f->withdraws
vip: a new worker keeps the address of a fenced leader (S30) | worker/ha/lease/vip_lease.c | if (l->inherited && short_ms != 0 && | if (false &&
vip: a new worker keeps the address of another holder (S30) | worker/ha/lease/vip_lease.c | l->gone_ms = max64(l->gone_ms, t->now_ms + key->lease_ms); | l->inherited = str_eq(key->member, t->f->name) && !key->released;
vip: the kernel is taken to be at most 1 s late (S30) | common/core/ipc/vip_contract.h | short_ms < long_ms ? short_ms : long_ms | short_ms
vip: a dead link does not count (V30) | worker/ha/lease/vip_lease.c | if (link_fails || | if (false ||
vip: a dead pooler does not count (V30) | worker/ha/lease/vip_lease.c | || pooler_fails || | ||
vip: a leader that cannot serve passes no lease on (V30) | worker/ha/lease/vip_lease.c | (takes || passes_on) && | takes &&
vip: a replica makes no promise (V30) | worker/ha/lease/vip_promise.c | if (vip_promise_ms(set) == 0 || | if (true ||
vip: a stall of the worker moves the address | worker/ha/lease/vip_promise.c | max64(seen_ms, report->asked_ms[holder]) | seen_ms
vip: the loss of the leader moves the address from a replica | worker/ha/lease/vip_lease.c | (f->pooler_runs ? settings_dcs_lease_ms(f->set) : 0) | 0
vip: the leader does not give way (X275) | worker/ha/outage/unfit_leader.c | i = 0; s->v->service.lacks_vip && | i = 0; false &&
vip: the leader gives way to a member without the address (X275) | worker/ha/outage/unfit_leader.c | if (m->vip_offer != VIP_OFFER_READY || | if (false ||
vip: a standby without the address races like any other (X276) | worker/ha/election/race.c | i = 0; s->v->service.lacks_vip && | i = 0; false &&
race: a member that sorts text differently leads (X240) | common/model/may_lead.c | found |= LEAD_COLLATION; | found |= 0;
by hand: a standby that ran in single-user mode leads (X255) | worker/ha/election/race.c | if (s->quorum_active && s->m->stray.own_wal) { | if (false) {
by hand: a last leader with older data leads (X350) | worker/ha/eligibility/peers.c | position < race_last_position(s); | position < race_last_position(s) && false; | worker/ha/eligibility/lost_wal.c | m->crash_end.lsn < recorded && | m->crash_end.lsn < recorded && false &&
by hand: a new worker forgets the single-user mode (X255) | worker/ha/eligibility/stray_timeline.c | (f->valid && f->own_wal) | false
by hand: an unrecorded timeline wins (X255) | worker/ha/eligibility/peers.c | 	return stray_timeline_is_possible(s); | 	return false;
by hand: a replica is not restarted for an update (X241) | worker/ha/requests/requests.c | int32_t version = s->v->blocking_update; | int32_t version = 0;
by hand: the last server restarts into a bad setting (X242) | worker/ha/requests/restart_guard.c | if (!s->v->change_pending | if (true || !s->v->change_pending
sync: a disconnected standby loses its vote at once (X25) | worker/ha/sync/sync.c | (qset_empty(&unlisted) || cluster | ((qset_empty(&unlisted) && false) || cluster
leave: a leaving standby stays synchronous (X230) | worker/ha/sync/sync_state.c | !must_leave_sync(s, m) | true
leave: a leaving member races like any other (X231) | worker/ha/election/race.c | s->m->race.leaving_ms + s->set->ttl_ms | s->m->race.leaving_ms | worker/ha/eligibility/peers.c | if (cluster_is_leaving(s->c, p->name)) | if (false)
leave: a leaving leader stays (X232) | worker/ha/leader/leader.c | switchover_if_leaving(s); | (void)s;
service: a member with checksum failures does not yield (X310) | worker/ha/election/damaged.c | s->m->race.unfit_ms + DAMAGED_DELAY_MS | s->m->race.unfit_ms
service: a standby that fails its checks is not delayed (X204) | worker/ha/election/race.c | s->m->race.unfit_ms + UNFIT_DELAY_MS | s->m->race.unfit_ms
service: a leader that nobody reaches empties /sync (X197) | worker/ha/sync/sync.c | if (unfit_holds_sync( | if (false && unfit_holds_sync(
hang: nobody gives way (X90) | worker/ha/outage/hung_primary.c | return v->hung && s->primary | return false && s->primary
hang: silence is enough (X90) | worker/ha/outage/pulse.c | if (first || at_work(p, l)) { | if (first) { (void)at_work;
hang: a stalled disk is a hang (X90) | worker/ha/outage/pulse.c | if ((p->disk || !readable) && need_ms < DISK_MS) | if (false)
hang: a frozen machine is a hang (X90) | worker/ha/outage/pulse.c | if (l->at_ms - since_ms > LOOK_GAP_MS) { | if (false) {
hang: what cannot die keeps the key (X4) | worker/ha/decide.c | (fence_overdue(&s) && str_eq(s.leader, view->name)) | false
hang: a stop that never ends is waited for (X91) | worker/ha/outage/hung_primary.c | if (!s->v->hung || !stops | if (true || !stops
handover: a key given back leaves its switchover (X72) | worker/ha/base/failover_key.c | if (!c->failover_present || s->paused || c->failover_candidate[0] | if (s->paused || !s->paused || c->failover_candidate[0]
handover: whoever is named while the leader stops (X72) | worker/ha/base/failover_key.c | if (s->v->task != TASK_DEMOTE || !mine | if (true || !mine
handover: the end of the agent is for a candidate (X72) | worker/ha/base/failover_key.c | m->demote.mode != DEMOTE_SHUTDOWN && !weaker | !weaker
~ handover: without a lease the request stays (X72) | worker/ha/base/failover_key.c | bool mine = lease_is_usable(s) || str_eq | bool mine = lease_is_usable(s) || false && str_eq
handover: a candidate leads by its name although the leader is gone (X19) | worker/ha/election/manual_race.c | return switchover_needs_votes(s) || gone; | return switchover_needs_votes(s) || (gone && false);
crash: the order to stop is repeated (A12) | worker/ha/base/facts.c | return s->m->postgres.stop_ordered_ms != 0 && | return false &&
failsafe: no map before the promotion has ended (D9) | worker/ha/cycle_end.c | m->leader.unpromoted_ms < s->set->loop_wait_ms | m->leader.unpromoted_ms < 86400000
promote: an order taken late is waited for (X70) | worker/ha/leader/leader.c | return s->v->sql->valid && !s->paused && | return false && !s->paused &&
task: a start waits for whom it has not to follow any more (X77) | worker/ha/postgres/task.c | if (!start || !s->starting | if (true || !start || !s->starting
crash: a start that failed is tried again at once (X78) | worker/ha/postgres/start.c | start_failed_lately(s)) | (false && start_failed_lately(s)))
failsafe: a word counts by the ttl of now (X23) | worker/ha/base/facts.c | v->now_ms - v->failsafe_last_ms < v->failsafe_ttl_ms; | v->now_ms - v->failsafe_last_ms < s->set->ttl_ms;
race: an old primary with an older timeline may lead (D4, and X1 before it) | worker/ha/election/race.c | if (tli < cluster_timeline(s->c)) { | if (false) { | worker/ha/decide.c | rule_lock_lost, | 
race: proven divergence does not count (S9) | worker/ha/eligibility/own_data.c | return (end != 0 && my_position(s) > end) || (s->m != NULL && s->m->rewind.twin); | return false;
~ race: unknown counts as acquired | worker/ha/election/race.c | case HA_OUT_UNKNOWN: | case HA_OUT_UNKNOWN: break;
sync: the promise grows before PostgreSQL keeps it | worker/ha/sync/sync.c | if (!set || st->ssn.quorum) { | if (false) {
sync: the setting shrinks before the promise | worker/ha/sync/sync.c | if (!qset_equal(&common, &st->voters)) | if (false)
sync: a voter is forgotten in the transition | worker/ha/sync/quorum.c | emit(w, QUORUM_STEP_SYNC, s->numsync, &s->sync); | emit(w, QUORUM_STEP_SYNC, s->numsync > 1 ? s->numsync - 1 : 1, &s->sync);
sync: quorum is written one too low | worker/ha/sync/quorum.c | emit(w, QUORUM_STEP_QUORUM, s->quorum, &s->voters); | emit(w, QUORUM_STEP_QUORUM, s->quorum > 0 ? s->quorum - 1 : 0, &s->voters);
sync: an unanswered write is taken for not done (X12) | worker/ha/sync/sync.c | if (s->m->sync.unknown && st.leader == st.me) | if (false)
sync: strict mode lets commits through alone | worker/ha/sync/sync.c | if (strict_step(s, st)) | if (false)
sync: the new leader promises nothing before it writes | worker/ha/sync/sync.c | n = n < least ? least : n; | n = 0; (void)least;
keeper: a key of my name is mine, whoever took it (X83) | worker/ha/lease/keeper_rules.c | } else if (!ev->namesake) { | } else if (true) {
short lease: it is not enforced | supervisor/fence/guard.c | return min64(at_ms, short_fence_ms(g)); | return at_ms;
short lease: a voter votes early | worker/programs/heartbeat/exchange.c | .until_ms = now_ms + d->lease.lease_ms | .until_ms = now_ms + d->lease.lease_ms / 4
short lease: it ends without the DCS | worker/ha/lease/arming.c | return held > epoch || | return held > epoch || a->phase == ARMING_DISARMING ||
auto: a false failover raises nothing | worker/ha/lease/arming.c | plan.expired_lease_ms = a->lease.lease_ms; | plan.expired_lease_ms = 0;
auto: the DCS is never patient | worker/ha/lease/tuner.c | key->patient = patient; | key->patient = false;
auto: heartbeats extend no promise | worker/ha/lease/vip_promise.c | if (peer->answered_ms != 0 && | if (false &&
short lease: the leader cannot leave it | worker/ha/lease/arming.c | plan->rewrites_key = true; | plan->rewrites_key = false;
keeper: the lease counts from the answer | worker/ha/lease/keeper_rules.c | k->lease_until_ms = ev->sent_at_ms + ttl; | k->lease_until_ms = now_ms + ttl + 2000;
keeper: unknown counts as renewed | worker/ha/lease/keeper_rules.c | if (k->open)@@NL@@		k->open--;@@NL@@ | 	struct keeper_event yes = *ev;@@NL@@	yes.outcome = yes.outcome == HA_OUT_UNKNOWN ? HA_OUT_OK : yes.outcome;@@NL@@	ev = &yes;@@NL@@
~ keeper: a conflict is not a loss | worker/ha/lease/keeper_rules.c | 		if (ev->lease_gone && k->phase == KEEPER_HOLDING) | 		break;@@NL@@		if (ev->lease_gone && k->phase == KEEPER_HOLDING)
~ keeper: the release leaves before lease 0 is acknowledged | worker/ha/lease/keeper_rules.c | k->phase = KEEPER_ZEROING; | k->phase = KEEPER_RELEASING; send_op(k, plan, KEEPER_OP_RELEASE, false, ev->deadline_ms);
~ keeper: a given-up key is renewed again | worker/ha/lease/keeper_rules.c | k->given_up_version = open_end ? k->key_version : 0; | k->given_up_version = 0; (void)open_end;
keeper: a stale verdict serves for ever | worker/ha/lease/keeper_state.c | return k->verdict == VERDICT_HOLD && | return k->verdict == VERDICT_HOLD \|\|
keeper: a shorter ttl does not cut the lease | worker/ha/lease/keeper_rules.c | if (k->lease_until_ms > now_ms + ttl_ms) { | if (false) {
keeper: no adoption, the predecessor's lease counts | worker/ha/lease/keeper_rules.c | k->phase == KEEPER_ADOPTING ? KEEPER_OP_ADOPT : KEEPER_OP_RENEW | KEEPER_OP_RENEW
guard: the supervisor never fences for the lease | supervisor/fence/guard.c | if (is_live(g) && now_ms >= permitted_until(g)) | if (false && is_live(g) && now_ms >= permitted_until(g))
guard: the fence comes a ttl late | supervisor/fence/guard.c | int64_t margin = fence_margin_ms(ttl_of(g)); | int64_t margin = -ttl_of(g);
~ rules: a lost lock is not acted on | worker/ha/decide.c | rule_lock_lost, | 
rules: the store may be away for ever | worker/ha/decide.c | rule_dcs_unreachable, | 
rules: a primary without the lock goes on | worker/ha/replica/follow.c | return follow_demote(s, why); /* F4 */ | (void)follow_demote;
rules: nothing starts PostgreSQL after a crash | worker/ha/decide.c | rule_not_running, | 
race: check_timeline is ignored | worker/ha/eligibility/own_data.c | if (!history_applies(s))@@NL@@		waived | if (true)@@NL@@		waived
race: /history is not read (S9, X44) | worker/ha/eligibility/own_data.c | if (!history_applies(s) || tli == 0 || tli >= cluster_timeline(s->c)) | if (true)
~ race: a PostgreSQL that does not answer may lead (X55) | worker/ha/election/race.c | if (found & LEAD_SILENT) { | if ((found & LEAD_SILENT) && s->v->sql->valid) {
race: no pause after a pre_promote that failed (D1) | worker/ha/election/race.c | if (s->m->leader.released_ms != 0 && | if (false &&
race: failover_priority is ignored | worker/ha/eligibility/peers.c | if (p->position != my_position(s) || mine >= p->failover_priority) | if (true)
race: a paused cluster elects (D5) | worker/ha/election/race.c | if (s->paused || (found & LEAD_NOFAILOVER)) | if (found & LEAD_NOFAILOVER)
race: a non-voter may take over by request (D7; X69 behind it) | worker/ha/election/race.c | if (s->c->failover_leader[0] != '\0' && s->sync_active && | if (false && | worker/ha/election/manual_race.c | (X69, S15). */@@NL@@		if (s->c->failover_leader[0] | */@@NL@@		if (false && s->c->failover_leader[0]
handover: the key goes without the last record (S15) | worker/ha/switchover/switchover.c | a->task.demote.release_regardless = s->c->failover_leader[0] == '\0' || s->standby; | a->task.demote.release_regardless = true;
race: lag bars a standby with every commit (X300) | common/model/may_lead.c | return (set->managed || set->of_chart) && | return false &&
race: a promotion beside a primary of maintenance mode (X340) | worker/ha/election/race.c | if (!streams_from_the_leader(s, m)) | if (true)
race: the LSN of a failsafe request is forgotten (S14) | worker/ha/eligibility/own_data.c | s->v->failsafe_lsn > last | false
race: a lost /sync makes the race asynchronous (D10) | worker/ha/eligibility/peers.c | if (!lost_sync_key_allows(s)) | if (false)
race: what the DCS has forgotten is ignored (X360) | worker/ha/election/race.c | && forgotten_allows(s); | ; | worker/ha/election/race.c | if (forgotten_wal_is_needed(s, p) | if (false
race: a /sync from a backup is trusted (D10) | worker/ha/decide.c | return seen->sync.went_back_ms != 0; | seen->sync.went_back_ms = 0; return false;
forecast: every member seems to respond (X301) | worker/ha/forecast.c | if (p.answered && p.in_recovery && p.position > 0 && p.timeline == w->sql.timeline) | p.timeline = w->sql.timeline; if ((p.answered = p.in_recovery = true))
forecast: nobody holds the others back (X301) | worker/ha/forecast.c | return !behind && !passes && | return false && !behind && !passes &&
~ handover: a switchover ignores the forecast (X301) | worker/ha/switchover/candidate_ready.c | else if (!would_win(s, m)) | else if (false && !would_win(s, m))
handover: maximum_lag is ignored | worker/ha/eligibility/successors.c | else if (found & LEAD_LAG) | else if (false)
handover: nofailover is ignored (in list and answers) | worker/ha/eligibility/successors.c | p->tags.nofailover || p->api_url[0] == '\0') | p->api_url[0] == '\0') | worker/ha/eligibility/peers.c | m.leader_lsn = | m.nofailover = false; m.leader_lsn =
handover: one vote is enough to hand over | worker/ha/eligibility/successors.c | return s->quorum_active && !named ? (unsigned)s->c->sync_quorum + 1 : 1; | return 1; (void)named;
~ handover: a candidate outside of /sync is waited for (V5) | worker/ha/election/manual_race.c | if (target == NULL || target->api_url[0] == '\0' || barred) | if (target == NULL || target->api_url[0] == '\0')
handover: a candidate that is behind is waited for (X57 behind it) | worker/ha/election/manual_race.c | bool behind = p != NULL && | bool behind = false && p != NULL && | worker/ha/election/manual_race.c | if (s->v->now_ms - m->race.left_to_ms < turns * turn_ms) | if (turn_ms)
handover: a request that cannot be carried out stays | worker/ha/base/failover_key.c | plan_note(s, HA_LOG_INFO, "Cleaning up failover key");@@NL@@	plan_add(s, HA_CLEAR_FAILOVER)->cas.version = s->c->failover_version; | (void)s;
leader: the no of pre_promote is not heard (G2) | worker/ha/leader/leader.c | if (!s->paused && !s->primary && s->m->promote.result == TASK_RESULT_FALSE) { | if (false) {
leader: /history is not written (4.5) | worker/ha/eligibility/history_key.c | if (outdated(s) || untimed) | if (outdated(s) && untimed && false)
leader: /sync is not written before the promotion (5.6) | worker/ha/leader/leader.c | return sync_prepromote(s) || promote_now(s); | return promote_now(s);
~ rules: a failed start keeps the key (A11) | worker/ha/postgres/server_state.c | if (failed) { | if (false) {
rules: the cluster's system id is not compared (A14) | worker/ha/bootstrap/data_directory.c | if (str_eq(s->c->init, s->v->system_id))@@NL@@			return false; | if (true)@@NL@@			return false;
~ rules: an interrupted bootstrap is not seen (X40) | worker/ha/decide.c | rule_interrupted, | 
~ rules: an earlier worker's job is not seen (X41) | worker/ha/decide.c | rule_orphan_job, | 
rules: an interrupted pg_rewind is not seen (X42) | worker/ha/repair/rewind.c | if (!f->valid || f->mark != PG_MARK_REWIND || s->m->rewind.state == REWIND_SUCCESS) | if (true)
rules: a task does not keep the other rules away (H) | worker/ha/decide.c | rule_task_running, | 
~ rules: a won key stays won after it was lost (X18) | worker/ha/decide.c | if (s->v->lock == LOCK_NONE || s->v->lock == LOCK_LOST)@@NL@@		m->leader.lock_won = false; | if (false)@@NL@@		m->leader.lock_won = false;
replica: nobody rewinds (F6) | worker/ha/replica/follow.c | if (rewind_step(s)) /* F6 */@@NL@@		return true; |  
crash: a handover that nobody confirmed goes on (X6; X72 behind it) | worker/ha/postgres/start.c | if (mode == DEMOTE_GRACEFUL && switchover_failed(s)) | if (false && switchover_failed(s)) | worker/ha/base/failover_key.c | if (!c->failover_present || s->paused || c->failover_candidate[0] | if (s->paused || !s->paused || c->failover_candidate[0]
~ crash: the key of one that stepped down stays (X7) | worker/ha/postgres/start.c | if (releases && s->has_lock) { | if (false) {
~ crash: nobody looks whether it diverged (B7) | worker/ha/postgres/start.c | if (rewind_check_wanted(s))@@NL@@			rewind_trigger(s); | (void)rewind_check_wanted;
pause: what is down is started (A16) | worker/ha/postgres/server_state.c | if (s->paused && pause_not_running(s))@@NL@@		return true; | (void)pause_not_running;
~ pause: a primary without the key is stopped (F3) | worker/ha/replica/follow.c | if (s->primary) {@@NL@@		plan_set_role(s, PG_ROLE_PRIMARY);@@NL@@		return | if (false) {@@NL@@		plan_set_role(s, PG_ROLE_PRIMARY);@@NL@@		return
sync: a list that is on its way is not waited for (X86) | worker/ha/sync/sync.c | if (s->v->ssn_on_its_way) { | if (false) {
sync: a standby enters /sync before a commit has waited (X280) | worker/ha/sync/sync_state.c | bool admits = commit_wait_admits_standbys(s, !qset_empty(&st->voters)); | bool admits = true;
sync: a promotion does not wait for the checkpointer (X280) | worker/ha/sync/around_promotion.c | return s->sync == SYNC_QUORUM | return false; return s->sync == SYNC_QUORUM
sync: a false LSN goes unnoticed (X281) | worker/ha/sync/commit_wait.c | if (sql->next_xid != w->next_xid && | if (false &&
replica: one that may have diverged streams (X282) | worker/ha/replica/follow.c | return str_eq(target, s->leader) ? upstream_hold(s) | return str_eq(target, s->leader) && false ? upstream_hold(s)
sync: node_count is off by one | worker/ha/sync/sync_state.c | if ((priority || member_is_never_elected(c->member)) && taken >= st->max_n) | if ((priority || member_is_never_elected(c->member)) && taken > st->max_n)
sync: one that caught up later counts as ready | worker/ha/sync/sync_state.c | bool ready = c->lsn >= m->sync.primary_flush_lsn; | bool ready = true;
sync: a potential standby counts as confirmed | worker/ha/sync/sync_state.c | (!priority || str_eq(c->sender->sync_state, "sync"))) | true)
~ sync: the votes of quorum mode stay for ever (X28) | worker/ha/sync/sync.c | else if (st->key_quorum > 0) | else if (false)
~ sync: a conflict settles an unanswered write | worker/ha/sync/sync.c | m->sync.unknown = s->r->outcome != HA_OUT_OK; | m->sync.unknown = s->r->outcome == HA_OUT_UNKNOWN;
sync: strict promotion lets commits through alone (X27 and X63 behind it) | worker/ha/sync/sync.c | int least = s->set->sync_strict || most > 0 ? 1 : 0; | int least = 0; | worker/ha/sync/sync.c | if (s->set->sync_strict && st.ssn.n == 0) | if (false) | worker/ha/sync/sync.c | if (s->sync == SYNC_OFF || !s->set->sync_strict || !s->v->sql->valid || | if (s->sync == SYNC_OFF || s->set || !s->v->sql->valid ||
keeper: failsafe lasts from the answer | worker/ha/lease/keeper_rules.c | k->failsafe_until_ms = ev->at_ms + k->ttl_ms; | k->failsafe_until_ms = now_ms + k->ttl_ms + k->ttl_ms / 3;
keeper: a key that vanished is given up at once | worker/ha/lease/keeper_rules.c | if (!keeper_may_regain( | if (true || !keeper_may_regain(
keeper: it sleeps through a renewal | worker/ha/lease/keeper_state.c | return min64(k->lease_ttl_ms / 3, k->loop_wait_ms); | return k->ttl_ms;
failsafe: a refusal counts as consent | worker/ha/lease/dcs_outage.c | if (s->r->outcome == HA_OUT_OK && s->r->failsafe_ok) | if (true)
~ failsafe: one that is not in the map holds on | worker/ha/failsafe/failsafe.c | !map_there(s) || !in_map(s, s->v->name)) | !map_there(s))
failsafe: whoever is not in the map may lead (D9) | worker/ha/failsafe/failsafe.c | return map_counts(s) && !in_map(s, name); | return false;
~ failsafe: the store is not asked (X54) | worker/ha/lease/dcs_outage.c | if (s->v->store != STORE_FAILING || | if (true ||
~ task: a promotion goes on without the key (H3) | worker/ha/postgres/task.c | if (task == TASK_PROMOTE && !s->v->task_promote_committed) { | if (false) {
~ task: a primary goes on in a task without the key (H4) | worker/ha/postgres/task.c | if (!writes)@@NL@@		return false; | if (true)@@NL@@		return false;
~ task: a pg_rewind is cut short when the key is lost | worker/ha/postgres/task.c | if (!s->pg_there && (task == TASK_REWIND | if (false && (task == TASK_REWIND
~ requests: the agent ends and leaves the key | worker/ha/requests/requests.c | if (s->has_lock)@@NL@@		plan_add(s, HA_RELEASE);@@NL@@	return shutdown_done | if (false)@@NL@@		plan_add(s, HA_RELEASE);@@NL@@	return shutdown_done
bootstrap: a failed one leaves /initialize | worker/ha/bootstrap/bootstrap.c | HA_MARK_FAILED);@@NL@@	plan_add(s, HA_CANCEL_INIT); | HA_MARK_FAILED); plan_add(s, HA_REREAD);
step: a promise by a quorum is read as one by each | worker/ha/base/facts.c | s->quorum_active = s->sync_active && | s->quorum_active = false && s->sync_active &&
race: a broken watchdog does not matter (D8, and G1 behind it) | worker/ha/election/race.c | if (found & LEAD_NO_WATCHDOG) | if (false) | worker/ha/leader/leader.c | if (s->r->outcome != HA_OUT_OK)@@NL@@		return no_watchdog(s); | (void)no_watchdog;
bootstrap: a published cluster is taken for a failed one (X45, twice) | worker/ha/bootstrap/bootstrap.c | if (s->m->bootstrap.publish_tried) | if (false) | worker/ha/bootstrap/bootstrap.c | || cluster_init_valid(s->c); | ;
~ bootstrap: members do not wait while it is not published (X46) | worker/ha/bootstrap/bootstrap.c | bool unpublished = s->c->init_present && s->c->init[0] == '\0'; | bool unpublished = false;
bootstrap: a directory is compared with an unfinished cluster (X46) | worker/ha/bootstrap/data_directory.c | if (bootstrap_awaited(s)) | if (false)
~ bootstrap: reinit copies a cluster that is not published (O) | worker/ha/requests/requests.c | if (!cluster_init_valid(s->c)) | if (false)
~ bootstrap: initialize is put over whatever is there (X49) | worker/ha/bootstrap/bootstrap.c | a->write_init.version = s->c->init_present ? s->c->init_version : 0; | a->write_init.version = 0;
~ bootstrap: a primary in use is taken for an unfinished one (X61) | worker/ha/bootstrap/interrupted.c | (bootstrap_open(s) && (!f->valid || marked(f) || !leads)); | bootstrap_open(s);
bootstrap: a voter is made from an old backup (X62) | worker/ha/bootstrap/bootstrap.c | if (s->sync_active && cluster_sync_matches(s->c, s->v->name)) | if (false)
bootstrap: one that had to stop is waited for (X30) | worker/ha/bootstrap/bootstrap.c | == TASK_DEMOTE && !b->running) | == TASK_DEMOTE)
~ leader: a promotion that was refused is not asked for a lease first (X67) | worker/ha/leader/leader.c | if (p->refused_ms != 0 && s->has_lock) | if (false)
leader: one that cannot be promoted keeps the key (X85) | worker/ha/leader/leader.c | if (!s->paused && !s->primary && s->m->promote.unable_count >= PROMOTE_TRIES) | if (false)
~ leader: a refused promotion is tried at once (X47) | worker/ha/leader/leader.c | if (s->m->promote.refused_ms != 0 && s->v->now_ms < again_ms) { | if (false) {
race: a vote from a later timeline counts (X68) | worker/ha/eligibility/peers.c | if (s->quorum_active && p->timeline > my_timeline(s)) { | if (false) {
~ handover: it begins before the leader is promoted (X11) | worker/ha/switchover/switchover.c | if (!s->primary && !s->starting && !s->standby)@@NL@@		return false;@@NL@@	/* A scheduled request | /* One that was due
handover: nobody looks whether a candidate receives WAL (X50) | worker/ha/switchover/candidate_ready.c | !receives_wal(s, p)) | (!receives_wal(s, p) && false))
handover: nobody looks whether a candidate reaches the DCS (X50) | worker/ha/switchover/candidate_ready.c | !m->reports_switchover | m->reports_switchover
~ handover: who led when it was asked for takes it for granted (X58) | worker/ha/election/manual_race.c | (!s->quorum_active || str_eq(s->c->sync_leader, s->v->name)); | (!s->quorum_active || true);
~ handover: the voters are not asked first (X59) | worker/ha/eligibility/successors.c | return !s->unlocked && c->failover_present && c->failover_candidate[0] | return false && !s->unlocked && c->failover_present && c->failover_candidate[0]
handover: in pause a candidate need not be in /sync (X69) | worker/ha/election/manual_race.c | (X69, S15). */@@NL@@		if (s->c->failover_leader[0] | */@@NL@@		if (false && s->c->failover_leader[0]
failsafe: strict mode waits for the store (X63) | worker/ha/lease/dcs_outage.c | 	sync_keep_strict(s);@@NL@@ | 	(void)s;@@NL@@
sync: strict mode waits for an answered renewal (X63) | worker/ha/sync/sync.c | 		sync_keep_strict(s);@@NL@@		sync_end_first_wait(s); | 		sync_end_first_wait(s);
sync: the wait for a first standby outlasts the DCS (X97) | worker/ha/lease/dcs_outage.c | 	sync_end_first_wait(s); | 	(void)0;
~ crash: the same number is the same timeline (X43) | worker/ha/repair/rewind.c | bool twin = s->m->rewind.twin && s->m->rewind.state == REWIND_CHECK; | bool twin = false;
~ crash: a copy of a leader that is not promoted is begun (X65) | worker/ha/repair/rewind.c | if (failed || !rewind_source_is_primary(s) || !cluster_init_valid(s->c)) | if (false)
promote: a number that others took is given again (X80) | common/model/cluster.c | return cluster_known_timeline(&others); | return 0;
race: the last leader is not waited for (X81) | worker/ha/election/race.c | if (last_leader_awaited(s)) | if (false)
race: the last leader is waited for without end (X81) | worker/ha/election/last_leader.c | if (now_ms >= until_ms) | if (false)
~ crash: a diverged member is not shown (X82) | worker/ha/repair/divergence.c | timeline_diverged(s, NULL) && | false &&
~ keeper: an adopted key is kept instead of released (X48) | worker/ha/lease/keeper_rules.c | if (k->phase == KEEPER_ADOPTING && k->key_version == 0)@@NL@@			k->key_version = k->adopt_version; | 
standby: a primary goes on in failsafe mode (F4) | worker/ha/lease/dcs_outage.c | if (s->standby)@@NL@@		return standby_demote_cut_off(s); | 
~ standby: a replica that is left behind never checks (F5) | worker/ha/replica/follow.c | remote_moved_on(s) || left_behind(s) | remote_moved_on(s)
standby: /failsafe loses a member of the old /sync (X93) | worker/ha/failsafe/failsafe.c | if (standby_keeps_failsafe(s)) | if (false)
~ standby: /sync of the old primary stays (X93) | worker/ha/leader/leader.c | standby_drop_sync(s); | 
~ standby: the old /history counts against the remote primary's data (X84) | worker/ha/eligibility/history_key.c | if (!m->rewind.before_remote.noted) | if (true)
upgrade: the old /history counts (X94) | worker/ha/bootstrap/manual_upgrade.c | !upgraded(s)) | true)
promotion: a stalled one keeps the key (X95) | worker/ha/outage/outage.c | if (promotion_hand_over(s)) | if (false)
outage: the limits never grow (X95, X98) | worker/ha/base/step_down.c | << s->m->leader.gave_way_count | << (s->m->leader.gave_way_count & 0)
outage: it has no bound (X98) | worker/ha/outage/outage.c | time_left_ms(s) <= 0; | time_left_ms(s) <= -1000000;
outage: unconfirmed renewals go on (X100) | worker/ha/outage/outage.c | return rests; | return false;
outage: a restart waits for the archiver (X99) | worker/ha/outage/outage.c | if (o->shut_down_ms == 0 | if (o->shut_down_ms >= 0
outage: a switchover that was cut short goes on (X6) | worker/ha/postgres/start.c | s->m->outage.stop_cut && | false &&
handover: a failover waits for a restart (E-M) | worker/ha/outage/failover_interrupt.c | return v->task != TASK_NONE || !s->pg_there; | return false;
demotion: a switchover releases the key in any case (S15) | worker/ha/switchover/demotion.c | hopeless ? DEMOTION_KEEP | hopeless ? DEMOTION_RELEASE
sync: a stalled standby stays (X96) | worker/ha/sync/stalled_standbys.c | return over; | return false;
sync: no change while a stop is prepared (V16) | worker/ha/postgres/task.c | return stops && | return false && stops &&
sync: a standby gets no time to reconnect (X97) | worker/ha/sync/sync_state.c | qset_add(&st->reconnecting, i); | continue;
sync: a stranger counts as the member (X92) | worker/ha/sync/sync_state.c | qset_add(&st->impersonated, i); | 
sync: a setting that was written once counts as in effect | worker/ha/sync/sync.c | s->v->now_ms - m->sync.ssn_asked_ms < SSN_RETRY_MS; | true;
race: a restarted standby trusts its replay LSN (X55) | worker/ha/election/race.c | if (found & LEAD_SILENT) { | if (!s->v->sql->valid) {
replica: an upstream that is down is followed (F2) | worker/ha/replica/follow.c | m->follow.upstream_left = true; | return;
restore: the primary stops although a failover has overtaken latest (X150) | worker/ha/cluster_ops/restore_rules.c | || r->timeline_fixed || | || !r->timeline_fixed ||
restore: the recovery of the copy ends while the primary runs (X151) | worker/ha/cluster_ops/restore_rules.c | if (op_step_aside(s, RULE_X151, false) || | if (
restore: the old data is used again (X153) | worker/ha/cluster_ops/restore_rules.c | if (part == RESTORE_PART_NEW || | if ((part == RESTORE_PART_OLD && !restore_has_copy(v, r)) || part == RESTORE_PART_NEW ||
~ restore: a second restore removes the copy that is to lead (X152) | worker/ha/cluster_ops/restore_rules.c | !op_gave_up(s, RESTORE_STEP_ACTIVATE, ACTIVATE_MS) | false
upgrade: a replica without the shutdown checkpoint aborts (X130) | worker/ha/cluster_ops/pg_upgrade_rules.c | if (complete || s->has_lock) | if (true)
upgrade: the kept replica follows at once (X132) | worker/ha/cluster_ops/pg_upgrade_rules.c | if (pgu_keeps(s->c, s->v->name)) | if (false)
operations: an abort in maintenance mode leaves the primary stopped | worker/ha/cluster_ops/driver.c | if (s->m->leader.stopped_by != s->op->task || | if (s->paused || s->m->leader.stopped_by != s->op->task ||
operations: an upgrade starts the primary that a restore has stopped | worker/ha/cluster_ops/driver.c | s->m->leader.stopped_by != s->op->task | s->m->leader.stopped_by == TASK_NONE
operations: a step of the previous worker is not waited for | worker/ha/cluster_ops/driver.c | s->v->proc == PG_PROC_FENCING || s->v->orphan_job) | s->v->proc == PG_PROC_FENCING)
operations: the outcomes of an earlier attempt count | worker/ha/cluster_ops/tracker.c | if (change == OP_NEW_ATTEMPT || t->kind | if (t->kind
~ slots: a slot is dropped on an incomplete list (X220) | worker/ha/slots/slot_drop.c | e->sql->slots_omitted > 0 | false
~ slots: an undeclared slot holds an emergency switchover (X325) | worker/ha/switchover/candidate_slots.c | (is_emergency(s) || | ((false && is_emergency(s)) ||
~ slots: an unused slot holds a switchover (X326) | worker/ha/switchover/candidate_slots.c | report->state == SLOT_UNREAD | false
stop: the order is ignored (X200) | worker/ha/stop/stop.c | if (!s->stopped || s->m->bootstrap.running | if (true || s->m->bootstrap.running
stop: the leader is stopped alone (X200) | worker/ha/base/facts.c | && !s->has_lock && !s->primary) | )
stop: a synchronous standby stops at once (X200) | worker/ha/stop/stop.c | wait_not_sync(s) || | false ||
stop: a slow shutdown is cut short (X200) | worker/ha/outage/outage.c | if (s->stopped) | if (false)
stop: standbys do not wait for the leader (X201) | worker/ha/stop/stop.c | if (!s->unlocked)@@NL@@ | if (false)@@NL@@ | worker/ha/stop/stop.c | if (awaits_last_wal(s)) | if (false && awaits_last_wal(s))
race: a planned stop is no reason to wait longer (X290) | worker/ha/election/last_leader.c | !s->sync_active && follows_planned_stop(s) && | false && follows_planned_stop(s) &&
race: a leader that is starting is not waited for (X291) | worker/ha/election/last_leader.c | if (last_leader_recovers(s) && | if (false && last_leader_recovers(s) &&
race: a restarted replica waits although the cluster has run (X290) | worker/ha/election/last_leader.c | && !another_was_there(s)); | && (another_was_there(s), true));
stop: the former leader is not waited for (X202) | worker/ha/election/race.c | if (stopped_leader_awaited(s)) | if (false)
stop: the former leader yields to a higher priority (X202) | worker/ha/eligibility/peers.c | if (str_eq(s->m->stop.leader, s->v->name)) | if (false)
stop: the former leader is waited for without a limit (X202) | worker/ha/election/last_leader.c | if (s->v->now_ms >= stop->started_ms + limit_ms) | limit_ms += 1000000; if (false)
site: the other site is not asked first (X260) | worker/ha/base/other_site.c | if (!other->linked || s->standby || s->primary) | if (true)
site: a superseded site elects a leader (X261) | worker/ha/base/other_site.c | return site_is_superseded(s->set, &s->v->site); | return site_is_superseded(s->set, &s->v->site) && s->primary;
site: a superseded primary keeps running (X262) | worker/ha/base/other_site.c | !(begins || (s->primary && !s->paused)) | !begins
stop: the former leader always starts as a standby (X203) | worker/ha/stop/resume.c | if (!may_resume(s))@@NL@@ | if (true)@@NL@@
stop: the former leader resumes although another has led (X203) | worker/ha/stop/resume.c | && nobody_has_led_since(s); | && (nobody_has_led_since(s) || true);
ROWS
}

trim() {
	local v=$1
	v=${v#"${v%%[![:blank:]]*}"}
	printf '%s' "${v%"${v##*[![:blank:]]}"}"
}

apply() { # file from to
	FROM=${2//@@NL@@/$'\n'} TO=${3//@@NL@@/$'\n'} perl -0777 -i -pe '
		BEGIN { $f = $ENV{FROM}; $t = $ENV{TO}; $t =~ s/\\\|/|/g; }
		my $i = index($_, $f);
		if ($i >= 0) { substr($_, $i, length $f) = $t; $done = 1; }
		END { exit($done ? 0 : 3); }' "$1"
}

restore() { # a new time stamp: it is compiled again
	local f
	for f in "${changed[@]}"; do cp "$work/original/$f" "$work/$f"; done
}

total=0 caught=0 bad=0
while IFS= read -r row; do
	# " | " separates; a text may hold "||".
	IFS=$'\x1f' read -r -a part < <(printf '%s\n' "${row// | /$'\x1f'}")
	name=$(trim "${part[0]}")
	[ -n "$only" ] && [[ $name != *"$only"* ]] && continue
	total=$((total + 1))
	changed=() missing=
	for ((i = 1; i < ${#part[@]}; i += 3)); do
		file=$(trim "${part[i]}")
		changed+=("$file")
		(cd "$work" && apply "$file" "${part[i + 1]}" "${part[i + 2]:-}") || missing=$file
	done
	if [ -n "$missing" ]; then
		printf '%-58s TEXT NOT FOUND in %s\n' "$name" "$missing"
		bad=$((bad + 1))
		restore
		continue
	fi
	if ! make -C "$work" --no-print-directory -s B="$build" SAN=0 WARN=-w sim-bin >"$work/log" 2>&1; then
		printf '%-58s DOES NOT COMPILE\n' "$name"
		bad=$((bad + 1))
	else
		result=$(cd "$work" && timeout 900 "$build/tests/sim/sim" --until-caught "$max" 2>&1 | tail -1)
		[ -n "$result" ] || result="TIMED OUT, OR CRASHED"
		case $result in
		caught* | *INVARIANT* | *invariant*) caught=$((caught + 1)) ;;
		*) [[ $name == "~"* ]] || bad=$((bad + 1)) ;;
		esac
		printf '%-58s %s\n' "$name" "${result:0:110}"
	fi
	restore
done < <(table)
echo "mutations: $caught of $total caught"
[ "$bad" -eq 0 ]

"""The faults. Each waits for a whole cluster, and returns when all clients commit again."""
import os
import random
import signal
import time
from dataclasses import dataclass, field

from basics.util import alive, descendants, wait_until
from failures.paused_machine import pause_machine, processes_of
from features.one_address import holders
from features.short_lease import short_lease_of
from namespaces.machines import Machine

from .application import Application
from .cluster import BOUND_S, Cluster

PROMOTION, ADDRESS = "until the promotion", "from the promotion to the address"
PAUSE_S = 2
STALLS_S = (1, 1.5, 2, 3, 4, 5)


@dataclass
class Outcome:
    seconds: dict[str, float] = field(default_factory=dict)  # by client, and PROMOTION and ADDRESS
    lease_ms: int | None = None
    facts: list[str] = field(default_factory=list)  # the table counts each
    failovers: int | None = None  # of a fault that should cause none
    errors: int | None = None  # the same for errors of the clients


def random_moment() -> None:
    """A fault falls anywhere between two renewals of a lease, and after the server has acknowledged the waiting clients' packets."""
    time.sleep(random.uniform(0.25, 1.25))


def holder_of(c: Cluster) -> Machine:
    return wait_until(lambda: holders(c.machines), BOUND_S, "a member has the address", every=0.2)[0]


def prepare(c: Cluster, app: Application, leader: Machine) -> Outcome:
    """The agents move the leadership of etcd off the machines of the primary and the address too, but at most once a minute."""
    c.place_etcd_leader([m for m in c.others(leader) if m not in holders(c.machines)])
    outcome = Outcome(lease_ms=c.arm(leader))
    app.wait_commits()
    return outcome


def cut_power(c: Cluster, app: Application, leader: Machine, lost: Machine, leads_etcd: bool) -> tuple[Outcome, float]:
    """Also returns the time of the cut. The machine stays off."""
    outcome = prepare(c, app, leader)
    outcome.facts += ["had the address"] * (holders(c.machines) == [lost])
    outcome.facts += ["led etcd"] * (leads_etcd or c.etcd_leader() is lost)
    with app.waiting_for_results(leader):
        random_moment()
        if leads_etcd:
            c.place_etcd_leader([lost])
        cut_at = time.time()
        lost.power_off()
    outcome.seconds = app.times_without_writes(cut_at, with_waiters=True, lost=lost)
    return outcome, cut_at


def lose_leader(c: Cluster, app: Application) -> Outcome:
    leader = c.wait_whole()
    if c.row.vip and (holder := holder_of(c)) is not leader:
        c.switch_over(leader, holder)
        leader = c.wait_whole()
    outcome, cut_at = cut_power(c, app, leader, leader, c.row.etcd_leader)
    promoted_at = c.last_promotion()
    assert promoted_at > cut_at, f"the clients commit, and no log has a promotion after the loss of {leader.name}"
    outcome.seconds[PROMOTION] = promoted_at - cut_at
    if c.row.vip:
        outcome.seconds[ADDRESS] = c.addresses.spans[-1][1] - promoted_at
    c.boot(leader)
    return outcome


def lose_holder(c: Cluster, app: Application) -> Outcome:
    """The address stays where it is in a switchover, so that is how it comes to be on a replica."""
    leader, lost = c.wait_whole(), holder_of(c)
    if lost is leader:
        c.switch_over(leader, random.choice(c.others(leader)))
        leader = c.wait_whole()
    since = c.last_promotion()
    outcome, _ = cut_power(c, app, leader, lost, c.row.etcd_leader)
    outcome.failovers = int(c.last_promotion() != since)
    c.boot(lost)
    return outcome


def lose_etcd_leader(c: Cluster, app: Application) -> Outcome:
    """A replica is lost until its key has expired, and so would have the leader's without a renewal."""
    leader, since = c.wait_whole(), c.last_promotion()
    lost = c.place_etcd_leader(c.others(leader))
    outcome, cut_at = cut_power(c, app, leader, lost, True)
    wait_until(lambda: len(leader.members()) == 2, BOUND_S, "the member key of the replica expires", every=0.5)
    outcome.seconds = app.times_without_writes(cut_at, with_waiters=True, lost=lost)
    outcome.failovers = int(c.last_promotion() != since)
    c.boot(lost)
    return outcome


def switch_over(c: Cluster, app: Application) -> Outcome:
    leader = c.wait_whole()
    app.wait_commits()
    random_moment()
    errors, began = app.errors(), time.time()
    c.switch_over(leader, c.machines[leader.number % len(c.machines)])
    seconds = app.times_without_writes(began)
    return Outcome(seconds, errors=app.errors() - errors if c.row.pooler else None)


def postmaster_of(m: Machine) -> int:
    def is_postgres(pid: int) -> bool:
        try:
            return os.path.basename(os.readlink(f"/proc/{pid}/exe")) == "postgres"
        except OSError:
            return False
    return next(filter(is_postgres, processes_of(m)))


def kill_postmaster(c: Cluster, app: Application) -> Outcome:
    leader = c.wait_whole()
    prepare(c, app, leader)
    random_moment()
    postmaster = postmaster_of(leader)
    backends, began = descendants(postmaster), time.time()
    os.kill(postmaster, signal.SIGKILL)
    # A backend can commit until it notices.
    wait_until(lambda: not any(map(alive, backends)), BOUND_S, "the backends of the killed postmaster exit", every=0.05)
    return Outcome(app.times_without_writes(began))


def has_settled(leader: Machine) -> dict | None:
    state = short_lease_of(leader)
    return state if state and (state["active"] or state["lease_ms"] is None) else None


def stall(c: Cluster, app: Application, leader: Machine, seconds: float) -> Outcome:
    """A primary that is killed and started again counts as a failover too."""
    random_moment()
    since, began = c.last_promotion(), time.time()
    pause_machine(leader, seconds)
    # A fence, a vote or a promotion may follow the pause. None can once the leader has a new short lease, or has none by its own choice.
    app.wait_commits()
    wait_until(lambda: has_settled(c.wait_whole()), BOUND_S, "the short lease is in effect, or off", every=0.3)
    return Outcome(app.times_without_writes(began), failovers=int(c.last_promotion() != since))


def pause_leader(c: Cluster, app: Application) -> Outcome:
    leader = c.wait_whole()
    lease_ms = prepare(c, app, leader).lease_ms
    outcome = stall(c, app, leader, PAUSE_S)
    outcome.lease_ms = lease_ms
    return outcome


def tuned_lease_ms(leader: Machine) -> int | None:
    """A stall that found the short lease suspended would be harmless, so this waits until it is in effect, or has turned itself off."""
    return wait_until(lambda: has_settled(leader), BOUND_S, "the short lease is in effect, or off", every=0.3)["lease_ms"]


def stall_repeatedly(c: Cluster, app: Application) -> Outcome:
    """One series, in which the cluster is left to tune itself. The stalls come in random order."""
    outcome = prepare(c, app, c.wait_whole())
    outcome.failovers, story = 0, []
    for seconds in random.sample(STALLS_S, len(STALLS_S)):
        leader = c.wait_whole()
        lease_ms = tuned_lease_ms(leader)
        one = stall(c, app, leader, seconds)
        outcome.failovers += one.failovers
        outcome.seconds = {name: max(gap, outcome.seconds.get(name, 0)) for name, gap in one.seconds.items()}
        story.append(f"{seconds:g} s at {lease_ms or 'no'} ms" + " (failover)" * one.failovers)
    c.notes.append("stalls, and the short lease that each found: " + ", ".join(story))
    return outcome

"""The situations of outages.py. Each function gets a running cluster of either program, led by n0, and prepares its fault. It causes the
fault inside `with measure()`, and may return a remark for the report."""
import shutil
import signal
import subprocess
import time
from dataclasses import dataclass, field
from typing import Any, Callable, ContextManager, Optional

from failures.blocking_archive import ArchiveMember
from members.cluster import Cluster, Member
from failures.faults import kill
from features.major_upgrade import pg_upgrade
from outage_clients import Clients, stuck_consumer
from members.sync_key import promise
from basics.util import freeze, wait_until

TTL = 30
DEFAULT_TIMINGS = {"ttl": TTL, "loop_wait": 10, "retry_timeout": 10}
START_S = 240
Measure = Callable[..., ContextManager[Clients]]


@dataclass
class Row:
    title: str
    bound_s: float
    cause: Callable[[Cluster, Measure], Optional[str]]
    members: int = 3
    member: type = Member
    dcs: dict[str, Any] = field(default_factory=dict)


def start_cluster(c: Cluster) -> None:
    """With more patience than Cluster.start(): several clusters start at once, and Patroni needs some HA cycles of 10 s for it."""
    first, *others = c.members
    first.start()
    wait_until(lambda: c.store.get("initialize") and c.leader() is first and first.is_primary(), START_S, "n0 leads", every=0.5)
    for m in others:
        m.start()
    for m in others:
        wait_until(m.streams_from_somebody, START_S, m.name + " streams", every=0.5)


def drop_packets(*ports: int) -> None:
    """In the network namespace of this cluster. They are dropped on input, so that the sender gets no error, as with a real cut."""
    listed = "{ %s }" % ", ".join(map(str, ports))
    rules = "table ip cut { chain input { type filter hook input priority 0; tcp sport %s drop; tcp dport %s drop; }; }" % (listed, listed)
    subprocess.run(["nft", "-f", "-"], input=rules, text=True, check=True, timeout=30)


def replication_port(leader: Member, replica: Member) -> int:
    return leader.sql("SELECT client_port FROM pg_stat_replication WHERE application_name = '%s'" % replica.name)[0][0]


def switch_over(old: Member, new: Member) -> str:
    code, text = old.status("/switchover", "POST", {"leader": old.name, "candidate": new.name}, 60)
    return "%d %s" % (code, text.strip())


def dead_replica(c: Cluster) -> None:
    n0, _, n2 = c.members
    drop_packets(replication_port(n0, n2), n2.pg, n2.rest)
    n2.kill_all()


def stalled_consumer(c: Cluster) -> None:
    c.members[0].sql("SELECT pg_create_logical_replication_slot('cdc', 'test_decoding')")
    stuck_consumer(c.members[0], "cdc")


def switchover_with(obstacle: Callable[[Cluster], None]) -> Callable[[Cluster, Measure], str]:
    def cause(c: Cluster, measure: Measure) -> str:
        with measure():
            obstacle(c)
            return switch_over(*c.members[:2])
    return cause


def demotion_with(obstacle: Callable[[Cluster], None]) -> Callable[[Cluster, Measure], None]:
    """The DCS is unreachable until the leader begins to stop PostgreSQL."""
    def cause(c: Cluster, measure: Measure) -> None:
        n0 = c.members[0]
        with measure():
            obstacle(c)
            freeze(c.store.proc.pid)
            wait_until(lambda: "received fast shutdown request" in n0.proc.text(), 2 * TTL, "the leader stops PostgreSQL", every=0.1)
            c.store.proc.signal(signal.SIGCONT)
    return cause


def stuck_promotion(c: Cluster, measure: Measure) -> None:
    """The leader key is deleted, so that its expiry is not part of the figure."""
    n0, n1, _ = c.members
    with measure() as clients:
        # With equal LSNs the priority of n1 decides the leader race.
        with clients.held():
            lsn = n0.sql("SELECT pg_current_wal_flush_lsn()")[0][0]
            for m in c.others(n0):
                wait_until(lambda: m.sql("SELECT pg_last_wal_replay_lsn() >= '%s'" % lsn)[0][0], 30, m.name + " has all WAL")
            open(n1.block, "w").close()
            n0.kill_all()
            c.store.delete("leader")
        wait_until(lambda: c.store.get("leader") == n1.name, TTL, "n1 takes the leader key", every=0.2)


def synchronous_standby(c: Cluster) -> Member:
    name = wait_until(lambda: promise(c)[1], 60, "a standby is synchronous", every=0.2)[0]
    return next(m for m in c.members if m.name == name)


def cut_synchronous_standby(c: Cluster, measure: Measure) -> None:
    synchronous_standby(c)
    with measure():
        drop_packets(replication_port(c.members[0], synchronous_standby(c)))


def cut_candidate(c: Cluster, measure: Measure) -> str:
    n0, n1, _ = c.members
    with measure() as clients:
        drop_packets(replication_port(n0, n1))
        clients.wait_acks(10)
        return switch_over(n0, n1)


def crashes_then_death(c: Cluster, measure: Measure) -> None:
    """The figure counts from the loss of the host, as for any other."""
    n0 = c.members[0]
    walwriter = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'"
    synchronous_standby(c)
    with measure() as clients:
        pid = n0.sql(walwriter)[0][0]
        for _ in range(2):
            kill(pid)
            pid = wait_until(lambda: [p for p, in n0.try_sql(walwriter) or [] if p != pid], 30, "crash recovery ends", every=0.1)[0]
        # A change of the configuration starts an HA cycle before the standby has reconnected. Else that is left to chance.
        n0.status("/config", "PATCH", {"maximum_lag_on_failover": 2097152})
        time.sleep(1.5)
        n0.kill_all()
        clients.count_from_now()


def major_upgrade(c: Cluster, measure: Measure) -> None:
    """The figure counts from the start of the agent on the upgraded primary."""
    n0, n1 = c.members
    switch_over(n0, n1)
    c.wait_leader(60, but=n0)
    wait_until(lambda: c.store.json("history"), 60, "the promotion is in /history", every=0.2)
    for m in (n0, n1):
        m.stop()
    pg_upgrade(n1)
    shutil.rmtree(n0.dir + "/data")
    c.store.delete("initialize")
    with measure(writing=False):
        n1.start()


LOGICAL = {"ignore_slots": [{"name": "cdc"}], "postgresql": {"use_pg_rewind": True, "parameters": {"wal_level": "logical"}}}
SYNCHRONOUS = {"synchronous_mode": True}
# The faults begin in this order, so the rows that take longest come first.
ROWS = {
    "demotion-replica": Row("demotion without the DCS; a replica is dead", 5, demotion_with(dead_replica)),
    "demotion-consumer": Row("demotion without the DCS; a logical consumer is stuck", 5, demotion_with(stalled_consumer), dcs=LOGICAL),
    "crashes": Row("the primary crashes twice, then its host dies", TTL + 2, crashes_then_death, members=2, dcs=SYNCHRONOUS),
    "promotion": Row("a promotion does not finish", TTL / 2, stuck_promotion, member=ArchiveMember),
    "sync-standby": Row("the synchronous standby is cut from the leader", TTL / 3, cut_synchronous_standby, dcs=SYNCHRONOUS),
    "switchover-consumer": Row("switchover; a logical consumer is stuck", 5, switchover_with(stalled_consumer), dcs=LOGICAL),
    "switchover-replica": Row("switchover; another replica is dead", 5, switchover_with(dead_replica)),
    "candidate": Row("switchover to a candidate that is cut from the leader", 3, cut_candidate),
    "upgrade": Row("start after pg_upgrade, with /initialize deleted", 3, major_upgrade, members=2),
}

"""What the faults need of a cluster on three machines, whether pgregent or Patroni runs it."""
import abc
import contextlib
import datetime
import random
import re

from basics.util import PG_USER, wait_until
from features.one_address import AddressLog
from namespaces.machines import Machine

from .application import Access
from .rows import Row

BOUND_S = 240
AS_POSTGRES = ["setpriv", "--reuid", PG_USER, "--regid", PG_USER, "--init-groups"]
# A primary still lists a lost standby for a while, so each server is asked for itself.
PART = """SELECT CASE WHEN pg_is_in_recovery() THEN (SELECT status FROM pg_stat_wal_receiver) ELSE
(SELECT 'leads ' || count(DISTINCT application_name) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum') END"""
PRIMARY_IS_READY = re.compile(r"^(\S+ \S+) UTC .*system is ready to accept connections", re.M)


def part_of(m: Machine) -> str:
    return m.run(*AS_POSTGRES, "psql", "-XAtq", "-h", "/run/postgresql", "-c", PART).stdout.strip()


class Cluster(abc.ABC):
    def __init__(self, machines: list[Machine], row: Row) -> None:
        self.machines, self.row, self.addresses = machines, row, AddressLog()
        self.notes: list[str] = []
        self.histories_written = 0

    @abc.abstractmethod
    def create(self) -> None: ...

    @abc.abstractmethod
    def access(self, stack: contextlib.ExitStack, work: str) -> Access:
        """Starts what the application needs on its own machine."""

    @abc.abstractmethod
    def start_agent(self, m: Machine) -> None: ...

    @abc.abstractmethod
    def etcdctl(self, m: Machine, *words: str) -> str:
        """Asks the etcd on this machine. The result is JSON, and empty after an error."""

    @abc.abstractmethod
    def request_switchover(self, leader: Machine, successor: Machine) -> str: ...

    def arm(self, leader: Machine) -> int | None:
        """Waits until the leader would be replaced as soon as the row allows. Returns the length of its short lease in ms."""
        return None

    def others(self, m: Machine) -> list[Machine]:
        return [other for other in self.machines if other is not m]

    def boot(self, m: Machine) -> None:
        m.power_on()
        self.addresses.watch(m)
        self.start_agent(m)

    def wait_whole(self) -> Machine:
        """Returns the leader, when it has two quorum standbys and all etcd members follow one leader."""
        parts: dict[Machine, str] = {}

        def replicates() -> bool:
            parts.update({m: part_of(m) for m in self.machines})
            return sorted(parts.values()) == ["leads 2", "streaming", "streaming"]
        wait_until(replicates, BOUND_S, lambda: f"a leader with two quorum standbys: {list(parts.values())}", every=0.2)
        wait_until(lambda: all(self.etcdctl(m, "get", "/") for m in self.machines), BOUND_S, "each etcd member serves a read", every=0.2)
        return max(parts, key=lambda m: parts[m] != "streaming")

    def etcd_header(self, m: Machine) -> tuple[int, int]:
        """The IDs of this machine's etcd member and of its leader; 0 if they are not known."""
        status = self.etcdctl(m, "endpoint", "status")
        own, leader = (int(found[1]) if (found := re.search(rf'"{name}":(\d+)', status)) else 0 for name in ("member_id", "leader"))
        return own, leader

    def etcd_leader(self) -> Machine:
        def leads(m: Machine) -> bool:
            own, leader = self.etcd_header(m)
            return own == leader != 0
        return wait_until(lambda: next(filter(leads, self.machines), None), BOUND_S, "etcd has a leader", every=0.2)

    def place_etcd_leader(self, allowed: list[Machine]) -> Machine:
        def placed() -> Machine | None:
            if (present := self.etcd_leader()) in allowed:
                return present
            self.etcdctl(present, "move-leader", f"{self.etcd_header(random.choice(allowed))[0]:x}")
            return None
        return wait_until(placed, BOUND_S, f"one of {[m.name for m in allowed]} leads etcd")

    def switch_over(self, leader: Machine, successor: Machine) -> None:
        """A request is refused while the DCS still has the successor's state from before its last start."""
        said = []

        def done() -> bool:
            said.append(self.request_switchover(leader, successor))
            return "Successfully" in said[-1]
        wait_until(done, BOUND_S, lambda: "a switchover: " + said[-1], every=0.5)

    def last_promotion(self) -> float:
        times = [stamp for m in self.machines for stamp in PRIMARY_IS_READY.findall(m.logged())]
        return datetime.datetime.fromisoformat(max(times) + "+00:00").timestamp()

"""The faults. Each one starts on a healthy cluster, and has removed its rules and started its hosts again when it returns.
Hosts are chosen by role, so that a seed gives the same faults whichever member wins an election."""
import contextlib
import random
import threading
import time
from typing import Iterator

from basics import util

from .clients import PG_PORT, REST_PORT, health_of
from .dcs import request
from .hosts import Drop, Host
from .judge import Promise, Span, stall_bound
from .members import Cluster, short_lease_of

# The name of each fault, which is a method of Fault, and how often it is drawn.
WEIGHTS = {"isolation": 3, "one_direction": 2, "bridge": 2, "port": 5, "loss": 2, "flapping": 2, "power_cut": 3, "freeze": 2, "switchover": 3,
           "dcs_outage": 1, "power_cut_and_dcs_outage": 1, "blackout": 0.5, "kill": 6, "kill_in_dcs_outage": 1, "maintenance": 1,
           "near_expiry": 6}
WITH_VIP = ("kill", "kill_in_dcs_outage", "maintenance")  # without a virtual IP, only if they are asked for
WITH_AUTO = ("near_expiry",)  # the same without fast_failover: auto
HELPERS = ["pgregent-worker", "pgregent-vip", "pgregent-api", "pgregent-files", "pgregent-deadman"]
NO_STANDBY = "the leader has no reliable connection to any standby"
NO_MAJORITY = "the DCS has no majority"
FAILSAFE_WAIT = "in failsafe mode the former leader waits for one ttl after its boot"
DCS_BACK_S = 60
HOLD_BOUNDS = 4  # the DCS may elect again and again for as long as a fault lasts


def both_ways(host: Host, peers: list[Host], ports: tuple[int, ...] = (), percent: int = 100) -> list[Drop]:
    return [Drop(a, b, ports, percent) for peer in peers if peer is not host for a, b in ((host, peer), (peer, host))]


class Fault:
    def __init__(self, cluster: Cluster, number: int) -> None:
        self.cluster, self.setup = cluster, cluster.setup
        self.rng = random.Random(f"{self.setup.seed} {self.setup.store} {self.setup.mode} {number}")
        kinds = self.setup.kinds or [kind for kind in WEIGHTS
                                     if (self.setup.vip or kind not in WITH_VIP) and (self.setup.tunes or kind not in WITH_AUTO)]
        self.kind = self.rng.choices(kinds, [WEIGHTS[k] for k in kinds])[0]
        self.leader, *self.standbys = cluster.roles
        self.host = self.rng.choices(cluster.roles, (5, 3, 2))[0]
        # A short fault ends at any moment up to the end of the lease. A long one lasts until the cluster has coped with it.
        self.short_s = self.rng.uniform(0.5, self.setup.lease + 1) if self.rng.random() < 0.35 else 0.0
        # With auto the DCS leases are longer than ttl. To save time, only some of the long faults outlast them.
        self.long_s = (self.setup.longest_ttl if self.setup.tunes and self.rng.random() < 0.25 else self.setup.lease) + 2
        self.excused: list[Span] = []
        self.frozen: list[Span] = []
        self.promise: Promise | None = None
        self.request: threading.Thread | None = None
        self.response = ""
        self.keeps_address = False

    def inject(self) -> str:
        """Returns a description."""
        begin = time.monotonic()
        text = getattr(self, self.kind)()
        self.cluster.switch.drop([])
        text += f", {time.monotonic() - begin:.1f} s"
        if self.request:
            self.request.join()
        return text + self.response

    def name(self, host: Host) -> str:
        if host not in self.cluster.members:
            return "the control plane"
        synchronous = host is self.standbys[0] and self.setup.mode in ("sync", "strict")
        return ("leader " if host is self.leader else "sync standby " if synchronous else "standby ") + host.name

    def others(self) -> list[Host]:
        return [host for host in self.cluster.roles + self.cluster.hosts[3:] if host is not self.host]

    def hold(self, excused: bool = False) -> None:
        """A long fault that ended before writes resume would hide a stall, so it lasts until the bound is clearly exceeded."""
        time.sleep(self.short_s or self.long_s)
        limit_s = stall_bound(self.setup.store, self.setup.longest_ttl, True) + self.setup.busy_s + 5
        clients = self.cluster.clients
        while not self.short_s and not excused and 0.5 < clients.silent_s() < HOLD_BOUNDS * limit_s:
            last_commit = clients.commits[-1].got
            if clients.expired(max([last_commit] + [e.end for e in self.cluster.dcs_watch.elections_since(last_commit)]), limit_s):
                return
            time.sleep(0.1)

    @contextlib.contextmanager
    def excuse(self, reason: str) -> Iterator[None]:
        begin = time.monotonic()
        yield
        if reason:
            self.excused.append(Span(begin, time.monotonic(), reason))

    def without_standby(self) -> str:
        """The excuse for a fault that impairs both replication connections of a leader that can keep its key."""
        return NO_STANDBY if self.setup.synchronous and self.host is self.leader else ""

    def cut(self, drops: list[Drop], reason: str = "") -> None:
        with self.excuse(reason):
            self.cluster.switch.drop(drops)
            self.hold(bool(reason))

    def wait_for_dcs(self) -> None:
        end = time.monotonic() + DCS_BACK_S
        running = [host for host in self.cluster.dcs.servers if host.unshare]
        while not all(self.cluster.dcs.serves(host) for host in running) and time.monotonic() < end:
            time.sleep(0.2)

    def drop_dcs(self) -> None:
        self.cluster.switch.drop([Drop(a, b, self.cluster.dcs.ports) for a in self.cluster.hosts for b in self.cluster.hosts if a is not b])

    def cut_dcs(self, reason: str) -> None:
        with self.excuse(reason):
            self.drop_dcs()
            self.hold(bool(reason))
            self.cluster.switch.drop([])
            self.wait_for_dcs()

    def isolation(self) -> str:
        self.cut(both_ways(self.host, self.others()))
        return f"isolation of {self.name(self.host)}"

    def one_direction(self) -> str:
        outgoing = self.rng.random() < 0.5
        self.cut([Drop(self.host, peer) if outgoing else Drop(peer, self.host) for peer in self.others()])
        return f"all packets {'from' if outgoing else 'to'} {self.name(self.host)} dropped"

    def bridge(self) -> str:
        """Two hosts cannot reach each other, and both reach the third."""
        peer = self.rng.choice(self.others())
        self.cut(both_ways(self.host, [peer]))
        return f"link between {self.name(self.host)} and {self.name(peer)} cut"

    def draw_port(self) -> tuple[str, tuple[int, ...]]:
        return self.rng.choices([("PostgreSQL", (PG_PORT,)), ("REST", (REST_PORT,)), ("DCS", self.cluster.dcs.ports)], (3, 1, 3))[0]

    def port(self) -> str:
        service, ports = self.draw_port()
        peers = [self.rng.choice(self.others()[:2])] if service != "DCS" and self.rng.random() < 0.5 else self.others()
        self.cut(both_ways(self.host, peers, ports), self.without_standby() if service == "PostgreSQL" and len(peers) > 1 else "")
        return f"{service} port cut between {self.name(self.host)} and {self.name(peers[0]) if len(peers) == 1 else 'all others'}"

    def loss(self) -> str:
        percent = self.rng.choice((5, 15, 30, 50))
        self.cut(both_ways(self.host, self.others(), percent=percent), self.without_standby())
        return f"{percent} % packet loss at {self.name(self.host)}"

    def flapping(self) -> str:
        down_s, up_s = self.rng.uniform(0.3, self.setup.lease / 2), self.rng.uniform(0.3, 1.5)
        times = max(2, round((self.setup.lease + 2) / (down_s + up_s)))
        with self.excuse(self.without_standby()):
            for left in reversed(range(times)):
                self.cluster.switch.drop(both_ways(self.host, self.others()))
                time.sleep(down_s)
                self.cluster.switch.drop([])
                time.sleep(up_s if left else 0)
        return f"link of {self.name(self.host)} {times} times down for {down_s:.1f} s and up for {up_s:.1f} s"

    def power_cut(self) -> str:
        health = health_of(self.rng.choice(self.cluster.roles)) if self.host is self.leader and not self.short_s else {}
        begin = time.monotonic()
        self.host.power_off()
        self.hold()
        if health and health["failover"]["ok"]:
            self.promise = Promise(self.host.name, begin, time.monotonic(), health["data_loss"]["synchronous"])
        if self.setup.failsafe and self.short_s and self.host is self.leader:
            self.excused.append(Span(begin, time.monotonic(), FAILSAFE_WAIT))
        self.host.power_on()
        return f"power cut of {self.name(self.host)}" + (' after "Failover: yes"' if self.promise else "")

    def freeze(self) -> str:
        """The kernel of a frozen container still acknowledges packets, and that of a frozen VM does not."""
        machine = self.rng.random() < 0.5
        self.cluster.switch.drop(both_ways(self.host, self.others()) if machine else [])
        begin = time.monotonic()
        self.host.freeze()
        self.hold()
        self.cluster.switch.drop([])
        self.frozen.append(Span(begin, time.monotonic(), self.host.name))
        self.host.thaw()
        return f"freeze of {self.name(self.host)} as a {'VM' if machine else 'container'}"

    def near_expiry(self) -> str:
        """The leader stalls for about its short lease, which raises the value. A power cut may follow before all members know the new one."""
        lease_ms = short_lease_of(self.leader).get("lease_ms") or 1000 * self.setup.lease
        self.host, self.short_s = self.leader, self.rng.uniform(0.3, 1.1) * lease_ms / 1000
        text = f"{self.rng.choice((self.freeze, self.isolation))()} for {self.short_s:.1f} s"
        self.cluster.switch.drop([])
        if self.rng.random() < 0.5:
            time.sleep(self.rng.uniform(0, 0.5))
            self.short_s = self.rng.uniform(0.5, self.setup.lease + 1)
            text += ", then " + self.power_cut()
        return text

    def switchover(self) -> str:
        """A standby is cut off, and up to 2 s later the leader is asked to switch over to it or to the other standby."""
        self.host = self.rng.choice(self.standbys)
        candidate = self.standbys[0] if self.setup.mode in ("sync", "strict") else self.rng.choice(self.standbys)
        service, ports = self.draw_port() if self.rng.random() < 0.7 else ("every", ())
        self.cluster.switch.drop(both_ways(self.host, self.others(), ports))
        time.sleep(self.rng.uniform(0, 2))

        def ask() -> None:
            status, text = request(self.leader, REST_PORT, "/switchover", {"leader": self.leader.name, "candidate": candidate.name}, timeout=60)
            self.response = f" ({status} {str(text).strip()[:70]})"
        self.request = threading.Thread(target=ask, daemon=True)
        self.request.start()
        self.hold()
        return f"switchover to {candidate.name} with {service} port of {self.name(self.host)} cut"

    def dcs_outage(self) -> str:
        self.keeps_address = self.setup.failsafe
        self.cut_dcs("" if self.setup.failsafe else NO_MAJORITY)
        return "DCS ports cut between all hosts"

    def kill(self) -> str:
        """The machine keeps running, so only the kernel can remove the address of an agent that stays dead."""
        helpers, alone = HELPERS, [["pgregent-worker"], ["pgregent-vip"]]
        if self.setup.fast_failover:
            helpers, alone = [*helpers, "pgregent-heartbeat"], [*alone, ["pgregent-heartbeat"]]
        programs = self.rng.choice([*alone, self.rng.sample(helpers, 2), ["pgregent"], ["pgregent", *helpers], ["pgregent", *helpers]])
        self.keeps_address = programs in (["pgregent-worker"], ["pgregent-vip"])
        self.host.kill(programs)
        self.hold()
        if "pgregent" in programs:
            self.host.restart_agent()
        return f"kill of {'the whole agent' if len(programs) > 2 else ' and '.join(programs)} on {self.name(self.host)}"

    def kill_in_dcs_outage(self) -> str:
        """In failsafe mode the next worker has to keep the primary and its address without having read the DCS."""
        self.short_s, self.keeps_address = 0.0, self.setup.failsafe
        program = self.rng.choice(["pgregent-worker", "pgregent-worker", "pgregent-vip"])
        with self.excuse("" if self.setup.failsafe else NO_MAJORITY):
            self.drop_dcs()
            time.sleep(self.setup.lease)
            self.leader.kill([program])
            self.cut_dcs("" if self.setup.failsafe else NO_MAJORITY)
        return f"DCS ports cut between all hosts, and then kill of {program} on {self.name(self.leader)}"

    def set_pause(self, on: bool) -> None:
        """A server of the DCS may still be catching up after an outage."""
        def applied() -> bool:
            request(self.leader, REST_PORT, "/config", {"pause": on}, "PATCH", timeout=10)
            answers = [request(host, REST_PORT, "/patroni", timeout=5)[1] for host in self.cluster.members]
            return all(isinstance(answer, dict) and answer.get("pause", False) == on for answer in answers)
        util.wait_until(applied, DCS_BACK_S, f"all members have pause: {on}", every=0.3)

    def maintenance(self) -> str:
        self.short_s, self.keeps_address = 0.0, True
        self.set_pause(True)
        self.cut_dcs("")
        time.sleep(self.setup.lease / 2)  # a primary that is resumed before it has the leader key again is demoted
        self.set_pause(False)
        return "DCS ports cut between all hosts in maintenance mode"

    def power_cut_and_dcs_outage(self) -> str:
        """The leader has to stop while a standby is dead, and to start again without it. Failsafe mode needs every member."""
        self.host = self.rng.choice(self.standbys)
        self.host.power_off()
        self.cut_dcs(NO_MAJORITY)
        self.short_s = 0.0
        self.hold()
        self.host.power_on()
        return f"power cut of {self.name(self.host)}, at first with the DCS ports cut between all hosts"

    def blackout(self) -> str:
        with self.excuse("all members are off, or the DCS has not started yet"):
            order = self.rng.sample(self.cluster.roles, 3)
            self.cluster.switch.drop([drop for host in order for drop in both_ways(host, self.cluster.hosts)])
            for host in order:
                host.power_off()
            self.cluster.switch.drop([])
            for host in order:
                time.sleep(self.rng.uniform(0, 1))
                host.power_on()
            self.wait_for_dcs()
        return "power cut of all members"

"""Three members on three hosts: their configuration, and the test of whether the cluster is healthy."""
import contextlib
import os
import time
from dataclasses import dataclass
from typing import Any

import psycopg2

from basics import util
from failures.busy_database import LONGEST_DELAY_S

from . import dcs
from .address import VIP, AddressWatch
from .clients import PG_PORT, REST_PORT, Clients, connect
from .dcs_watch import DcsWatch
from .hosts import NETWORK_CAPABILITIES, Host, Switch, run

MODES: dict[str, dict[str, Any]] = {
    "async": {},
    "sync": {"synchronous_mode": True},
    "strict": {"synchronous_mode": True, "synchronous_mode_strict": True},
    "quorum": {"synchronous_mode": "quorum"},
    "quorum-strict": {"synchronous_mode": "quorum", "synchronous_mode_strict": True},
}
START_S, HEAL_S = 240, 90  # healing may take longer than wal_sender_timeout and wal_receiver_timeout
SLOW_HEALING_S = 20
PATIENT_TTL_S = 20  # with fast_failover: auto, the DCS leases last at least this long


@dataclass
class Setup:
    """One cluster of a run, and the faults that it gets: those from number `first` to number `last` of its seed."""
    store: str
    mode: str
    failsafe: bool
    lease: int
    seed: int
    kinds: list[str]
    first: int
    last: int
    vip: bool = False
    fast_failover: str = ""
    logs: str = ""
    busy: bool = False

    @property
    def tunes(self) -> bool:
        return self.fast_failover == "auto"

    @property
    def longest_ttl(self) -> int:
        return max(self.ttl, PATIENT_TTL_S) if self.tunes else self.ttl

    @property
    def ttl(self) -> int:
        """A Consul session gets half of ttl."""
        return 2 * self.lease if self.store == "consul" else self.lease

    @property
    def busy_s(self) -> float:
        """What a busy database adds to the bound of a stall."""
        return LONGEST_DELAY_S if self.busy else 0

    @property
    def synchronous(self) -> bool:
        return self.mode != "async"


def sql(host: Host, text: str) -> list[tuple[Any, ...]]:
    with contextlib.closing(connect(host, "-c statement_timeout=20s -c synchronous_commit=local")) as conn:
        cursor = conn.cursor()
        cursor.execute(text)
        return cursor.fetchall() if cursor.description else []


def short_lease_of(leader: Host) -> dict[str, Any]:
    status, report = dcs.request(leader, REST_PORT, "/pgregent/member", timeout=5)
    return report["fast_failover"] or {} if status == 200 else {}


def has_two_voters_or_is_off(leader: Host) -> bool:
    state = short_lease_of(leader)
    return bool(state) and (state["active"] and len(state["voters"]) == 2 or state.get("auto", False) and state["lease_ms"] is None)


class Cluster:
    def __init__(self, setup: Setup) -> None:
        self.setup, self.switch = setup, Switch(setup.vip)
        disks = setup.logs + "/disks"
        os.mkdir(disks)
        run(["mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", disks])
        self.hosts = [Host(n, disks, setup.logs) for n in range(1, 5 if setup.store == "kubernetes" else 4)]
        self.members = self.hosts[:3]
        self.dcs = dcs.KINDS[setup.store](self.hosts[3:] or self.members)
        self.address = AddressWatch(self.members) if setup.vip else None
        self.dcs.prepare(self.members)
        for host in self.members:
            host.services["pgregent"] = [*(NETWORK_CAPABILITIES if setup.vip else []), util.program("pgregent"),
                                         dcs.write(host.disk + "/pgregent.yml", self.configuration(host))]
            host.power_on(with_agent=False)
        if setup.store != "raft":
            util.wait_until(self.dcs.whole, START_S, "the DCS has started", every=0.3)
        for host in self.members:
            host.start_agent()
        self.clients = Clients(self.members, with_readers=bool(setup.fast_failover))
        self.dcs_watch = DcsWatch(setup.store, self.dcs, self.clients)
        # The leader, then the standby that is synchronous or first by name, then the other standby.
        self.roles: list[Host] = []
        util.wait_until(self.create_table, START_S, "a member is primary", every=0.3)
        if problem := self.wait_healthy(time.monotonic(), HEAL_S):
            raise RuntimeError("the new cluster is not healthy: " + problem)

    def configuration(self, host: Host) -> dict[str, Any]:
        """The timeouts of PostgreSQL and TCP keep their defaults, because stalls come from them. Small WAL segments save processor time."""
        s = self.setup
        dynamic = {"ttl": s.ttl, "loop_wait": max(1, s.lease // 4), "retry_timeout": s.lease // 3, "failsafe_mode": s.failsafe, **MODES[s.mode],
                   **({"fast_failover": s.fast_failover} if s.fast_failover else {}),
                   # A bulk load exceeds the default, which rightly bars a failover in a cluster that init has not made.
                   **({"maximum_lag_on_failover": 1 << 30} if s.busy else {}),
                   "postgresql": {"use_pg_rewind": True, "remove_data_directory_on_rewind_failure": True, "parameters": {"max_connections": 30}}}
        rest, postgres = f"{host.address}:{REST_PORT}", f"{host.address}:{PG_PORT}"
        return {"scope": "chaos", "name": host.name, s.store: self.dcs.section(host), "restapi": {"listen": rest, "connect_address": rest},
                "bootstrap": {"dcs": dynamic, "initdb": ["data-checksums", "no-sync", {"wal-segsize": "1"}, {"locale": "C"}]},
                **({"vip": {"address": VIP}} if s.vip else {}),
                "postgresql": {"listen": f"*:{PG_PORT}" if s.vip else postgres, "connect_address": postgres,
                               "data_dir": host.disk + "/data", "pgpass": host.disk + "/pgpass",
                               "bin_dir": os.path.dirname(util.pg_bin("postgres")),
                               "pg_hba": ["local all all trust", "local replication all trust", "host all all 10.77.0.0/24 trust",
                                          "host replication all 10.77.0.0/24 trust", "host all,replication all samehost trust"],
                               "authentication": {"superuser": {"username": "postgres"},
                                                  "replication": {"username": "replicator", "password": "repl-pass"}},
                               "parameters": {"unix_socket_directories": host.runtime, "shared_buffers": "16MB", "autovacuum": "off",
                                              "dynamic_shared_memory_type": "sysv", "logging_collector": "off", "log_timezone": "UTC"}}}

    def create_table(self) -> bool:
        for host in self.members:
            with contextlib.suppress(psycopg2.Error):
                if dcs.request(host, REST_PORT, "/primary")[0] == 200:
                    sql(host, "CREATE TABLE IF NOT EXISTS probe (value int); CREATE TABLE IF NOT EXISTS local_probe (value int)")
                    return True
        return False

    def problem(self) -> str:
        """What keeps the cluster from surviving the next fault, or "". The cheap tests come first."""
        if not self.clients.commits or self.clients.silent_s() > 1:
            return "no member acknowledges commits"
        leader = next(host for host in self.members if host.name == self.clients.commits[-1].host)
        status, listing = dcs.request(leader, REST_PORT, "/cluster", timeout=5)
        rows = {row["name"]: row for row in listing["members"]} if status == 200 else {}
        standbys = sorted((h for h in self.members if h is not leader), key=lambda h: rows.get(h.name, {}).get("role") != "sync_standby")
        roles, states = {"async": (["replica"] * 2, ["async"] * 2), "quorum": (["quorum_standby"] * 2, ["quorum"] * 2)}.get(
            self.setup.mode.split("-")[0], (["sync_standby", "replica"], ["sync", "async"]))
        listed = [(rows.get(h.name, {}).get("role"), rows.get(h.name, {}).get("state")) for h in (leader, *standbys)]
        if listed != [("leader", "running"), (roles[0], "streaming"), (roles[1], "streaming")]:
            return f"{leader.name} lists " + ", ".join(f"{h.name} as {role} {state}" for h, (role, state) in zip((leader, *standbys), listed))
        try:
            senders = dict(sql(leader, "SELECT application_name, sync_state FROM pg_stat_replication WHERE state = 'streaming'"))
            if [senders.get(h.name) for h in standbys] != states:
                return f"pg_stat_replication of {leader.name} has {senders}"
            recent = self.clients.commits[max(0, len(self.clients.commits) - 3)].value
            for host in standbys:
                if sql(host, f"SELECT pg_is_in_recovery() FROM probe WHERE value = {recent}") != [(True,)]:
                    return f"{host.name} does not replay the commits of {leader.name}"
        except psycopg2.Error as e:
            return "could not query a member: " + str(e).strip()
        for host in self.members:
            path = "/primary" if host is leader else "/replica"
            if (status := dcs.request(host, REST_PORT, path, timeout=5)[0]) != 200:
                return f"{host.name} answers {path} with {status}"
        if self.address and self.address.served_by() != leader.name:
            return f"{leader.name} does not answer on the virtual IP"
        if self.setup.fast_failover and not has_two_voters_or_is_off(leader):
            return f"{leader.name} has no short lease with two voters"
        if not self.dcs.whole():
            return "a server of the DCS is not part of the majority"
        self.roles = [leader, *standbys]
        return ""

    def wait_healthy(self, begin: float, bound_s: float) -> str:
        """Returns the last problem when the cluster does not become healthy in time. One healthy moment can be a leftover from
        before the fault, so the same roles have to be seen twice."""
        seen = None
        while True:
            problem = self.problem()
            if not problem and seen == self.roles:
                self.clients.slow_healing = False
                return ""
            self.clients.slow_healing = time.monotonic() - begin > SLOW_HEALING_S
            if problem and self.clients.expired(begin, bound_s):
                return problem
            seen = None if problem else self.roles
            time.sleep(0.5)

"""Patroni and etcd at the shortest timings that Patroni accepts, behind the HAProxy of pgregentctl generate haproxy."""
import base64
import contextlib
import json
import os
import sys

from basics.util import PG_USER, pg_bin, wait_until
from features.drivers import PROGRAMS
from features.haproxy import PROXY_HOST, running_file
from members.either_member import PATRONI, PYTHONPATH
from namespaces.machines import Machine

from .application import Access
from .cluster import AS_POSTGRES, BOUND_S, Cluster

HOME, CONFIG = "/var/lib/postgresql", "/etc/patroni.yml"
SETTINGS = {"ttl": 20, "loop_wait": 1, "retry_timeout": 3, "synchronous_mode": "quorum", "postgresql": {"use_pg_rewind": True}}
TIMEOUT_S = 65
# Patroni's postmaster is an orphan. PID 1 of these machines reaps none, and Patroni would wait for the zombie for ever.
REAPER = """import ctypes, os, sys
PR_SET_CHILD_SUBREAPER = 36
assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
agent = os.spawnvp(os.P_NOWAIT, sys.argv[1], sys.argv[1:])
while os.wait()[0] != agent:
    pass
"""


class PatroniCluster(Cluster):
    def create(self) -> None:
        for m in self.machines:
            rest, postgres = f"{m.address}:8008", f"{m.address}:5432"
            m.write(CONFIG, json.dumps({
                "scope": "bench", "name": m.name, "etcd3": {"host": f"{m.address}:2379"}, "restapi": {"listen": rest, "connect_address": rest},
                "bootstrap": {"dcs": SETTINGS, "initdb": ["data-checksums"]},
                "postgresql": {"listen": postgres, "connect_address": postgres, "data_dir": HOME + "/data",
                               "bin_dir": os.path.dirname(pg_bin("postgres")), "basebackup": {"checkpoint": "fast"},
                               "authentication": {"superuser": {"username": PG_USER}, "replication": {"username": "replicator"}},
                               "pg_hba": ["local all all trust", "host all all all trust", "host replication all all trust"]}}))
            self.start_agent(m)

    def access(self, stack: contextlib.ExitStack, work: str) -> Access:
        stack.enter_context(running_file(self.machines[0].ok("pgregentctl", "-c", CONFIG, "generate", "haproxy", "--bind", PROXY_HOST), work))
        strings = dict.fromkeys(PROGRAMS, f"postgresql://app@{PROXY_HOST}:5000/postgres")
        return Access(strings | {"jdbc": f"jdbc:postgresql://{PROXY_HOST}:5000/postgres?user=app"}, work, TIMEOUT_S, {})

    def start_agent(self, m: Machine) -> None:
        peer, client = f"http://{m.address}:2380", f"http://{m.address}:2379"
        as_user = [*AS_POSTGRES, "env", "HOME=" + HOME, "PYTHONPATH=" + PYTHONPATH]
        # Without pre-vote, the default from etcd 3.5 on, a member that returns can force an election.
        m.start(*as_user, "etcd", "--name", m.name, "--data-dir", HOME + "/etcd", "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
                "--listen-client-urls", client, "--advertise-client-urls", client, "--pre-vote",
                "--initial-cluster", ",".join(f"{other.name}=http://{other.address}:2380" for other in self.machines))
        m.start(*as_user, sys.executable, "-c", REAPER, *PATRONI, CONFIG)

    def etcdctl(self, m: Machine, *words: str) -> str:
        return m.run("etcdctl", "--endpoints", f"http://{m.address}:2379", "--dial-timeout", "1s", "-w", "json", *words).stdout

    def request_switchover(self, leader: Machine, successor: Machine) -> str:
        request = json.dumps({"leader": leader.name, "candidate": successor.name})
        return leader.run("curl", "-sS", "--max-time", "60", "--data", request, f"http://{leader.address}:8008/switchover").stdout

    def arm(self, leader: Machine) -> None:
        """A new etcd leader starts all leases again, so Patroni gets time to renew its own, and to list both standbys in /sync."""
        def lists_both() -> bool:
            found = json.loads(self.etcdctl(leader, "get", "/service/bench/sync") or "{}").get("kvs")
            return bool(found) and "," in (json.loads(base64.b64decode(found[0]["value"])).get("sync_standby") or "")

        def cycles() -> int:
            return leader.logged().count("the leader with the lock")
        before = cycles()
        wait_until(lambda: cycles() > before and lists_both(), BOUND_S, "Patroni has renewed its lease, and lists both standbys", every=0.2)

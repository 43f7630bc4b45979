"""The power cuts of node_loss.py on three machines with Patroni and etcd, at the shortest timings that Patroni accepts."""
import contextlib
import json
import os
import random
import time

import psycopg2

from basics.util import PG_USER, pg_bin, wait_until
from features.drivers import running_clients, wait_commits
from members.either_member import PATRONI, PYTHONPATH
from namespaces.machines import PASSWORD, Machine, machines_on_bridge

HOME = "/var/lib/postgresql"
SETTINGS = {"ttl": 20, "loop_wait": 1, "retry_timeout": 3, "synchronous_mode": "quorum", "postgresql": {"use_pg_rewind": True}}
OPTIONS = "target_session_attrs=read-write&connect_timeout=2&tcp_user_timeout=1500&keepalives_idle=1&keepalives_interval=1"


def start(m: Machine, machines: list[Machine]) -> None:
    rest, postgres, peer, client = f"{m.address}:8008", f"{m.address}:5432", f"http://{m.address}:2380", f"http://{m.address}:2379"
    m.write("/etc/patroni.yml", json.dumps({
        "scope": "bench", "name": m.name, "etcd3": {"host": f"{m.address}:2379"}, "restapi": {"listen": rest, "connect_address": rest},
        "bootstrap": {"dcs": SETTINGS, "initdb": ["data-checksums"]},
        "postgresql": {"listen": postgres, "connect_address": postgres, "data_dir": HOME + "/data", "bin_dir": os.path.dirname(pg_bin("postgres")),
                       "authentication": {"superuser": {"username": PG_USER}, "replication": {"username": "replicator"}},
                       "pg_hba": ["local all all trust", "host all all all trust", "host replication all all trust"]}}))
    as_user = ["setpriv", "--reuid", PG_USER, "--regid", PG_USER, "--init-groups", "env", "HOME=" + HOME, "PYTHONPATH=" + PYTHONPATH]
    m.start(*as_user, "etcd", "--name", m.name, "--data-dir", HOME + "/etcd", "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
            "--listen-client-urls", client, "--advertise-client-urls", client,
            "--initial-cluster", ",".join(f"{other.name}=http://{other.address}:2380" for other in machines))
    m.start(*as_user, *PATRONI, "/etc/patroni.yml")


def query(m: Machine, text: str) -> int:
    with contextlib.suppress(psycopg2.Error), contextlib.closing(psycopg2.connect(host=m.address, user=PG_USER, connect_timeout=2)) as conn:
        conn.autocommit = True
        cursor = conn.cursor()
        cursor.execute(text)
        return cursor.fetchone()[0]
    return 0


def wait_leader(machines: list[Machine]) -> Machine:
    standbys = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum' AND state = 'streaming'"
    return wait_until(lambda: next((m for m in machines if query(m, standbys) == 2), None), 240, "Patroni has two quorum standbys", every=1)


def make_etcd_leader(to: Machine, machines: list[Machine]) -> None:
    def etcdctl(asked: list[Machine], *words: str) -> str:
        return to.ok("etcdctl", "--endpoints", ",".join(f"http://{m.address}:2379" for m in asked), *words)
    status = json.loads(etcdctl([to], "-w", "json", "endpoint", "status"))[0]["Status"]
    if status["header"]["member_id"] != status["leader"]:
        etcdctl(machines, "move-leader", f"{status['header']['member_id']:x}")


def times_without_writes(base: str, runs: int) -> list[float]:
    """The lost machine never leads etcd."""
    times = []
    with machines_on_bridge(base, 3) as machines:
        for m in machines:
            start(m, machines)
        application = f"CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'; CREATE TABLE t (n bigint); GRANT ALL ON t TO app"
        assert query(wait_leader(machines), application + "; SELECT 1")
        string = f"postgresql://app@{','.join(m.address for m in machines)}/postgres?{OPTIONS}"
        with running_clients({"libpq": string}, base, 0) as clients:
            for _ in range(runs):
                leader = wait_leader(machines)
                make_etcd_leader(machines[leader.number % len(machines)], machines)
                wait_commits(clients)
                # A new etcd leader starts all leases again, so Patroni gets time to renew its own.
                time.sleep(random.uniform(3, 4))
                lost_at = time.time()
                leader.power_off()
                wait_commits(clients, bound=120)
                times.append(clients[0].longest_gap(lost_at)[0])
                leader.power_on()
                start(leader, machines)
    return times

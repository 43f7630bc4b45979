"""Members with a pooler section, and clients of their ports that never retry."""
import base64
import collections
import hashlib
import hmac
import itertools
import json
import os
import random
import threading
import time

import psycopg2
import yaml

from members.cluster import Cluster, Member
from basics.util import ROOT, free_port, processes_with, wait_until

NEWEST = os.path.join(ROOT, "build/debs/pgbouncer/usr/sbin/pgbouncer")
PASSWORD = "app-pass"
ROLE_PASSWORD = "pooler's \"pass\\"
HBA = ["local all all trust", "host replication replicator 127.0.0.1/32 trust", "host all postgres,rewind_user 127.0.0.1/32 trust",
       "host all all 127.0.0.1/32 scram-sha-256"]
BOUND = 60


def cheap_scram_secret(password, iterations=16):
    """With the usual 4,096 iterations, the clients alone would need a processor for 200 logins a second."""
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, iterations)
    stored = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    parts = [base64.b64encode(part).decode() for part in (salt, stored, hmac.digest(salted, b"Server Key", "sha256"))]
    return "SCRAM-SHA-256$%d:%s$%s:%s" % (iterations, *parts)


def connect(port, user="app", password=PASSWORD, dbname="postgres", **words):
    """`port` is one of loopback, or a pair of host and port."""
    host, port = port if isinstance(port, tuple) else ("127.0.0.1", port)
    conn = psycopg2.connect(host=host, port=port, user=user, password=password, dbname=dbname, connect_timeout=BOUND, **words)
    conn.autocommit = True
    return conn


def ask(conn, sql, *args):
    with conn.cursor() as cursor:
        cursor.execute(sql, args or None)
        return cursor.fetchall() if cursor.description else None


def ask_once(port, sql, **words):
    conn = connect(port, **words)
    try:
        return ask(conn, sql)
    finally:
        conn.close()


def refusal(port, **words):
    """The error of a login; None if it succeeds."""
    try:
        ask_once(port, "SELECT 1", **words)
    except psycopg2.Error as e:
        return str(e)
    return None


class PoolerMember(Member):
    def __init__(self, cluster, name, section=None, **kw):
        super().__init__(cluster, name, **kw)
        self.write_port, self.read_port = free_port(), free_port()
        self.section = {"listen": "127.0.0.1:%d" % self.write_port, "read_listen": "127.0.0.1:%d" % self.read_port,
                        "authentication": {"password": ROLE_PASSWORD}, "parameters": {"default_pool_size": 8}, **(section or {})}
        self.save()

    def save(self):
        """Writes self.section into the file; None removes it."""
        with open(self.yml) as f:
            tree = yaml.safe_load(f)
        tree.pop("pooler", None)
        with open(self.yml, "w") as f:
            yaml.safe_dump({**tree, **({"pooler": self.section} if self.section else {})}, f)

    def reload(self):
        self.save()
        assert self.status("/reload", "POST", {})[0] == 202

    def pgbouncer(self, pool="write"):
        return next(iter(processes_with("%s/it.%s/pgbouncer-%s.ini" % (self.run, self.name, pool))), None)

    def report(self):
        code, text = self.status("/pgregent/member")
        return json.loads(text) if code == 200 else {}

    def pool(self, pool="write"):
        return (self.report().get("pooler") or {}).get(pool, {})

    def leads_to(self, pool="write"):
        state = self.pool(pool)
        return state["leads_to"] if state.get("state") == "running" else None

    def condition(self, name):
        return next((c for c in self.report().get("conditions", []) if c["name"] == name), None)

    def events(self, name):
        code, text = self.status("/pgregent/events")
        return [e for e in json.loads(text)["events"] if e["name"] == name] if code == 200 else []


def new_cluster(base, n=3, section=None, parameters=None, member=None, **dcs):
    """Not started yet."""
    small = {"max_connections": 60, "shared_buffers": "16MB", "autovacuum": "off", "password_encryption": "scram-sha-256"}
    postgresql = {"use_pg_rewind": True, "pg_hba": HBA, "parameters": {**small, **(parameters or {})}}
    return Cluster(base, n, member=member or (lambda cluster, name: PoolerMember(cluster, name, section)),
                   **{"ttl": 30, "retry_timeout": 10, "postgresql": postgresql, **dcs})


def create_application(leader):
    leader.sql("CREATE ROLE app LOGIN PASSWORD '%s'; CREATE TABLE written (id bigint); GRANT ALL ON written TO app" % cheap_scram_secret(PASSWORD))


def wait_settled(cluster):
    """The leader, once all replicas stream and each write port leads to it."""
    leader = cluster.wait_leader(BOUND)
    cluster.wait_followed(leader, BOUND)
    for m in (m for m in cluster.members if getattr(m, "section", None)):
        wait_until(lambda: m.leads_to() == leader.name and m.pool()["version"] and json.loads(cluster.store.get("members/" + m.name)).get("pooler"),
                   BOUND, lambda: "the pooler of %s leads to %s: %s" % (m.name, leader.name, m.report()))
    return leader


def started(cluster):
    cluster.start()
    create_application(cluster.wait_leader(BOUND))
    for m in cluster.members:
        wait_until(lambda: m.try_sql("SELECT count(*) FROM written") is not None, BOUND, m.name + " has the table")
    wait_settled(cluster)
    return cluster


def switch_over(cluster, to=None, **body):
    leader = wait_settled(cluster)
    to = to or cluster.members[(cluster.members.index(leader) + 1) % len(cluster.members)]
    return leader.status("/switchover", "POST", {"leader": leader.name, "candidate": to.name, **body}, 2 * BOUND)


Statement = collections.namedtuple("Statement", "sent ended id standing error")


class Load:
    """Standing clients, and new connections at a fixed rate that run one statement each. Every statement has an id of its own and is sent
    once. A standing client connects again after an error, which counts as a failed statement."""

    def __init__(self, ports, standing=12, arrivals=30, think_s=0.02, sql="INSERT INTO written VALUES (%s)"):
        self.ports, self.arrivals, self.think_s, self.sql = ports, arrivals, think_s, sql
        self.statements, self.ids, self.stopped = [], itertools.count(random.getrandbits(60)), threading.Event()
        self.connections = [connect(ports[i % len(ports)]) for i in range(standing)]
        self.threads = [threading.Thread(target=self.stand, args=(i,)) for i in range(standing)] + [threading.Thread(target=self.arrive)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        self.wait_more()
        return self

    def __exit__(self, *exc):
        self.stopped.set()
        for thread in self.threads:
            thread.join()

    def run_one(self, port, conn, standing):
        number, sent, error = next(self.ids), time.monotonic(), None
        try:
            conn = conn or connect(port)
            ask(conn, self.sql, number)
        except psycopg2.Error as e:
            error = str(e).strip()
        self.statements.append(Statement(sent, time.monotonic(), number, standing, error))
        if conn is not None and (error or not standing):
            conn.close()
            return None
        return conn

    def stand(self, index):
        conn = self.connections[index]
        while not self.stopped.wait(random.uniform(0, 2 * self.think_s)):
            conn = self.run_one(self.ports[index % len(self.ports)], conn, True)
        if conn is not None:
            conn.close()

    def arrive(self):
        running, due = [], time.monotonic()
        for port in itertools.cycle(self.ports if self.arrivals else []):
            due = max(due + 1 / self.arrivals, time.monotonic() - 0.1)
            if self.stopped.wait(max(0, due - time.monotonic())):
                break
            running = [thread for thread in running if thread.is_alive()]
            if len(running) < 600:
                running.append(threading.Thread(target=self.run_one, args=(port, None, False)))
                running[-1].start()
        for thread in running:
            thread.join()

    def wait_more(self, count=30):
        """For successful statements that are sent from now on."""
        begin, first = time.monotonic(), len(self.statements)
        wait_until(lambda: sum(s.sent > begin and not s.error for s in self.statements[first:]) >= count, BOUND,
                   lambda: "%d statements succeed; errors: %s" % (count, self.errors()))

    def errors(self):
        return collections.Counter(s.error.split("failed: ")[-1] for s in list(self.statements) if s.error)

    def lost_and_repeated(self, leader):
        """The acknowledged ids that the leader lacks, and the ids that it has twice."""
        counts = dict(leader.sql("SELECT id, count(*) FROM written GROUP BY id", BOUND))
        return [s.id for s in self.statements if not s.error and s.id not in counts], [number for number, n in counts.items() if n > 1]

"""A Citus cluster on loopback. It uses the double of citus_double.sql, in a private copy of PostgreSQL. With PGREGENT_CITUS=1 (make's
CITUS=1) it uses the extension that is installed."""
import contextlib
import json
import os
import re
import shutil
import threading
import time

import psycopg2

from members.cluster import Cluster
from members.ctl_rig import Ctl
from members.either_member import Either
from basics.util import pg_bin, wait_until

REAL = os.environ.get("PGREGENT_CITUS") == "1"
DATABASE = "shards"
BOUND = 90
CONTROL = "default_version = '0'\nrelocatable = false\nschema = pg_catalog\n"


def install_double(base):
    """Returns the directory of the programs. PostgreSQL finds its other files relative to them, so they are copies and the rest is links."""
    programs = os.path.dirname(os.path.realpath(pg_bin("postgres")))
    usr, version = re.fullmatch(r"(.*)/lib/postgresql/(\d+)/bin", programs).groups()
    lib, share = "/lib/postgresql/%s/" % version, "/share/postgresql/" + version
    own = base + "/usr"
    shutil.copytree(programs, own + lib + "bin")
    for part in (lib + "lib", share):
        shutil.copytree(usr + part, own + part, copy_function=os.symlink, ignore=shutil.ignore_patterns("bitcode", "man", "citus*"))
    # Any module that does nothing can be preloaded under that name.
    os.symlink(usr + lib + "lib/tcn.so", own + lib + "lib/citus.so")
    with open(own + share + "/extension/citus.control", "w") as f:
        f.write(CONTROL)
    shutil.copy(os.path.dirname(os.path.abspath(__file__)) + "/citus_double.sql", own + share + "/extension/citus--0.sql")
    return own + lib + "bin"


class CitusMember(Either):
    def __init__(self, formation, name, group, program):
        super().__init__(formation, name, extra="citus: {group: %d, database: %s}\n" % (group, DATABASE))
        self.group, self.program = group, program
        self.edit("bin_dir: " + os.path.dirname(pg_bin("postgres")), "bin_dir: " + formation.bin_dir)
        self.edit("  basebackup:\n", "  basebackup:\n  - checkpoint: fast\n")

    def edit(self, old, new):
        with open(self.yml) as f:
            text = f.read()
        assert old in text, old
        with open(self.yml, "w") as f:
            f.write(text.replace(old, new, 1))

    def connect(self):
        conn = psycopg2.connect(host="127.0.0.1", port=self.pg, user="postgres", dbname=DATABASE, connect_timeout=10)
        conn.autocommit = True
        return conn

    def citus(self, text):
        with contextlib.closing(self.connect()) as conn:
            cur = conn.cursor()
            cur.execute(text)
            return cur.fetchall() if cur.description else None

    def leads(self):
        return self.status("/primary")[0] == 200

    def document(self, path, key):
        code, text = self.status(path)
        return json.loads(text)[key] if code == 200 else []

    def conditions(self):
        return {c["name"]: c["message"] for c in self.document("/pgregent/member", "conditions")}

    def events(self, name):
        return [e["message"] for e in self.document("/pgregent/events", "events") if e["name"] == name]


class Formation(Cluster):
    def __init__(self, base, **settings):
        self.bin_dir = os.path.dirname(pg_bin("postgres")) if REAL else install_double(base)
        super().__init__(base, n=0, **{"ttl": 20, "loop_wait": 1, "retry_timeout": 3, **settings})
        self.ctl = Ctl(self)

    def add(self, name, group, program="pgregent"):
        m = CitusMember(self, name, group, program)
        if self.store.kind == "kubernetes":
            self.store.server.change("PATCH", "/api/v1/namespaces/%s/pods/%s" % (self.store.namespace, name),
                                     {"metadata": {"labels": {"citus-group": str(group)}}}, kind="application/strategic-merge-patch+json")
        self.members.append(m)
        return m

    def start(self):
        """The first member of each group becomes its leader."""
        firsts = {m.group: m for m in reversed(self.members)}.values()
        for m in firsts:
            m.start()
        for m in firsts:
            wait_until(m.leads, BOUND, m.name + " leads", every=0.1)
        for m in self.members:
            if m not in firsts:
                m.start()
        self.wait_registered()
        return self

    def running(self):
        return [m for m in self.members if m.proc is not None and m.proc.proc.poll() is None]

    def primary(self, group):
        return wait_until(lambda: next((m for m in self.running() if m.group == group and m.leads()), None), BOUND,
                          "group %d has a primary" % group, every=0.1)

    def nodes(self):
        """pg_dist_node on the coordinator."""
        try:
            return set(self.primary(0).citus("SELECT groupid, nodename, nodeport, noderole::text FROM pg_dist_node"))
        except psycopg2.Error:
            return set()

    def wait_registered(self, members=None):
        def wanted():
            return {(m.group, "127.0.0.1", m.pg, "primary" if m.leads() else "secondary") for m in members or self.running()}
        wait_until(lambda: self.nodes() == wanted(), BOUND, lambda: "pg_dist_node has %s, not %s" % (self.nodes(), wanted()), every=0.2)

    def wait_candidate(self, m):
        """A switchover with quorum commit needs a standby that the key sync names."""
        leader = self.primary(m.group)
        wait_until(lambda: any(row["name"] == m.name and row["role"] == "quorum_standby" and row["state"] == "streaming"
                               for row in leader.document("/cluster", "members")), BOUND, m.name + " is a quorum standby", every=0.1)

    def switch_to(self, new):
        old = self.primary(new.group)
        self.wait_candidate(new)
        code, text = old.post_when_free("/switchover", {"leader": old.name, "candidate": new.name})
        assert code == 200, text
        wait_until(new.leads, BOUND, new.name + " leads", every=0.1)

    def distribute(self):
        def synced():
            return not self.primary(0).citus("SELECT FROM pg_dist_node WHERE noderole = 'primary' AND NOT metadatasynced")
        wait_until(synced, BOUND, "the metadata is in sync", every=0.2)
        self.primary(0).citus("CREATE TABLE spread (v bigint); SELECT create_distributed_table('spread', 'v')")

    def rows(self):
        sources = [0] if REAL else {m.group for m in self.running()} - {0}
        return {v for group in sources for v, in self.primary(group).citus("SELECT v FROM spread")}


class Writers:
    """Clients of the coordinator that insert into the distributed table, and never repeat a statement."""

    def __init__(self, coordinator, first=0, count=2, think_s=0.02):
        self.acked, self.errors = [], []
        self.done = threading.Event()
        self.threads = [threading.Thread(target=self.run, args=(coordinator, first + i, count, think_s), daemon=True) for i in range(count)]

    def run(self, coordinator, v, step, think_s):
        with contextlib.closing(coordinator.connect()) as conn:
            while not self.done.wait(think_s):
                v += step
                sent = time.monotonic()
                try:
                    conn.cursor().execute("INSERT INTO spread VALUES (%s)", (v,))
                    self.acked.append((v, sent, time.monotonic()))
                except psycopg2.Error as e:
                    self.errors.append(str(e))

    def __enter__(self):
        for t in self.threads:
            t.start()
        self.wait_progress()
        return self

    def __exit__(self, *exc):
        self.done.set()
        for t in self.threads:
            t.join(BOUND)

    def wait_progress(self):
        """So many rows that each group has got some."""
        wanted = len(self.acked) + 20
        wait_until(lambda: len(self.acked) >= wanted, BOUND, lambda: "writes go on; errors: %s" % self.errors[:3])

    def lost(self, formation):
        return {v for v, _, _ in self.acked} - formation.rows()

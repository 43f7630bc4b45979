"""SIGTERM for the agents of a cluster of pgregent init, as a reboot sends it, with clients that never repeat a transaction."""
import contextlib
import itertools
import json
import select
import threading
import time

import psycopg2
import pytest

from basics.util import wait_until
from features.one_address import VIP, holders, install_authorities
from namespaces.machines import PASSWORD, connect, create_application, machines_on_bridge, wait_cluster, wait_ok

pytestmark = pytest.mark.root
NUMBERS = itertools.count()


def open_session(**where):
    conn = psycopg2.connect(user="app", password=PASSWORD, dbname="postgres", sslmode="require", connect_timeout=60, **where)
    conn.autocommit = True
    return conn


class Client(threading.Thread):
    """Like a connection pool, it replaces a connection that the server has closed while it was idle."""

    def __init__(self, pause, keeps_connection=True, **where):
        super().__init__(daemon=True)
        self.pause, self.keeps_connection, self.where = pause, keeps_connection, where
        self.committed, self.errors, self.stopping, self.conn = [], [], threading.Event(), None

    def run(self):
        while not self.stopping.wait(self.pause):
            step = "connect"
            try:
                if not self.keeps_connection or self.conn is None or self.conn.closed or select.select([self.conn], [], [], 0)[0]:
                    self.conn = open_session(**self.where)
                n = next(NUMBERS)
                for step in ("BEGIN", f"INSERT INTO t VALUES ({n})", "SELECT pg_sleep(0.05)", "COMMIT"):
                    self.conn.cursor().execute(step)
                self.committed.append(n)
            except psycopg2.Error as e:
                self.errors.append((step, str(e)))
                self.conn = None
                self.stopping.wait(0.1)

    def wait_commit(self):
        count = len(self.committed) + 1
        wait_until(lambda: len(self.committed) > count, 90, lambda: f"a commit: {self.errors[-2:]}")


@contextlib.contextmanager
def running(*clients):
    for client in clients:
        client.start()
    try:
        yield clients
    finally:
        for client in clients:
            client.stopping.set()
        for client in clients:
            client.join(70)


def verdict(m):
    return json.loads(m.run("pgregentctl", "status", "--format", "json").stdout or "{}").get("health", {}).get("reboot", {})


def begin(**where):
    conn = open_session(**where)
    conn.cursor().execute("BEGIN; INSERT INTO t VALUES (-1)")
    return contextlib.closing(conn)


def test_each_node_is_rebooted_under_load(work):
    with machines_on_bridge(work, 3) as machines:
        for m in machines:
            install_authorities(m)
        token = machines[0].init_cluster("--vip", VIP, "--pooler")
        wait_cluster(machines[:1]).ok("pgregentctl", "edit-config", "--force", "-s", "ttl=20", "-s", "retry_timeout=8")
        for m in machines[1:]:
            m.join(token)
        create_application(wait_cluster(machines, "Quorum Standby"))
        pooled = {"host": VIP, "port": 6432}
        direct = {"host": ",".join(m.address for m in machines), "target_session_attrs": "read-write"}

        def may_reboot():
            wait_until(lambda: verdict(machines[0]).get("ok"), 120, lambda: verdict(machines[0]), every=1)

        def make_leader(m):
            if wait_cluster(machines, "Quorum Standby") is not m:
                m.ok("pgregentctl", "switchover", "--candidate", m.name, "--force")
            may_reboot()

        def reboot(m, transaction):
            other = next(o for o in machines if o is not m)
            with transaction as conn:
                m.terminate_agent()
                wait_until(lambda: verdict(other).get("text") == f"no: {m.name} is shutting down", 15, lambda: verdict(other), every=0.5)
                for client in clients:
                    client.wait_commit()
                time.sleep(6)  # longer than any wait that holds up other clients
                conn.cursor().execute("COMMIT")
                assert m.agent.wait(90) == 0
            assert holders([m]) == [] and "could not hold back" not in m.logged()
            m.power_off()
            for client in clients:
                client.wait_commit()
            assert m.name in verdict(other)["text"] and not verdict(other)["ok"]
            m.reboot()
            may_reboot()

        wait_ok(machines[0])
        may_reboot()
        assert "Reboot:     yes, any one node" in machines[0].ok("pgregentctl", "status")
        with running(Client(0.2, **pooled), Client(0.05, False, **pooled), Client(0, **pooled), Client(0, **direct)) as clients:
            (holder,) = holders(machines)
            make_leader(holder)
            reboot(holder, begin(**direct))
            (holder,) = holders(machines)
            make_leader(next(m for m in machines if m is not holder))
            cuts = [len(client.errors) for client in clients]
            reboot(holder, begin(**pooled))
        pool, per_request, busy, unpooled = clients
        assert per_request.errors == []
        # The server can close a connection just when its client sends the next BEGIN.
        assert {step for step, _ in pool.errors + busy.errors} <= {"BEGIN"} and len(pool.errors) <= 1 and len(busy.errors) <= 2
        assert len(unpooled.errors) == cuts[-1], "the reboot of a replica is nothing to a client of the primary"
        with connect(machines) as conn, conn.cursor() as cursor:
            cursor.execute("SELECT n FROM t WHERE n >= 0")
            assert {n for n, in cursor} >= {n for client in clients for n in client.committed}

        for m in machines:
            m.terminate_agent()
        assert [m.agent.wait(90) for m in machines] == [0, 0, 0]
        for m in machines:
            m.reboot()
        assert wait_cluster(machines, "Quorum Standby", 180).sql("SELECT count(*) FROM t WHERE n = -1") == "2"


@pytest.mark.alone
def test_a_lone_node_waits_for_a_limited_time(work):
    """PostgreSQL cannot check that a session is idle and end it in one step. On a busy machine, a client sends several statements in between."""
    with machines_on_bridge(work, 1) as (m,):
        m.init_cluster()
        wait_cluster([m]).ok("pgregentctl", "edit-config", "--force", "-s", "ttl=20", "-s", "retry_timeout=8")
        create_application(m)
        assert not verdict(m)["ok"]
        with running(*(Client(0, host=m.address) for _ in range(4))) as clients, begin(host=m.address) as forgotten:
            m.terminate_agent()
            assert m.agent.wait(90) == 0
            with pytest.raises(psycopg2.OperationalError):
                forgotten.cursor().execute("COMMIT")
        assert "a transaction is still open after 30 s" in m.logged() and "the supervisor is stopping PostgreSQL" not in m.logged()
        # A fast shutdown would find all four in pg_sleep. The signal for an idle session can arrive just after its next BEGIN.
        assert [step for client in clients for step, _ in client.errors if step in ("SELECT pg_sleep(0.05)", "COMMIT")] == []

        m.reboot()
        wait_cluster([m]).ok("pgregentctl", "pause", "--wait")
        with begin(host=m.address) as conn:
            m.terminate_agent()
            assert m.agent.wait(25) == 0
            conn.cursor().execute("COMMIT")

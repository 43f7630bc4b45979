"""A pooler that runs, and whose clients hang."""
import contextlib
import json
import os
import re
import signal

from features import poolers
import psycopg2
import pytest
from members.incidents import Operator, aside, power_off
from namespaces.mounts import SmallDisk
from namespaces.own_network import own_network
from features.poolers import BOUND, ask, connect
from basics.util import wait_until


def writes(member):
    return json.loads(member.status("/pgregent/status")[1])["health"]["writes"]


def metric(member, name):
    return next(int(line.split()[-1]) for line in member.status("/metrics")[1].splitlines() if line.startswith(name + "{") and 'pool="write"' in line)


def test_a_full_pool_and_a_pause_by_hand(work):
    cluster = poolers.new_cluster(work, n=1, section={"parameters": {"default_pool_size": 2}})
    try:
        member = poolers.started(cluster).members[0]
        with contextlib.ExitStack() as stack:
            first, second, third = (stack.enter_context(contextlib.closing(connect(member.write_port))) for _ in range(3))
            for holder in (first, second):
                ask(holder, "BEGIN; SELECT 1")
            waiter = aside(ask, third, "SELECT 1")
            full = wait_until(lambda: member.condition("pool_full"), BOUND, "the condition", 0.5)
            assert "role app in database postgres" in full["message"] and "all 2 server connections" in full["message"]
            assert writes(member)["ok"] is None and "pool_full" in writes(member)["text"]
            assert metric(member, "pgregent_pooler_waiting_clients") == 1 and metric(member, "pgregent_pooler_longest_wait_seconds") >= 10
            for holder in (first, second):
                ask(holder, "COMMIT")
            waiter.join(BOUND)
        wait_until(lambda: writes(member)["ok"], BOUND, "the pool serves again", 0.5)
        # These signals are PAUSE and RESUME. No client is connected that would show the pause.
        os.kill(member.pgbouncer(), signal.SIGUSR1)
        assert "RESUME" in wait_until(lambda: member.condition("pooler_sessions_fail"), BOUND, "the condition", 0.5)["hint"]
        assert writes(member)["ok"] is None
        os.kill(member.pgbouncer(), signal.SIGUSR2)
        wait_until(lambda: writes(member)["ok"], BOUND, "the pool serves again", 0.5)
        with contextlib.closing(connect((member.run + "/it.n0", member.write_port), "pgbouncer", None, "pgbouncer")) as console:
            ask(console, "DISABLE postgres")
            assert "is disabled" in wait_until(lambda: member.condition("pooler_sessions_fail"), BOUND, "the condition", 0.5)["message"]
            ask(console, "ENABLE postgres")
        wait_until(lambda: writes(member)["ok"], BOUND, "the pool serves again", 0.5)
    finally:
        cluster.stop()


@pytest.mark.root
@pytest.mark.parametrize("lack", ["space", "inodes"])
def test_the_pooler_follows_a_failover_with_a_full_runtime_directory(work, lack):
    cluster = poolers.new_cluster(work, n=2)
    n0, n1 = cluster.members
    with contextlib.ExitStack() as undo:
        disk = SmallDisk(n1.run, 16 << 20)
        undo.callback(disk.close)
        undo.callback(cluster.stop)
        poolers.started(cluster)
        disk.fill() if lack == "space" else disk.leave_inodes(0)
        power_off(n0)
        assert cluster.wait_leader(BOUND, but=n0) is n1

        def in_recovery():
            with contextlib.suppress(psycopg2.OperationalError), contextlib.closing(connect(n1.write_port)) as conn:
                return ask(conn, "SELECT pg_is_in_recovery()")
        wait_until(lambda: in_recovery() == [(False,)], BOUND, "the pooler leads to the new primary", 0.5)
        op = Operator(cluster, n1)
        op.finds("runtime_directory_full", n1, f"has almost no {lack} left", "Free space")
        disk.free() if lack == "space" else disk.leave_inodes(1000)
        op.gone("runtime_directory_full")


def test_a_pause_of_one_database(work):
    """The agent's own check uses another database, so only the waiting client shows the pause."""
    cluster = poolers.new_cluster(work, n=1)
    try:
        member = poolers.started(cluster).members[0]
        member.sql("CREATE DATABASE shop")
        with contextlib.closing(connect((member.run + "/it.n0", member.write_port), "pgbouncer", None, "pgbouncer")) as console, \
                contextlib.closing(connect(member.write_port, dbname="shop")) as client:
            ask(console, "PAUSE shop")
            waiter = aside(ask, client, "SELECT 1")
            stalled = wait_until(lambda: member.condition("pool_stalled"), BOUND, "the condition", 0.5)
            assert "role app in database shop" in stalled["message"] and "RESUME" in stalled["hint"] and writes(member)["ok"] is None
            ask(console, "RESUME shop")
            waiter.join(BOUND)
        wait_until(lambda: writes(member)["ok"], BOUND, "the pool serves again", 0.5)
    finally:
        cluster.stop()


def test_read_ports_on_the_leader_count_against_max_connections(work):
    """40 connections are shared among three poolers, also while only one exists."""
    cluster = poolers.new_cluster(work, n=1, section={"limit_connections": True},
                                  postgresql={"pg_hba": poolers.HBA, "parameters": {"max_connections": 60}})
    try:
        member = poolers.started(cluster).members[0]

        def limit(port):
            with contextlib.closing(connect((member.run + "/it.n0", port), "pgbouncer", None, "pgbouncer")) as console:
                return next(int(row[1]) for row in ask(console, "SHOW CONFIG") if row[0] == "max_db_connections")
        for n in range(4):
            member.sql(f"CREATE DATABASE db{n}")
        wait_until(lambda: 3 * 5 * (limit(member.write_port) + limit(member.read_port)) <= 40, BOUND, "five databases fit", 0.5)
        # A name that is not UTF-8 counts like any other.
        member.sql("CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0 LC_COLLATE 'C' LC_CTYPE 'C'")
        with contextlib.closing(psycopg2.connect(host="127.0.0.1", port=member.pg, user="postgres", dbname="latin")) as latin:
            latin.autocommit = True
            latin.cursor().execute('CREATE DATABASE "café"')
        exhausted = wait_until(lambda: member.condition("pooler_can_exhaust_connections"), BOUND, "the condition", 0.5)
        assert "they need 62, and it is 60" in exhausted["message"]
    finally:
        cluster.stop()


@pytest.mark.root
def test_a_port_that_is_closed_is_found_from_another_member(work):
    with own_network() as network:
        cluster = poolers.new_cluster(work, n=2, service_check_interval=1)
        try:
            n0, n1 = poolers.started(cluster).members
            network.drop(n1.write_port)
            closed = wait_until(lambda: n0.condition("cannot_reach_pooler"), BOUND, "the condition", 0.5)
            assert "pooler of n1" in closed["message"] and str(n1.write_port) in closed["message"] and "firewall" in closed["hint"]
            assert not n1.condition("cannot_reach_pooler")
        finally:
            cluster.stop()


def test_writes_are_unknown_until_the_pooler_has_started(work):
    """The agent starts PgBouncer only when the pooler's role can log in, so the port of a healthy primary can be closed."""
    cluster = poolers.new_cluster(work, n=1, postgresql={"pg_hba": ["host all pgregent_pooler all reject"] + poolers.HBA})
    try:
        cluster.start()
        member = cluster.wait_leader(BOUND)
        claims = []
        wait_until(lambda: claims.append(writes(member)) or "pooler_login_refused" in claims[-1]["text"], BOUND, lambda: claims[-1], 0.2)
        assert not any(claim["ok"] for claim in claims) and member.pgbouncer() is None
        assert member.status("/config", "PATCH", {"postgresql": {"pg_hba": poolers.HBA}})[0] == 200
        wait_until(lambda: writes(member)["ok"], BOUND, lambda: writes(member), 0.5)
        assert member.pgbouncer() is not None
    finally:
        cluster.stop()


def test_a_rule_that_the_pooler_applies_to_more_clients_is_named(work):
    of_group = "host all +staff 127.0.0.1/32 reject"
    cluster = poolers.new_cluster(work, n=1, section={"use_pg_hba": True})
    try:
        cluster.start()
        member = poolers.wait_settled(cluster)
        op = Operator(cluster, None)
        assert member.status("/config", "PATCH", {"postgresql": {"pg_hba": [of_group] + poolers.HBA}})[0] == 200
        op.finds("pooler_rejects_more", member, r"host all \+staff", "before it")
        assert member.status("/config", "PATCH", {"postgresql": {"pg_hba": poolers.HBA + [of_group]}})[0] == 200
        op.gone("pooler_rejects_more")
    finally:
        cluster.stop()


def test_writes_need_the_pooler_of_each_member(work):
    cluster = poolers.new_cluster(work, n=2)
    try:
        n0, n1 = cluster.members
        n1.section["authentication"] = {"password": "mistyped"}
        n1.save()
        cluster.start()
        wait_until(lambda: "pooler_login_refused" in writes(n0)["text"], BOUND, lambda: writes(n0), 0.5)
        assert writes(n0)["ok"] is None and n1.pgbouncer() is None
        n1.section["authentication"] = n0.section["authentication"]
        n1.save()
        n1.proc.signal(signal.SIGHUP)
        wait_until(lambda: writes(n0)["ok"], BOUND, lambda: writes(n0), 0.5)
        assert n1.pgbouncer() is not None
    finally:
        cluster.stop()


def test_a_connection_limit_and_leaked_clients_are_named(work):
    cluster = poolers.new_cluster(work, n=1, section={"parameters": {"max_client_conn": 12}})
    try:
        member = poolers.started(cluster).members[0]
        member.sql("ALTER ROLE app CONNECTION LIMIT 1")
        with contextlib.ExitStack() as stack:
            first, second = (stack.enter_context(contextlib.closing(connect(member.write_port))) for _ in range(2))
            ask(first, "BEGIN; SELECT 1")
            waiter = aside(ask, second, "SELECT 1")
            full = wait_until(lambda: "CONNECTION LIMIT" in str(found := member.condition("pool_full")) and found, BOUND, "the limit", 0.5)
            assert "role app has a CONNECTION LIMIT of 1" in full["message"] and "default_pool_size" not in full["hint"]
            ask(first, "COMMIT")
            waiter.join(BOUND)

            def leak():
                with contextlib.suppress(psycopg2.OperationalError):
                    stack.enter_context(contextlib.closing(connect(member.write_port)))
                return " holds " in str(found := member.condition("pooler_sessions_fail")) and found
            refused = wait_until(leak, BOUND, "the holder is named", 0.2)
            assert re.search("role app holds 1[12] connections to database postgres from 127.0.0.1", refused["message"]), refused
            assert "max_client_conn" in refused["hint"] and "PAUSE" not in refused["hint"]
    finally:
        cluster.stop()

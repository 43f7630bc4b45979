"""The pooler with unusual databases, and with transactions that must not hold back an urgent stop."""
import os
import signal

import psycopg2
import pytest

from features import poolers
from features.poolers import BOUND, ask, ask_once, connect, refusal, wait_settled
from basics.util import alive, free_port, processor_ticks, wait_until


@pytest.fixture
def build(work):
    clusters = []

    def of(**kw):
        clusters.append(poolers.new_cluster(work, **kw))
        return poolers.started(clusters[-1])
    yield of
    for cluster in clusters:
        cluster.stop()


def as_superuser(member, dbname, sql):
    return ask_once(member.pg, sql, user="postgres", dbname=dbname)


def test_pooler_view_ignores_the_defaults_of_a_database(build):
    member = build(n=1).members[0]
    for sql in ("CREATE DATABASE shop TEMPLATE template0 OWNER app", "CREATE DATABASE generous TEMPLATE template0"):
        member.sql(sql)
    wait_until(lambda: refusal(member.write_port, dbname="shop") is None and refusal(member.write_port, dbname="generous") is None, BOUND, "", 0.2)
    as_superuser(member, "shop", "DROP SCHEMA pg_pgregent CASCADE; ALTER DATABASE shop SET role = app")
    as_superuser(member, "generous", "DROP SCHEMA pg_pgregent CASCADE; ALTER DEFAULT PRIVILEGES GRANT USAGE ON SCHEMAS TO app;"
                 " ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app")
    member.reload()
    wait_until(lambda: refusal(member.write_port, dbname="generous") is None, BOUND, "a reload brings the view back", 0.2)
    with pytest.raises(psycopg2.errors.InsufficientPrivilege):
        ask_once(member.pg, "SELECT * FROM pg_pgregent.pooler_logins", dbname="generous")
    wait_until(lambda: refusal(member.write_port, dbname="shop") is None, BOUND, lambda: refusal(member.write_port, dbname="shop"), 0.2)


def test_pooler_transaction_does_not_hold_back_an_urgent_stop(build):
    """The request for a failover returns after 20 s, and the supervisor waits 30 s for a worker that shuts down."""
    cluster = build(n=2, section={"drain_timeout": 60})
    first, second = cluster.members
    ask(young := connect(second.write_port), "BEGIN; INSERT INTO written VALUES (1)")
    second.status("/failover", "POST", {"candidate": second.name}, BOUND)
    wait_until(second.is_primary, 30, "the failover")
    young.close()
    assert wait_settled(cluster) is second
    ask(young := connect(first.write_port), "BEGIN; INSERT INTO written VALUES (2)")
    second.proc.signal(signal.SIGTERM)
    assert second.proc.wait(BOUND) == 0 and "worker finished its shutdown" in second.proc.text()
    assert cluster.wait_leader(BOUND) is first
    young.close()


@pytest.mark.parametrize("section", [{}, {"program": poolers.NEWEST}], ids=["debian", "newest"])
def test_pooler_keeps_no_connection_to_template1(build, section):
    member = build(n=1, section=section).members[0]
    assert refusal(member.write_port, dbname="template1", password="wrong") and refusal(member.write_port, dbname="template1")
    member.sql("CREATE DATABASE shop", BOUND)
    assert refusal(member.write_port, dbname="shop") is None


def test_pooler_worker_sleeps_while_pgbouncer_stops(build):
    """The open transaction keeps PgBouncer running for 3 s, and a count of its clients becomes due in that time."""
    member = build(n=1).members[0]
    worker, pgbouncer = member.helper("worker"), member.pgbouncer()
    ask(client := connect(member.write_port), "BEGIN; INSERT INTO written VALUES (1)")
    reloads = member.proc.text().count("RESUME command issued")
    member.section["parameters"] = {"default_pool_size": 7}
    member.reload()
    wait_until(lambda: member.proc.text().count("RESUME command issued") >= reloads + 2, BOUND)
    member.section["listen"] = "127.0.0.1:%d" % free_port()
    member.reload()
    wait_until(lambda: "stopping PgBouncer pool=write" in member.proc.text(), BOUND)
    before = processor_ticks(worker)
    wait_until(lambda: not alive(pgbouncer), BOUND)
    assert processor_ticks(worker) - before < os.sysconf("SC_CLK_TCK") * 0.75
    client.close()

"""Queries on a standby hold up neither its promotion nor the new leader's commits."""
import contextlib

import psycopg2
import pytest

from members.incidents import BOUND, connect, settings, start
from basics.util import wait_until


def test_a_failover_ends_the_queries_that_block_replay(make):
    """With this delay PostgreSQL itself would wait for ever."""
    c, op = start(make, 3, synchronous_mode="quorum", ttl=10, retry_timeout=4, postgresql=settings({"max_standby_streaming_delay": -1}))
    n0, standbys = c.members[0], c.members[1:]
    wait_until(lambda: [m["role"] for m in op.status()["members"]].count("quorum_standby") == 2, BOUND, "both standbys vote")
    n0.sql("CREATE TABLE t AS SELECT 1 n; CREATE TABLE other (n int)")
    with contextlib.ExitStack() as stack:
        readers, bystanders = ([stack.enter_context(contextlib.closing(connect(m))) for m in standbys] for _ in range(2))
        for m, reader, bystander in zip(standbys, readers, bystanders):
            wait_until(lambda: m.try_sql("SELECT 1 FROM t"), BOUND, "the table is replayed")
            reader.cursor().execute("BEGIN; SELECT * FROM t")
            bystander.cursor().execute("BEGIN; SELECT * FROM other")
        n0.sql("TRUNCATE t")
        op.finds("replay_blocked", standbys[0], "waits for a query", "pg_terminate_backend")
        for reader in readers:
            reader.cursor().execute("SELECT 1")
        n0.kill_all()
        leader = c.wait_leader(BOUND, but=n0)
        leader.sql("INSERT INTO other VALUES (1)", BOUND)
        for reader, bystander in zip(readers, bystanders):
            bystander.cursor().execute("SELECT 1")
            with pytest.raises(psycopg2.OperationalError):
                reader.cursor().execute("SELECT 1")
    assert all("event=standby_queries_ended" in m.proc.text() and "rule=X95" not in m.proc.text() for m in standbys)
    # The new leader has waited for the other standby, and so has never committed alone.
    assert "quorum to 0 of ()" not in leader.proc.text() and "synchronous_standby_names to ANY 0" not in leader.proc.text()

"""A client of a walsender that does not respond must not keep the old leader from stopping. wal_sender_timeout is off here, so
PostgreSQL alone would wait forever."""
import signal

import psycopg2
import psycopg2.extras
import pytest

from failures.faults import kill
from basics.util import freeze, wait_until

SETTINGS = {"use_pg_rewind": True, "parameters": {"wal_level": "logical", "wal_sender_timeout": 0}}
TERMINATED = "terminating a walsender that holds up the shutdown"


def switch_over(c, old, new):
    c.wait_followed(old)
    code, text = old.status("/switchover", "POST", {"leader": old.name, "candidate": new.name}, 40)
    assert code == 200, text
    assert c.wait_leader(20, but=old) is new


def test_a_logical_consumer_that_confirms_nothing(make):
    c = make(n=2, postgresql=SETTINGS)
    n0, n1 = c.members
    assert n0.status("/config", "PATCH", {"slots": {"cdc": {"type": "logical", "database": "postgres", "plugin": "test_decoding"}}})[0] == 200
    wait_until(lambda: n1.try_sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = 'cdc'"), 40, "the slot is copied to n1")
    consumer = psycopg2.connect(host="127.0.0.1", port=n0.pg, user="postgres", dbname="postgres",
                                connection_factory=psycopg2.extras.LogicalReplicationConnection)
    try:
        cursor = consumer.cursor()
        cursor.start_replication("cdc")
        n0.sql("INSERT INTO probe VALUES (1, 'unconfirmed')")
        wait_until(cursor.read_message, 20, "the consumer gets the change")
        switch_over(c, n0, n1)
    finally:
        consumer.close()
    assert n0.proc.text().count(TERMINATED) == 1 and "its logical consumer" in n0.proc.text()
    changes = n1.sql("SELECT data FROM pg_logical_slot_peek_changes('cdc', NULL, NULL)")
    assert any("unconfirmed" in data for data, in changes)


# A full socket holds up the shutdown before its checkpoint, and an empty one after it.
@pytest.mark.parametrize("megabytes", [0, 30])
def test_a_replica_that_does_not_respond(make, megabytes):
    c = make(postgresql=SETTINGS)
    n0, n1, n2 = c.members
    receiver = n2.sql("SELECT pid FROM pg_stat_wal_receiver")[0][0]
    stalled = n0.sql("SELECT pid FROM pg_stat_replication WHERE application_name = 'n2'")[0][0]
    freeze(receiver)
    try:
        n0.sql("SELECT pg_logical_emit_message(true, 'p', repeat('x', 1000000)) FROM generate_series(1, %d)" % megabytes)
        n0.sql("INSERT INTO probe VALUES (1, 'last')")
        wait_until(lambda: n1.try_sql("SELECT v FROM probe") == [(1,)], 30, "n1 has all WAL")
        switch_over(c, n0, n1)
        wait_until(n0.streams_from_somebody, 40, "the old leader follows")
    finally:
        kill(receiver, signo=signal.SIGCONT)
    assert n0.proc.text().count(TERMINATED) == 1 and "its replica does not respond pid=%d" % stalled in n0.proc.text()
    wait_until(lambda: n2.try_sql("SELECT v FROM probe") == [(1,)], 40, "n2 catches up")

"""Logical replication slots as the tests read and consume them."""
import os
import re

import pytest

from basics import servers
from basics.util import ROOT, wait_until

PLUGIN = "test_decoding"
# What the consumer of a lost slot gets. Before PostgreSQL 16 a walsender first notices that the placeholder has no WAL.
PLACEHOLDER_ERROR = re.compile("cannot use physical replication slot for logical decoding|cannot read from logical replication slot")


def use_postgresql_17(monkeypatch: pytest.MonkeyPatch) -> None:
    """Failover slots need it, or a later version."""
    if servers.major() >= 17:
        return
    top = os.path.join(ROOT, "build/debs/pg17")
    if os.path.exists(top + ".unavailable"):
        with open(top + ".unavailable") as f:
            pytest.skip("PostgreSQL 17 IS NOT TESTED: " + f.read().strip())
    monkeypatch.setenv("PGREGENT_PG_BIN", top + "/usr/lib/postgresql/17/bin")


def slots(m):
    rows = m.try_sql("SELECT slot_name, confirmed_flush_lsn::text FROM pg_replication_slots WHERE slot_type = 'logical'")
    return dict(rows or [])


def log_of(m):
    with open(m.log) as f:
        return f.read()


def in_sync(a, b, name):
    wait_until(lambda: name in slots(a) and slots(a).get(name) == slots(b).get(name), 40,
               "slot %s is where it is on the primary" % name)


def consume(m, name):
    """Text of the inserted rows since the last time."""
    return [r[0] for r in m.sql("SELECT data FROM pg_logical_slot_get_changes('%s', NULL, NULL)" % name) if "INSERT" in r[0]]


def recorded(c, name):
    return (c.store.json("status") or {}).get("logical_slots", {}).get(name, {})


def has_placeholder(m, name):
    return bool(m.try_sql("SELECT 1 FROM pg_replication_slots WHERE slot_name = '%s' AND slot_type = 'physical' AND restart_lsn IS NULL" % name))

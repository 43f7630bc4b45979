"""WAL that replication slots retain: metrics, the warning, and slot_wal_budget."""
import os
import re
import signal

import psycopg2
import pytest

from members.cluster import Cluster
from members.logical_slots import PLUGIN, consume
from basics.util import Process, as_pg_user, give_to_pg_user, pg_bin, wait_until
from failures.wal_space import MB, SEGMENT, metric, set_config, write_segment

RETAINED = "pgregent_slot_retained_wal_bytes"
SLOTS = ["n1", "idle", "stuck", "cdc"]  # in the order in which they are given up


def retains(m, slot, least, most):
    value = metric(m, RETAINED, slot)
    return value is not None and least <= value <= most


def test_slots_over_the_budget_are_given_up_in_order(work):
    """An absent member, an unused physical slot, a frozen pg_receivewal and a logical slot."""
    c = Cluster(work, 2, slots={"cdc": {"type": "logical", "database": "postgres", "plugin": PLUGIN},
                                "stuck": {"type": "physical"}, "idle": {"type": "physical"}},
                postgresql={"parameters": {"wal_level": "logical", "wal_keep_size": "16MB", "wal_sender_timeout": 0}})
    n0, n1 = c.members
    receiver = None
    try:
        c.start().wait_followed(n0)
        wait_until(lambda: all(metric(n0, RETAINED, s) is not None for s in SLOTS) and "n1" in c.store.json("status").get("retain_slots", []),
                   60, "all slots exist")
        invalidates = n0.sql("SHOW server_version_num")[0][0] >= "130000"
        os.mkdir(n0.dir + "/received")
        give_to_pg_user(n0.dir + "/received")
        receiver = Process([pg_bin("pg_receivewal"), "-h", "127.0.0.1", "-p", str(n0.pg), "-U", "replicator", "-S", "stuck", "--no-loop",
                            "-D", n0.dir + "/received"], work + "/receiver.log", **as_pg_user())
        wait_until(lambda: n0.sql("SELECT active FROM pg_replication_slots WHERE slot_name = 'stuck'") == [(True,)], 30, "it streams")
        receiver.signal(signal.SIGSTOP)
        n1.proc.signal(signal.SIGTERM)
        n1.proc.wait(60)
        wait_until(lambda: c.store.get("members/n1") is None, 60, "n1 is absent")

        set_config(c, slot_wal_budget="1MB")
        wait_until(lambda: 'slot_wal_budget: "1MB" is not allowed' in n0.proc.text(), 30, "too small a budget is reported")
        set_config(c, slot_wal_budget="192MB")
        wait_until(lambda: metric(n0, "pgregent_slot_wal_budget_bytes") == 192 * MB, 30, "the budget is in effect")
        if invalidates:
            wait_until(lambda: n0.sql("SHOW max_slot_wal_keep_size") == [("192MB",)], 30, "PostgreSQL has the limit")
        assert "rule=X113" not in n0.proc.text()

        oldest = min(name for name in os.listdir(n0.dir + "/data/pg_wal") if len(name) == 24)
        for _ in range(7):
            assert write_segment(n0)
        n0.sql("CHECKPOINT")
        wait_until(lambda: all("replication slot %s retains" % s in n0.proc.text() for s in SLOTS), 30, "each slot is warned of")
        wait_until(lambda: all(retains(n0, s, 6 * SEGMENT, 192 * MB) for s in SLOTS), 30, "the metrics show the amounts")

        # Maintenance mode lets all slots pass the budget before the first is given up.
        set_config(c, pause=True)
        wait_until(lambda: metric(n0, "patroni_is_paused"), 30, "n0 is in maintenance mode")
        for _ in range(7):
            assert write_segment(n0)
        wait_until(lambda: all(retains(n0, s, 193 * MB, 400 * MB) for s in SLOTS), 30, "all slots are over the budget")
        assert "rule=X114" not in n0.proc.text()
        set_config(c, pause=False)

        given_up = SLOTS if invalidates else SLOTS[:-1]
        wait_until(lambda: all(retains(n0, s, 0, 2 * SEGMENT) for s in given_up), 60, "the slots retain little")
        assert list(dict.fromkeys(re.findall(r"replication slot (\w+).* rule=X114", n0.proc.text()))) == given_up
        assert n0.proc.text().count("rule=X113") == len(SLOTS)
        if not invalidates:
            assert "does not limit a permanent logical slot" in n0.proc.text() and consume(n0, "cdc") == []
            return
        wait_until(lambda: not os.path.exists(n0.dir + "/data/pg_wal/" + oldest), 30, "the WAL is removed")
        wait_until(lambda: metric(n0, "pgregent_wal_recycled_bytes") >= SEGMENT, 30, "recycled segments are counted")
        wait_until(lambda: "logical replication slot cdc was invalidated" in n0.proc.text(), 30, "the loss is reported")
        with pytest.raises(psycopg2.errors.ObjectNotInPrerequisiteState):
            consume(n0, "cdc")
        set_config(c, slot_wal_budget=None)
        wait_until(lambda: n0.sql("SHOW max_slot_wal_keep_size") == [("-1",)], 30, "the limit goes with the budget")
    finally:
        if receiver is not None:
            receiver.kill()
        c.stop()

"""Logical slots when a standby cluster is promoted: no consumer goes on with a gap."""
import json

import pytest

from basics.util import wait_until
from namespaces.machines import machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root


def status(m):
    return json.loads(m.run("pgregentctl", "status", "--format", "json").stdout)


def lost(m):
    return sorted(c["fields"]["slot"] for c in status(m)["conditions"] if c["name"] == "slot_lost")


def slots(m):
    return m.sql("SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'logical' ORDER BY 1").split()


def define(m, name):
    m.ok("pgregentctl", "edit-config", "--force", "-s", "slots.%s={type: logical, database: postgres, plugin: pgoutput}" % name)


def create(m, name):
    m.sql(f"SELECT pg_create_logical_replication_slot('{name}', 'pgoutput')")


def exchange(old, new, names):
    wait_until(lambda: status(new)["health"].get("other_site", {}).get("lag_bytes") == 0, 120, lambda: status(new), every=1)
    for m, command in [(old, "demote-cluster"), (new, "promote-cluster")]:
        before = m.ok("pgregentctl", command, "--force").split("successfully")[0]
        assert "logical replication slots are lost" in before and all(name in before for name in names), before
    wait_until(lambda: lost(new) == names and slots(new) == [], 60, lambda: (lost(new), slots(new)), every=1)


def test_slots_are_lost_with_an_error_there_and_back(work):
    with machines_on_bridge(work, 2) as (first, second):
        token = first.init_cluster()
        wait_cluster([first])
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=30", "-s", "retry_timeout=10",
                 "-s", "ignore_slots=[{name: unmanaged}]")
        second.init_cluster("--standby-of", token)
        wait_until(lambda: list(second.members().values()) == [("Standby Leader", "streaming")], 120, "the site streams", every=1)
        second.ok("pgregentctl", "edit-config", "--force", "-s", "ignore_slots=[{name: unmanaged}]")
        for m, name in [(first, "at_both"), (second, "at_both"), (first, "at_first")]:
            define(m, name)
        create(first, "unmanaged")
        wait_until(lambda: slots(first) == ["at_both", "at_first", "unmanaged"], 60, "the slots exist", every=0.5)
        exchange(first, second, ["at_both", "at_first", "unmanaged"])

        # Only a slot that no consumer can have used is created.
        define(second, "at_first")
        define(second, "fresh")
        wait_until(lambda: slots(second) == ["fresh"], 60, lambda: slots(second), every=0.5)
        for name in ("at_both", "at_first", "unmanaged"):
            second.sql(f"SELECT pg_drop_replication_slot('{name}')")
            create(second, name)
        wait_until(lambda: lost(second) == [], 60, lambda: lost(second), every=1)
        assert len(slots(second)) == 4

        # The first site still has its old slot "unmanaged".
        wait_until(lambda: slots(first) == ["unmanaged"], 60, lambda: slots(first), every=0.5)
        exchange(second, first, ["at_both", "at_first", "fresh", "unmanaged"])

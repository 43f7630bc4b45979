"""The direct strings limit no statement, and yet none waits for hours when its machine is lost and no other takes the address over."""
import json
import os
import re
import subprocess

import pytest

from basics.util import wait_until
from features import frameworks
from features.drivers import BUILT, PROGRAMS, SOURCES, running_clients, wait_commits
from features.one_address import VIP, install_authorities, wait_holder
from namespaces.machines import PASSWORD, STATE, connect, create_application, machines_on_bridge, wait_cluster

pytestmark = [pytest.mark.root,
              pytest.mark.skipif(os.path.exists(BUILT + ".unavailable"), reason="the drivers ARE NOT TESTED: there was no network to fetch them")]
NO_DEADLINE_S = 36000
# pgx takes the longest: Go sends a keepalive after 15 s, and nine more.
BOUND_S = 240
WAITING = "SELECT count(*) FROM pg_locks WHERE NOT granted AND waitstart < now() - interval '1 s'"


def test_a_waiting_statement_ends_when_its_machine_is_lost(work):
    """The other frameworks use libpq or JDBC."""
    programs = {**PROGRAMS, "asyncpg": ["/usr/bin/python3", SOURCES + "/framework.py", "asyncpg"]}
    with machines_on_bridge(work, 1) as (node,):
        install_authorities(node)
        node.init_cluster("--vip", VIP)
        wait_holder([node], wait_cluster([node]))
        node.ok("pgregentctl", "edit-config", "--force", "--set", "ttl=24", "--set", "retry_timeout=10")
        create_application(node)
        node.sql(f"DROP TABLE t; {frameworks.TABLES}; GRANT ALL ON t, item TO app")
        entries = {e["driver"]: e for e in json.loads(node.ok("pgregentctl", "connect", "--format", "json"))["strings"]}
        subprocess.run(re.search("sysctl .*", entries["jdbc"]["note"])[0].split(), check=True, timeout=30)
        strings = {driver: entries[driver]["direct"].replace("USER", "app") for driver in programs}
        strings["asyncpg"] = strings["asyncpg"].replace("app@", f"app:{PASSWORD}@")
        with running_clients(strings, node.disk + STATE, NO_DEADLINE_S, programs) as clients, connect([node]) as locking:
            wait_commits(clients)
            # On a busy machine a client's first connection can time out, and that error must not count as the one awaited below.
            for c in clients:
                c.errors[:] = [e for e in c.errors if not e.endswith("timeout expired")]
            locking.cursor().execute("BEGIN; LOCK t IN SHARE MODE")
            wait_until(lambda: node.sql(WAITING) == str(len(clients)), 60, "each client waits, and has nothing to send again", every=0.5)
            assert [c for c in clients if c.errors] == []
            node.power_off()
            # asyncpg reports its error only when the pool has given the connection up.
            wait_until(lambda: all(c.errors for c in clients), BOUND_S, lambda: f"errors of {[c for c in clients if not c.errors]}", every=1)

"""What a node of pgregent init does unaided after its machine has come back."""
import base64
import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
import time

import pytest

from namespaces.machines import (CONFIG, STATE, connect, create_application, etcdctl, insert, machines_on_bridge, three_commands, wait_cluster,
                                 wait_voters)
from basics.util import wait_until

pytestmark = pytest.mark.root
BOUND = 90
RETURNED = "using the embedded etcd of this node again"


def etcd_dir(machine):
    return f"{machine.disk}{STATE}/{machine.address}_2222.etcd"


def boot(machine):
    machine.power_on()
    machine.start("pgregent", CONFIG)


def config_in_etcd(machine):
    """None until the machine's own etcd has caught up with the others, because the read is linearizable."""
    with contextlib.suppress(AssertionError):
        return json.loads(base64.b64decode(etcdctl(machine, "get", "/service/main/config")["kvs"][0]["value"]))


def test_a_damaged_or_rolled_back_etcd_rejoins(work):
    with machines_on_bridge(work, 3) as machines:
        first, second, third = machines
        three_commands(machines)
        create_application(first)
        data, started = etcd_dir(third) + "/data", first.sql("SELECT pg_postmaster_start_time()")

        def roll_back():
            shutil.rmtree(data)
            subprocess.run(["cp", "-a", data + ".copy", data], check=True, timeout=BOUND)

        def truncate():
            os.truncate(data + "/member/snap/db", 6000)

        def rejoin_after(damage):
            """Returns whether the agent has replaced etcd's data."""
            row = next(rows)
            wait_voters(first, machines)
            first.ok("pgregentctl", "edit-config", "--force", "-s", f"maximum_lag_on_failover={2000000 + row}")
            wait_until(lambda: third.run("pgregentctl", "status").returncode == 0, BOUND, "the cluster is healthy", 0.5)
            third.power_off()
            damage()
            shutil.rmtree(data + ".removed", ignore_errors=True)
            boot(third)
            config = wait_until(lambda: config_in_etcd(third), BOUND, lambda: f"{damage.__name__}: {third.logged()[-2000:]}", 0.5)
            assert config["maximum_lag_on_failover"] == 2000000 + row
            wait_until(lambda: third.run("pgregentctl", "status").returncode == 0, BOUND, "the node votes again", 0.5)
            assert insert([first], row)
            return os.path.isdir(data + ".removed")
        rows = itertools.count()
        third.power_off()
        third.power_on()
        third.ok("cp", "-a", data[len(third.disk):], data[len(third.disk):] + ".copy")
        third.start("pgregent", CONFIG)
        # If a write reaches the old log before the first heartbeat, etcd catches up by itself and leaves the agent nothing to repair.
        assert any(rejoin_after(roll_back) for _ in range(4)), "etcd never failed on its old log"
        assert rejoin_after(truncate)
        wait_voters(first, machines)
        assert first.sql("SELECT pg_postmaster_start_time()") == started


def test_a_replica_with_damaged_data_is_cloned_again(work):
    with machines_on_bridge(work, 2) as machines:
        first, second = machines
        second.join(first.init_cluster())
        wait_cluster(machines)
        create_application(first)
        assert insert([first], 1)
        control = second.disk + second.sql("SHOW data_directory") + "/global/pg_control"
        second.power_off()
        os.truncate(control, 100)
        boot(second)
        wait_until(lambda: "reinitializing from node1: data is damaged" in second.logged(), BOUND, lambda: second.logged()[-2000:], 0.5)
        wait_cluster(machines)


def test_events_outlast_a_power_cut_and_name_it(work):
    with machines_on_bridge(work, 1) as (only,):
        only.init_cluster()
        wait_cluster([only])
        only.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=15", "-s", "maximum_lag_on_failover=4711")
        kept = etcd_dir(only) + "/events.json"

        def read():
            with open(kept) as f:
                return f.read()
        wait_until(lambda: os.path.exists(kept) and "maximum_lag_on_failover" in read(), BOUND, "the events are copied", 0.5)
        only.power_off()
        # All machines of the tests share one kernel, and so one boot ID.
        text = re.sub(r'"boot_id":"[^"]+"', '"boot_id":"earlier"', read())
        with open(kept, "w") as f:
            f.write(text)
        boot(only)
        wait_until(lambda: "condition=leader_key_from_before_reboot" in only.run("pgregentctl", "events").stdout, BOUND, "the wait is explained", 0.5)
        wait_cluster([only])
        events = only.ok("pgregentctl", "events", "--since", "1d")
        assert "maximum_lag_on_failover" in events and "duplicate_name" not in events
        assert "the machine has restarted; the agent had not been stopped" in only.run("pgregentctl", "why").stdout


def test_a_leader_whose_disk_is_rolled_back_becomes_a_standby(work):
    with machines_on_bridge(work, 3) as machines:
        first, *others = machines
        three_commands(machines)
        create_application(first)
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=16", "-s", "loop_wait=2", "-s", "retry_timeout=7")
        data = first.disk + first.sql("SHOW data_directory")
        first.sql("CHECKPOINT")
        subprocess.run(["cp", "-a", data, data + ".snapshot"], check=True, timeout=BOUND)
        for row in range(3):
            assert insert([first], row)
            first.sql("SELECT pg_switch_wal(); CHECKPOINT")
        first.power_off()
        shutil.rmtree(data)
        os.rename(data + ".snapshot", data)
        boot(first)
        wait_until(lambda: insert(others, 3), BOUND, "another node takes over", 0.5)
        wait_until(lambda: others[0].members().get(first.name) == ("Quorum Standby", "streaming"), 2 * BOUND, lambda: first.logged()[-3000:], 0.5)
        wait_until(lambda: first.sql("SELECT count(*) FROM t") == "4", BOUND, "the former leader has all rows")


def test_an_agent_leaves_its_silent_etcd_and_returns(work):
    with machines_on_bridge(work, 3) as machines:
        first, _, third = machines
        three_commands(machines)
        wait_voters(first, machines)
        # With fast_failover: auto the leases would last 20 s.
        first.ok("pgregentctl", "edit-config", "--force", "-s", "fast_failover=off", "-s", "ttl=10", "-s", "loop_wait=2", "-s", "retry_timeout=1")

        def member_key():
            return etcdctl(first, "get", "/service/main/members/node3")["kvs"][0]

        def has_new_lease():
            return etcdctl(first, "lease", "timetolive", "%x" % member_key()["lease"])["granted-ttl"] == 10
        wait_until(has_new_lease, BOUND, "node3 uses the new ttl", 0.5)
        created, returns = member_key()["create_revision"], third.logged().count(RETURNED)
        third.ok("nft", "add table ip silent; add chain ip silent in { type filter hook input priority 0; };"
                 "add rule ip silent in tcp dport 2322 drop")
        until = time.monotonic() + 25
        wait_until(lambda: member_key()["create_revision"] != created or time.monotonic() > until, BOUND, "more than two ttl pass", 1)
        assert member_key()["create_revision"] == created
        third.ok("nft", "delete table ip silent")
        wait_until(lambda: third.logged().count(RETURNED) > returns, 2 * BOUND, "node3 uses its own etcd again", 0.5)


def test_a_leader_behind_a_new_firewall_rule_gives_way(work):
    with machines_on_bridge(work, 3) as machines:
        first = three_commands(machines)
        wait_voters(first, machines)
        create_application(first)
        assert insert(machines, 1)
        first.ok("pgregentctl", "edit-config", "--force", "-s", "primary_outage_timeout=30")
        # Replication goes on, because its connections are open.
        first.ok("nft", "add table ip wall; add chain ip wall in { type filter hook input priority 0; };"
                 "add rule ip wall in iifname != lo tcp dport 5432 tcp flags & (syn|ack) == syn drop")
        for condition in ("cannot_reach_leader", "leader_unreachable"):
            said = wait_until(lambda: condition in (out := first.run("pgregentctl", "why").stdout) and out, BOUND, condition, 0.5)
            assert "Writes:     yes" not in said, said
        wait_until(lambda: "rule=X196" in first.logged(), BOUND, "the leader steps down", 0.5)
        others = [m for m in machines if m is not first]
        wait_until(lambda: insert(others, 2), BOUND, "another node accepts writes", 0.5)
        with connect(others) as conn, conn.cursor() as cursor:
            cursor.execute("SELECT DISTINCT n FROM t ORDER BY n")
            assert cursor.fetchall() == [(1,), (2,)]

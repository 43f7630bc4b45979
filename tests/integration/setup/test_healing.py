"""What a node of pgregent init does unaided after its machine has come back."""
import os
import re
import shutil

import pytest

from machines import CONFIG, STATE, create_application, insert, machines_on_bridge, three_commands, wait_cluster, wait_voters
from util import wait_until

pytestmark = pytest.mark.root
BOUND = 90


def etcd_dir(machine):
    return f"{machine.disk}{STATE}/{machine.address}_2222.etcd"


def boot(machine):
    machine.power_on()
    machine.start("pgregent", CONFIG)


def test_a_damaged_or_rolled_back_etcd_rejoins(work):
    with machines_on_bridge(work, 3) as machines:
        first, second, third = machines
        three_commands(machines)
        create_application(first)
        data, started = etcd_dir(third) + "/data", first.sql("SELECT pg_postmaster_start_time()")

        def roll_back():
            shutil.rmtree(data)
            os.rename(data + ".copy", data)

        def truncate():
            os.truncate(data + "/member/snap/db", 6000)
        third.power_off()
        third.power_on()
        third.ok("cp", "-a", data[len(third.disk):], data[len(third.disk):] + ".copy")
        third.start("pgregent", CONFIG)
        for row, damage in enumerate((roll_back, truncate)):
            wait_voters(first, machines)
            first.ok("pgregentctl", "edit-config", "--force", "-s", f"maximum_lag_on_failover={2000000 + row}")
            wait_until(lambda: third.run("pgregentctl", "status").returncode == 0, BOUND, "the cluster is healthy", 0.5)
            third.power_off()
            damage()
            shutil.rmtree(data + ".removed", ignore_errors=True)
            boot(third)
            wait_until(lambda: os.path.isdir(data + ".removed"), BOUND, lambda: f"{damage.__name__}: {third.logged()[-2000:]}")
            wait_until(lambda: third.run("pgregentctl", "status").returncode == 0, BOUND, "the node votes again", 0.5)
            assert insert([first], row)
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

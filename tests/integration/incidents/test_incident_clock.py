"""A clock that is wrong, and is corrected later."""
import json
import os

import pytest

from basics.util import give_to_pg_user, wait_until
from failures.wrong_clock import DAY, YEAR, set_clock
from namespaces.machines import machines_on_bridge, three_commands, wait_cluster, wait_ok

pytestmark = pytest.mark.root
BOUND = 180
# More than the retention. Later the node would renew its certificates, and the etcd of these tests keeps the true time.
AHEAD = 20 * DAY


def says(m, *texts):
    def status():
        return m.run("pgregentctl", "status").stdout
    wait_until(lambda: (said := status()) and all(text in said for text in texts), BOUND, status, 0.5)


def reboot_with_clock(m, seconds):
    m.terminate_agent()
    m.agent.wait(BOUND)
    set_clock(m, seconds)
    m.reboot()


def test_status_names_the_clock_of_a_replica(work):
    with machines_on_bridge(work, 3) as machines:
        leader = three_commands(machines)
        wait_ok(leader)
        replica = next(m for m in machines if m is not leader)
        reboot_with_clock(replica, YEAR)
        says(leader, f"a clock is wrong: the clock of {replica.name} seems to be ahead of this one", "NTP")
        says(replica, "a clock is wrong: the clock of", "seems to be behind this one")
        # The certificates tolerate these.
        set_clock(replica, 600)
        says(leader, f"{leader.name}: a clock is wrong: the clock of {replica.name} is more than 30 s ahead")
        set_clock(replica, -600)
        says(leader, f"{replica.name}: a clock is wrong: the clock of its upstream server is more than 30 s ahead")
        set_clock(replica, 0)
        assert wait_cluster(machines, "Quorum Standby") is leader
        wait_ok(leader)


def labels(m):
    done = m.run("pgregentctl", "backup", "list", "--format", "json")
    return [row["label"] for row in json.loads(done.stdout)["backups"]] if done.returncode == 0 else []


def new_repository(work):
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    return work + "/repository"


def clock_or_backup_conditions(m):
    conditions = json.loads(m.run("pgregentctl", "status", "--format", "json").stdout)["conditions"]
    return [c for c in conditions if c["name"].startswith(("clock", "backup", "archiv"))]


def back_up(m):
    wait_until(lambda: "is complete" in m.run("pgregentctl", "backup", "now", "--type", "full").stdout, BOUND, m.logged, 1)


def test_a_clock_that_was_ahead_expires_nothing_and_stops_no_backup(work):
    with machines_on_bridge(work, 1) as (m,):
        m.init_cluster("--backup", new_repository(work))
        wait_until(lambda: labels(m), BOUND, "the first backup", 0.5)
        back_up(m)
        back_up(m)
        true = labels(m)
        m.sql("CREATE TABLE t AS SELECT 1 AS n")
        reboot_with_clock(m, AHEAD)
        wait_until(lambda: len(labels(m)) == len(true) + 1, BOUND, "the schedule takes a backup", 0.5)
        set_clock(m, AHEAD + DAY)
        back_up(m)
        assert labels(m)[:len(true)] == true
        future = labels(m)[len(true):]
        m.sql("INSERT INTO t VALUES (2)")

        set_clock(m, 0)
        wait_until(lambda: len(now := labels(m)) == len(true) + 1 and now[-1] < future[0], BOUND, m.logged, 0.5)
        assert set(future) <= {name for _, names, _ in os.walk(work + "/repository/pgregent-foreign") for name in names}
        wait_until(lambda: not clock_or_backup_conditions(m), BOUND, lambda: m.ok("pgregentctl", "why"), 0.5)
        m.ok("pgregentctl", "restore", "--to", "latest", "--force")
        assert wait_cluster([m]).sql("SELECT sum(n) FROM t") == "3"


def test_backups_that_are_all_in_the_future_wait_for_a_person(work):
    with machines_on_bridge(work, 1) as (m,):
        m.init_cluster()
        wait_cluster([m])
        m.ok("pgregent", "set", "--backup", new_repository(work))
        reboot_with_clock(m, AHEAD)
        future, = wait_until(lambda: labels(m), BOUND, m.logged, 0.5)
        set_clock(m, 0)
        says(m, "a clock is wrong: the last backup is dated", "pgregentctl backup set-aside")
        refused = m.run("pgregentctl", "backup", "now")
        assert refused.returncode == 1 and "is dated in the future" in refused.stderr and labels(m) == [future]
        assert future in m.ok("pgregentctl", "backup", "set-aside", "--force")
        assert labels(m) < [future]
        wait_until(lambda: not clock_or_backup_conditions(m), BOUND, lambda: m.ok("pgregentctl", "why"), 0.5)

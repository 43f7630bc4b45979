"""Two linked sites find each other again after their nodes were replaced or moved, or the command that would end this refuses."""
import os
import time

import pytest

from basics.util import BUILD, wait_until
from members.released import BUILT, install, require_release
from namespaces.machines import PASSWORD, insert, machines_on_bridge, token_in
from test_move import boot_at
from test_second_site import switch_to
from test_site_order import ask, commit, cut, link_sites, status, wait_condition, wait_rows

pytestmark = pytest.mark.root


def use_release(commit_id, machines):
    require_release(commit_id)
    for m in machines:
        os.mkdir(m.disk + "/var/lib/programs")
        install(f"{BUILT}/{commit_id}/build/release", m.disk + "/var/lib/programs")
        m.env["PATH"] = "/var/lib/programs:" + m.env["PATH"]


def upgrade(m):
    install(BUILD, m.disk + "/var/lib/programs")
    wait_until(lambda: m.run("pgregentctl", "upgrade").returncode == 0, 90, "the agent is upgraded", every=1)


def wait_roles_confirmed(first, second):
    """Fails nothing, so that a release without these fields shows its real fault."""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline and not (
            second.registry()["site"].get("primary") and second.registry().get("site_knows", {}).get("standby") and "site_knows" in first.registry()):
        time.sleep(0.5)


def add_leader(old, new):
    new.join(token_in(old.ok("pgregent", "token")))
    wait_until(lambda: old.members().get(new.name) == ("Replica", "streaming"), 120, lambda: status(old), every=1)
    switch_to(new)
    wait_until(lambda: new.members().get(old.name) == ("Replica", "streaming"), 120, lambda: status(new), every=1)


def promote_and_replace(first, second, successor):
    first.power_off()
    second.ok("pgregentctl", "promote-cluster", "--force")
    add_leader(second, successor)
    successor.ok("pgregent", "leave", second.name, "--force")
    second.power_off()
    commit([successor], 2)


def test_a_promoted_site_is_heard_after_all_its_nodes_were_replaced(work):
    with machines_on_bridge(work, 3) as (first, second, successor):
        link_sites([first], second)
        wait_roles_confirmed(first, second)
        promote_and_replace(first, second, successor)
        seen = len(first.logged())
        first.reboot()
        wait_condition(first, "site_superseded")
        assert not insert([first], 9)
        wait_until(lambda: first.registry()["site"]["nodes"].keys() == {successor.name}, 60, "the new node is registered", every=1)
        assert "promoted self" not in first.logged()[seen:]

        # The new node has no WAL from before its join, which a rewind would need.
        wait_until(lambda: first.members().get(first.name) == ("Replica", "running"), 90, lambda: status(first), every=1)
        first.run("timeout", "10", "pgregentctl", "demote-cluster", "--force")
        rebuild = ("pgregentctl", "reinit", "main", "--from-remote", "--force")
        wait_until(lambda: first.run(*rebuild).returncode == 0, 120, lambda: first.run(*rebuild).stderr + status(first), every=2)
        wait_rows([first], "1,2")

        # A site that has ended the link no longer stops its primary for the other.
        first.ok("pgregent", "leave", "--site", "site2", "--force")
        wait_until(lambda: "condition=site_link_broken" in status(successor), 150, lambda: status(successor), every=2)
        assert "refuses this one's reports" in status(successor) and successor.run("pgregentctl", "status").returncode == 2


def test_the_primary_site_keeps_a_node_that_the_other_knows(work):
    with machines_on_bridge(work, 3) as (first, second, successor):
        link_sites([first], second)
        wait_roles_confirmed(first, second)
        cut(second, True)
        needed = first.sql("SELECT current_setting('data_directory') || '/pg_wal/' || pg_walfile_name(pg_current_wal_lsn())")
        add_leader(first, successor)
        # Otherwise the second site could still get this segment from the old leader when the cut heals.
        first.ok("rm", "-f", needed)
        refused = successor.run("pgregent", "leave", first.name, "--force")
        assert refused.returncode == 1 and "the site site2 has not confirmed" in refused.stderr, refused
        assert first.name in successor.registry()["nodes"]
        cut(second, False)
        wait_until(lambda: successor.name in second.registry()["site"]["nodes"], 60, "the sites are in contact", every=1)
        successor.ok("pgregent", "leave", first.name, "--force")
        # The successor is a copy from after the cut, so it lacks the WAL that the second site needs next.
        second.ok("pgregentctl", "reinit", "site2", "--from-remote", "--force")
        commit([successor], 2)
        wait_rows([second], "1,2")


def test_both_sites_move(work):
    with machines_on_bridge(work, 2) as (first, second):
        link_sites([first], second)
        wait_roles_confirmed(first, second)
        boot_at(first, "10.78.0.11")
        boot_at(second, "10.78.0.12")
        refused = first.run("pgregent", "move", "--no-start")
        assert refused.returncode == 1 and "as in node2=10.78.0.2" in refused.stderr, refused

        # The user is wrong about the address at first, and corrects it while the agent runs.
        first.start("pgregent", "move", "node2=10.78.0.22")
        second.start("pgregent", "move")
        for m in (first, second):
            m.printed()
        commit([first], 2)
        wait_until(lambda: first.registry()["site"]["nodes"]["node2"]["host"] == "10.78.0.22", 30, "the given address is registered")
        assert "now calls the site site2" in first.ok("pgregent", "move", "node2=10.78.0.12")
        wait_rows([second], "1,2")


def test_a_replaced_site_of_the_last_release_is_reported_until_its_upgrade(work):
    with machines_on_bridge(work, 3) as (first, second, successor):
        use_release("0e334254", [second, successor])
        link_sites([first], second)
        promote_and_replace(first, second, successor)
        first.reboot()
        wait_until(lambda: "condition=site_link_broken" in status(first), 150, lambda: status(first), every=2)
        upgrade(successor)
        wait_condition(first, "site_superseded")
        wait_until(lambda: "site_link_broken" not in status(first), 60, lambda: status(first), every=1)


def test_the_poolers_of_a_standby_site_of_0_3_0_keep_their_function(work):
    def logs_in():
        return second.run("psql", "-XAtc", "SELECT 1", f"host={second.address} port=6432 user=app dbname=postgres sslmode=require",
                          env={"PGPASSWORD": PASSWORD}).stdout == "1\n"

    def has_function():
        return first.sql("SELECT count(*) FROM pg_proc WHERE proname = 'pooler_login'") == "1"

    with machines_on_bridge(work, 2) as (first, second):
        use_release("3bb1fa84", [first, second])
        link_sites([first], second, "--pooler", reports=False)
        second.ok("pgregent", "set", "--pooler")
        wait_until(logs_in, 90, lambda: status(second), every=1)
        upgrade(first)
        wait_until(lambda: ask(first, "SELECT to_regnamespace('pg_pgregent')") == "pg_pgregent", 60, "the views are made", every=1)
        # The function would be gone after one ttl.
        until = first.sql("SELECT now() + '45 s'")
        wait_until(lambda: not has_function() or first.sql(f"SELECT now() > '{until}'") == "t", 120, "", every=2)
        assert has_function() and logs_in()
        upgrade(second)
        wait_until(lambda: not has_function(), 120, "the function is dropped", every=2)
        wait_until(logs_in, 30, lambda: status(second), every=1)

"""Machines that return to snapshots, and a clone of a machine beside its original."""
import contextlib
import glob
import os
import re
import shutil
import signal
import subprocess

import psycopg2
import pytest

from basics.util import below_named, descendants, free_port, give_to_pg_user, pg_bin, wait_until
from features.archive_rig import complete_files
from members.incidents import BOUND, frozen, reconfigure, settings, start, stop
from namespaces.machines import CONFIG, STATE, etcdctl, machines_on_bridge, token_in, wait_cluster

SWITCH = "SELECT pg_create_restore_point('x'), pg_switch_wal()"
ROWS = "SELECT string_agg(era, ' ' ORDER BY era) FROM t"


def copy_tree(source, target):
    shutil.rmtree(target, ignore_errors=True)
    subprocess.run(["cp", "-a", source, target], check=True)


def status_words(m):
    return " ".join(m.run("pgregentctl", "status").stdout.split())


def snapshot_while_running(m):
    """The supervisor keeps running, because nsenter would stop itself together with its child. It writes nothing to that disk."""
    pids = {pid for below in descendants(m.agent.pid) for pid in descendants(below)}

    def send(signo):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signo)
    send(signal.SIGSTOP)
    try:
        copy_tree(m.disk + "/var/lib", m.disk + "/snapshot")
    finally:
        send(signal.SIGCONT)


def write_other_history(m, archive):
    """Runs a copy of the stopped replica as a primary on the same timeline, and puts the segment that it writes into the archive."""
    data, port = m.dir + "/copy", free_port()
    copy_tree(m.dir + "/data", data)
    for name in {"standby.signal", "recovery.conf"} & set(os.listdir(data)):
        os.unlink(os.path.join(data, name))
    subprocess.run([pg_bin("pg_ctl"), "-D", data, "-l", data + ".log", "-o", f"-p {port}", "-w", "start"], check=True)
    try:
        conn = psycopg2.connect(host="127.0.0.1", port=port, user="postgres")
        conn.autocommit = True
        cursor = conn.cursor()
        cursor.execute("INSERT INTO t VALUES ('discarded')")
        cursor.execute("SELECT pg_walfile_name(pg_switch_wal())")
        shutil.copy(f"{data}/pg_wal/{cursor.fetchone()[0]}", archive)
    finally:
        subprocess.run([pg_bin("pg_ctl"), "-D", data, "-m", "immediate", "stop"], check=True)


@pytest.mark.parametrize("may_clone", [True, False], ids=["may_clone", "never"])
def test_a_replica_replays_another_history_after_its_check(make, may_clone):
    """It looks like the replica of a leader that has lost commits, so no setting allows the removal of its data."""
    c, op = start(make, 2, postgresql=settings(remove_data_directory_on_diverged_timelines=may_clone))
    n0, n1 = c.members
    archive = n1.dir + "/archive"
    os.mkdir(archive)
    n0.sql("CREATE TABLE t (era text)")
    wait_until(lambda: n1.try_sql(ROWS), BOUND, "the replica has the table")
    # The delay keeps the replay in the common history until the checks after the start are over.
    reconfigure(n1, "  basebackup:\n", f"  recovery_conf: {{restore_command: cp {archive}/%f %p, recovery_min_apply_delay: 15s}}\n  basebackup:\n")
    wait_until(lambda: f"{archive}/" in n1.proc.text() or n1.try_sql("SHOW recovery_min_apply_delay") == [("15s",)], BOUND, "the settings apply")
    n0.sql("INSERT INTO t VALUES ('before')")
    end = n0.sql("SELECT pg_switch_wal()")[0][0]
    wait_until(lambda: n1.try_sql(f"SELECT pg_last_wal_receive_lsn() >= '{end}'") == [(True,)], BOUND, "the replica has the whole segment")
    stop(n1)
    write_other_history(n1, archive)
    for _ in range(2):
        n0.sql("INSERT INTO t VALUES ('new'); " + SWITCH)

    n1.start()
    wait_until(lambda: "incorrect prev-link" in n1.proc.text() or "has diverged" in n1.proc.text(), BOUND, "the replay stops")
    shutil.rmtree(archive)
    finding = op.finds("diverged", n1, "cannot be rewound", "pgregentctl reinit")
    assert n1.status("/replica")[0] == 503 and "step=remove" not in n1.proc.text()
    finding.run("pgregentctl reinit it n1")
    wait_until(lambda: n1.try_sql(ROWS) == [("before new new",)] and n1.status("/replica")[0] == 200, BOUND, "the replica is healed")


def form_cluster(machines, *options):
    token = machines[0].init_cluster(*options)
    wait_cluster(machines[:1])
    machines[0].ok("pgregentctl", "edit-config", "--force", "--set", "ttl=30", "--set", "retry_timeout=10")
    for m in machines[1:]:
        m.join(token)
    return wait_cluster(machines, bound=2 * BOUND)


@pytest.mark.root
def test_all_machines_return_to_snapshots_and_the_repository_does_not(work):
    """The start of the leader is held up, so that a replica would have time for the archive."""
    repository = work + "/repository"
    os.mkdir(repository)
    give_to_pg_user(repository)
    with machines_on_bridge(work, 2) as pair:
        leader, replica = pair

        def boot(each):
            for m in pair:
                m.power_off()
            for m in pair:
                each(m)
                m.reboot()
            wait_until(lambda: [state for _, state in leader.members().values()] == ["stopped"] * 2, BOUND, leader.members, every=0.5)

        form_cluster(pair, "--backup", repository)
        leader.ok("pgregent", "set", "backup.verify_interval=0")
        wait_until(lambda: '"full"' in leader.run("pgregentctl", "backup", "list", "--format", "json").stdout, BOUND, "the first backup", every=1)
        leader.sql("CREATE TABLE t (era text); INSERT INTO t VALUES ('before')")
        leader.ok("pgregentctl", "stop", "main", "--force")
        boot(lambda m: copy_tree(m.disk + "/var/lib", m.disk + "/snapshot"))
        leader.ok("pgregentctl", "start", "main")
        leader.sql("INSERT INTO t VALUES ('discarded')")
        discarded = re.search(r"Backup (\S+) \(full\)", leader.ok("pgregentctl", "backup", "now", "--type", "full"))[1]
        last = [leader.sql("SELECT pg_create_restore_point('x'); SELECT pg_walfile_name(pg_switch_wal())").split()[-1] for _ in range(2)][-1]
        wait_until(lambda: leader.sql("SELECT last_archived_wal FROM pg_stat_archiver") >= last, BOUND, "the archive has that WAL", every=0.5)

        boot(lambda m: copy_tree(m.disk + "/snapshot", m.disk + "/var/lib"))
        copies = replica.logged().count("job started name=pg_basebackup")
        with frozen(below_named(leader.agent.pid, "pgregent-files")):
            replica.children.append(subprocess.Popen(replica.inside(["pgregentctl", "start", "main"]), env=replica.env))
            wait_until(lambda: replica.members().get("node2", ("", ""))[1] not in ("", "stopped", "starting"), BOUND, "the replica runs", every=0.2)
        assert wait_cluster(pair) is leader
        leader.sql("INSERT INTO t VALUES ('new')")
        target = leader.sql("SELECT now()")
        wait_until(lambda: replica.sql(ROWS) == "before new", BOUND, lambda: replica.sql(ROWS))
        assert replica.logged().count("job started name=pg_basebackup") == copies
        wait_until(lambda: "backup set-aside main" in leader.run("pgregentctl", "status").stdout, BOUND, "the advice", every=1)
        leader.ok("pgregentctl", "backup", "set-aside", "main", "--force")
        wait_until(lambda: "archive_has_false_wal" not in leader.run("pgregentctl", "status").stdout, BOUND, "the archive is clean", every=1)
        # The newest backup from before that time is of the discarded history.
        leader.sql("INSERT INTO t VALUES ('too late')")
        leader.ok("pgregentctl", "restore", "--copy", "--to", target, "--force")
        assert leader.ok("pgregentctl", "psql", "--copy", "--", "-Atc", ROWS.replace(" t", " public.t")).strip() == "before new"
        assert discarded not in leader.ok("pgregentctl", "backup", "list") and glob.glob(f"{repository}/pgregent-foreign/*/backup/main/{discarded}")


@pytest.mark.root
def test_the_commits_of_later_timelines_can_be_reached_after_a_return(work):
    """The leader's crash recovery writes other WAL than the archive has, so the cluster itself cannot restore them."""
    repository = work + "/repository"
    os.mkdir(repository)
    give_to_pg_user(repository)
    with machines_on_bridge(work, 3) as (first, second, copy):
        pair = [first, second]

        def switch_to(m):
            m.ok("pgregentctl", "switchover", "--candidate", m.name, "--force")
            assert wait_cluster(pair) is m
            m.sql(f"INSERT INTO t VALUES ('{m.name}')")

        form_cluster(pair, "--backup", repository)
        first.ok("pgregent", "set", "backup.verify_interval=0")
        wait_until(lambda: '"full"' in first.run("pgregentctl", "backup", "list", "--format", "json").stdout, BOUND, "the first backup", every=1)
        first.sql("CREATE TABLE t (era text); INSERT INTO t VALUES ('before')")
        for m in pair:
            snapshot_while_running(m)
        wait_cluster(pair)
        switch_to(second)
        switch_to(first)
        last = first.sql("SELECT pg_walfile_name(pg_switch_wal())")
        wait_until(lambda: complete_files(f"{repository}/archive/main/*/*/{last}-*"), BOUND, "the archive has that WAL")

        for m in pair:
            m.power_off()
        for m in pair:
            copy_tree(m.disk + "/snapshot", m.disk + "/var/lib")
        # The replica would replay the archive, get ahead, and lead with the true history.
        first.reboot()
        wait_until(lambda: first.members().get(first.name, ("", ""))[0] == "Leader", BOUND, "node1 leads alone", every=1)
        advice = f"pgregent init --from-backup with --timeline {int(last[:8], 16)} "
        wait_until(lambda: advice in status_words(first), BOUND, lambda: status_words(first), every=1)
        copy.init_cluster("--from-backup", repository, "--timeline", str(int(last[:8], 16)))
        wait_cluster([copy])
        assert copy.sql(ROWS) == "before node1 node2"


@pytest.mark.root
def test_a_node_returns_to_a_snapshot_from_before_a_leave(work):
    """It has the old authorities, so to this node all others seem to be lost."""
    with machines_on_bridge(work, 3) as (leader, old, leaving):
        form_cluster([leader, old, leaving])
        old.power_off()
        copy_tree(old.disk + "/var/lib", old.disk + "/snapshot")
        old.reboot()
        wait_cluster([leader, old, leaving], "Quorum Standby", 2 * BOUND)
        leader.ok("pgregent", "leave", "node3", "--force")
        leaving.power_off()
        old.power_off()
        copy_tree(old.disk + "/snapshot", old.disk + "/var/lib")
        old.reboot()
        wait_until(lambda: "other certificate authorities" in status_words(old), BOUND, lambda: status_words(old), every=1)
        assert "pgregent leave node2" in status_words(old)
        done = old.run("pgregent", "--recover-store", CONFIG)
        assert done.returncode == 1 and leader.address + ":2222 still runs" in done.stderr, done


@pytest.mark.root
def test_a_clone_boots_beside_its_original(work):
    with machines_on_bridge(work, 3) as (leader, original, clone):
        form_cluster([leader, original])
        clone.power_off()
        original.power_off()
        for part in ("/etc", "/var/lib"):
            copy_tree(original.disk + part, clone.disk + part)
        clone.power_on()

        def assert_agent_exits():
            logged = len(clone.logged()) if os.path.exists(clone.log) else 0
            clone.start("pgregent", CONFIG)
            assert clone.agent.wait(BOUND) == 1 and "it is a copy of node2" in clone.logged()[logged:]
            assert "postmaster running" not in clone.logged()

        assert_agent_exits()
        original.reboot()
        wait_cluster([leader, original])
        # The original may have been powered off before its new etcd had published its name and client URL.
        wait_until(lambda: all("name" in member for member in etcdctl(leader, "member", "list")["members"]), BOUND, "both etcd members have started")
        before = leader.registry()["nodes"], etcdctl(leader, "member", "list")["members"], clone.read(CONFIG)
        assert_agent_exits()
        for command in (["move", "--no-start"], ["move", "--no-start", "node2=" + clone.address], ["leave", "--force"]):
            done = clone.run("pgregent", *command)
            assert done.returncode == 1 and "a copy of node2, which runs at " + original.address in done.stderr, done
        assert (leader.registry()["nodes"], etcdctl(leader, "member", "list")["members"], clone.read(CONFIG)) == before

        clone.ok("rm", "-r", CONFIG, STATE, original.sql("SHOW data_directory"))
        clone.join(token_in(leader.ok("pgregent", "token")))
        wait_cluster([leader, original, clone], "Quorum Standby", 2 * BOUND)

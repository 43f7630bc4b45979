"""A restore that is killed in any step ends with one set of data on all members, and never with two primaries."""
import contextlib
import os
import pathlib

from features.backup_rig import BOUND, aside, kill_node
from members.cluster import WriteProbe
from failures.faults import kill
from basics.util import wait_until


@contextlib.contextmanager
def restoring(b, target):
    with b.spawn("restore", "--to", target, "--force") as command:
        try:
            yield command
        finally:
            command.kill()


def restart(m):
    kill_node(m)
    m.start()


def replace_worker(m):
    old = wait_until(lambda: m.helper("worker"), BOUND, "the worker runs")
    kill(old)
    wait_until(lambda: m.helper("worker") not in (None, old), BOUND, "the worker is replaced")


def rows_of(m):
    return [v for v, in m.sql("SELECT v FROM probe")]


def check_undo_after_a_missed_failover(b, stale, target):
    others = [m for m in b.c.members if m is not stale]
    kill_node(stale)
    b.c.store.delete("leader")
    b.c.store.delete("members/" + stale.name)
    leader = b.c.wait_leader(BOUND, but=stale)
    b.insert(-2)
    rows = rows_of(leader)
    b.wait_rows(rows, others)
    timeline = int(leader.sql("SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8)")[0][0], 16)
    b.ctl("restore", "--to", target, "--force")
    stale.start()
    b.wait_rows([-1])

    # Only the primary of an earlier timeline has old data.
    kept = {m: "%s/data.restore/before-%d" % (m.dir, b.stored()["data_id"]) for m in others}
    for path in kept.values():
        os.rename(path, path + ".away")
    out = b.ctl("restore", "--undo", "--force", status=1)
    assert "lacks the commits of timeline %d" % timeline in out and "--to latest --timeline %d" % timeline in out, out
    for path in kept.values():
        os.rename(path + ".away", path)

    # Until the decision an undo can be aborted, so the old data is unchanged until then.
    control = pathlib.Path(kept[leader], "global/pg_control")
    before = control.read_bytes()
    b.hold("activate")
    # This is the request of an undo whose command is killed at once. The same command goes on with it.
    assert leader.status("/pgregent/restore", "POST", {"action": "start", "target": "undo"}, BOUND)[0] == 200
    wait_until(lambda: "restore --undo` goes on with it" in b.ctl("restore"), BOUND, "the undo is shown", 0.3)
    with b.spawn("restore", "--undo", "--force") as command:
        try:
            b.wait_held("activate")
        finally:
            command.kill()
    assert b.stored()["phase"] == "restored" and control.read_bytes() == before
    restart(leader)
    b.release("activate")
    b.wait_rows(rows)


def test_faults_before_the_decision_keep_the_old_data(backups):
    b = backups(n=3, holds=True).start()
    n0 = b.c.leader()
    b.back_up()
    target = b.insert(-1)
    # No unfinished copy stays, also before the first restore that succeeds.
    with b.failing_replay(n0):
        assert "could not replay the WAL" in b.ctl("restore", "--to", target, "--force", status=1)
    wait_until(lambda: all(aside(m) == [] for m in b.c.members), BOUND, "the unfinished copies are removed")
    replica = next(m for m in b.c.members if m is not n0)
    with b.failing_replay(replica), b.spawn("restore", "--to", target) as command:
        wait_until(lambda: replica.name + " has no copy" in b.ctl("restore"), BOUND, "the replica's preparation fails", 0.5)
        wait_until(lambda: aside(replica) == [], BOUND, "the replica removes its copy")
        assert b.stored()["phase"] == "preparing"
        assert "it has no copy, and will be cloned: could not replay" in command.communicate("n\n", BOUND)[0]

    with WriteProbe(b.c) as writers:
        writers.first_ack()
        b.hold("prepare")
        with restoring(b, target):
            b.wait_held("prepare")
        assert "restores a copy" in b.ctl("restore") and "only one can run at a time" in b.ctl("restore", "--to", "latest", status=1)
        for option in (["--check"], ["--timeline", "1"]):
            assert "only one can run at a time" in b.ctl("restore", "--to", target, *option, status=1) and b.stored()["phase"] == "preparing"
        b.ctl("restore", "--undo")
        b.wait_phase("aborted")
        with b.spawn("restore", "--to", target, "--timeline", "1") as command:
            wait_until(lambda: "--timeline 1` goes on with it" in b.ctl("restore"), BOUND, "the restore is shown", 0.3)
            command.kill()
        b.release("prepare")
        assert "WILL BE LOST" in b.ctl("restore", "--to", target, "--timeline", "1", text="n\n", status=1)

        b.hold("promote")
        with restoring(b, target) as command:
            b.wait_held("promote")
            assert n0.status("/primary")[0] == 503 and "the primary is stopped for the restore" in b.ctl("status", status=2)
            replace_worker(n0)
            b.ctl("restore", "--undo")
            assert "the cluster keeps its data" in command.communicate(timeout=BOUND)[0]
        lost = b.c.wait_leader(BOUND)
        b.release("promote")
        b.c.wait_followed(lost, BOUND)

        # The member that was to lead is lost.
        b.hold("promote")
        with restoring(b, target):
            b.wait_held("promote")
        kill_node(lost)
        assert "has left" in b.wait_phase("aborted")["reason"]
        b.release("promote")
        leader = b.c.wait_leader(BOUND, but=lost)
        lost.start()
    assert writers.missing_on(leader) == [] and writers.overlaps() == []
    b.wait_rows(rows_of(leader))
    wait_until(lambda: all(aside(m) == [] for m in b.c.members), BOUND, "the copies are removed")
    check_undo_after_a_missed_failover(b, leader, target)


def test_faults_that_the_restore_survives(backups):
    b = backups(n=3, holds=True, synchronous_mode=True, ttl=15).start()
    n0, n1, n2 = b.c.members
    b.back_up()
    target = b.insert(1)
    b.insert(2)
    for step in ("prepare", "promote", "follow"):
        b.hold(step)
    with restoring(b, target):
        b.wait_held("prepare")
    replace_worker(n0)
    restart(n1)
    # This one is down during the restore, and returns with the old data.
    kill_node(n2)
    b.c.store.delete("members/n2")
    b.release("prepare")
    with restoring(b, target):
        b.wait_held("promote")
    replace_worker(n0)
    b.release("promote")
    b.wait_held("follow")
    restart(n1)
    b.release("follow")
    b.wait_rows([1], [n0, n1])
    assert n1.copies() == 1

    # It does not lead, not even as the only member.
    for m in (n0, n1):
        kill_node(m)
        b.c.store.delete("members/" + m.name)
    b.c.store.delete("leader")
    n2.start()
    wait_until(lambda: aside(n2) and any(n.startswith("before-") for n in aside(n2)), BOUND, "n2 sets its data aside")
    wait_until(lambda: "waiting for leader to bootstrap" in n2.proc.text(), BOUND, "n2 decides without a leader")
    assert b.c.store.get("leader") is None and n2.postmaster() is None
    for m in (n0, n1):
        m.start()
    b.wait_rows([1])
    assert "name=pg_rewind" not in n2.proc.text()


def test_the_leader_is_killed_in_each_step_after_the_decision(backups):
    b = backups(ttl=15).start()
    n0, n1 = b.c.members
    b.back_up()
    rows = []
    for number, line in enumerate(("setting the old data aside", "rewriting /sync", "moving the restored data", "restore: starting PostgreSQL")):
        leader = b.c.leader()
        b.c.wait_followed(leader, BOUND)
        rows.append(number)
        target = b.insert(number)
        b.insert(100 + number)
        seen = leader.proc.text().count(line)
        with restoring(b, target):
            wait_until(lambda: leader.proc.text().count(line) > seen, BOUND, line, 0.002)
            restart(leader)
        b.wait_rows(rows)


def test_the_restored_data_is_lost_before_it_has_served(backups):
    b = backups(holds=True).start()
    n0, n1 = b.c.members
    b.back_up()
    target = b.insert(1)
    b.insert(2)
    b.hold("follow")
    with restoring(b, target):
        b.wait_held("follow")
    for m in (n0, n1):
        kill_node(m)
        b.c.store.delete("members/" + m.name)
    b.c.store.delete("leader")
    b.release("follow")
    n1.start()
    wait_until(lambda: n1.status("/cluster")[0] == 200 and '"old"' in (b.c.store.get("members/n1") or ""), BOUND, "n1 waits for a leader")
    assert not os.path.exists(n1.dir + "/data/PG_VERSION")
    wait_until(lambda: "a restore waits for n0" in b.ctl("status", status=None), BOUND, "status names the cause", 0.5)
    assert "The restore is possible" in b.ctl("restore", "--to", target, "--check")
    assert "The former primary is not among them" in b.ctl("restore", "--undo", "--force")
    assert b.wait_rows([1, 2], [n1]) is n1
    n0.start()
    b.wait_rows([1, 2])

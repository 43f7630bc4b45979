"""Operations that meet on real servers: a refused one changes nothing, and the lock admits one at a time."""
import json
import os
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from features.backup_rig import BOUND, aside, newer_pgbackrest
from members.cluster import Cluster
from members.incidents import FastMember, settings, stop
from members.installed import Installed
from members.operations_table import assert_refusals, phases_of, request
from features.pg_upgrade_rig import Upgrade
from basics.util import ROOT, program, wait_until

RELEASED = ROOT + "/build/released/2c97f47"
PATIENT = {"ttl": 40, "retry_timeout": 15}


def wait_ready(b):
    wait_until(lambda: "restore_ready" in phases_of(b.c.members[0]), BOUND, lambda: "the copies are ready: %s" % b.stored())


def test_commands_during_a_restore(backups):
    b = backups(holds=True, **PATIENT).start()
    n0, n1 = b.c.members
    b.insert(1)
    b.back_up()

    b.hold("prepare")
    with b.spawn("restore", "--to", "latest", "--check") as check:
        b.wait_held("prepare")
        assert assert_refusals(b.c, b.ctl, "restore_copying", n1, n0) >= 5
        check.send_signal(signal.SIGTERM)
        assert "The check was interrupted" in check.communicate(timeout=BOUND)[0] and check.returncode == 1
    assert b.stored()["phase"] == "aborted"
    b.release("prepare")
    wait_until(lambda: aside(n0) == aside(n1) == [], BOUND, "the copies are removed")

    with b.spawn("restore", "--to", "latest") as command:
        wait_ready(b)
        assert assert_refusals(b.c, b.ctl, "restore_to_latest", n1, n0) >= 5
        assert "cannot follow the new timeline" in " ".join(b.ctl("restart", "it", "--rolling", "--all", "--force", status=1).split())
        said = b.ctl("failover", "--candidate", "n1", "--force")
        assert "Warning: a restore to latest is in progress" in said, said
        assert b.wait_rows([1]) is n1
        primary = n1.postmaster()
        b.wait_phase("aborted")
        assert "was aborted, and the cluster keeps its data" in command.communicate("y\n", BOUND)[0] and command.returncode == 1
    assert b.stored()["phase"] == "aborted" and n1.postmaster() == primary and n1.is_primary()

    # A restore to a time outlasts a rolling restart with its switchover.
    target = b.insert(2)
    b.insert(3)
    with b.spawn("restore", "--to", target) as command:
        wait_ready(b)
        assert "Success" in b.ctl("restart", "it", "--rolling", "--all", "--force")
        b.hold("promote")
        command.stdin.write("y\n")
        command.stdin.flush()
        b.wait_held("promote")
        assert assert_refusals(b.c, b.ctl, "restore_switching", n0, n1) >= 9
        b.release("promote")
        assert "the restored data is the cluster" in command.communicate(timeout=BOUND)[0]
    b.wait_rows([1, 2])
    assert assert_refusals(b.c, b.ctl, "restore_unfinished", n0, n1) == 1
    b.ctl("restore", "--finish", "--force")
    assert "restore" not in b.ctl("pg-upgrade", "--to", "99", "--keep", "none", "--check", status=1)


def test_a_killed_check_leaves_no_restore(backups):
    b = backups(n=1, holds=True, **PATIENT).start()
    b.back_up()
    b.hold("prepare")
    with b.spawn("restore", "--to", "latest", "--check") as check:
        b.wait_held("prepare")
        check.kill()
    b.release("prepare")
    wait_until(lambda: b.stored()["phase"] == "aborted" and aside(b.c.members[0]) == [], 2 * BOUND, b.stored)
    assert "only a check" in b.stored()["reason"]


def test_no_backup_expires_under_a_restore(backups):
    b = backups(n=1, holds=True, section={"retention": 1}, **PATIENT).start()
    (n0,) = b.c.members
    b.back_up()
    plan = json.loads(request(n0, "POST /pgregent/restore", {"action": "check", "target": "latest"})[2])
    # The restore begins during a backup, and then during the expiry that follows one.
    for step in ("backup", "expire"):
        b.hold(step)
        with b.spawn("backup", "now", "--type", "full") as backup:
            b.wait_held(step)
            assert request(n0, "POST /pgregent/restore", {**plan, "action": "start", "target": "latest"})[0] == 200
            wait_ready(b)
            b.release(step)
            assert "is complete" in backup.communicate(timeout=BOUND)[0]
        assert b.listed()["backups"][0]["label"] == plan["backup"]
        b.ctl("restore", "--undo")
    b.back_up("--type", "full")
    assert len(b.listed()["backups"]) == 1


def test_a_wrapper_of_pgbackrest(backups):
    """Its standard error is not parsed. It does not run in the directory of restores, which the end of a restore removes."""
    b = backups(n=1, holds=True, **PATIENT)
    wrapper, directories = Path(b.section["program"]), Path(b.holds, "directories")
    before = 'pwd >>%s; case "$*" in *" info "*|*" repo-"*) echo notice >&2;; esac; ' % directories
    wrapper.write_text(wrapper.read_text().replace("exec ", before + "exec "))
    (n0,) = b.start().c.members
    Path(n0.dir, "data.restore", "kept").mkdir(parents=True)
    b.back_up()
    assert len(b.listed()["backups"]) == 1
    assert set(directories.read_text().split()) == {"/", n0.dir + "/data"}


def rolling(m, owner, phase="running"):
    return request(m, "POST /pgregent/rolling-restart", {"owner": owner, "phase": phase, "text": "a step"})[0]


def test_the_lock_admits_one_and_outlives_no_owner(backups):
    b = backups(**PATIENT).start()
    n0, n1 = b.c.members
    with ThreadPoolExecutor() as pool:
        for attempt in range(10):
            owners = ["run %d.%d" % (attempt, i) for i in range(4)]
            codes = list(pool.map(rolling, b.c.members * 2, owners))
            assert sorted(codes) == [200, 409, 409, 409], codes
            winner = codes.index(200)
            assert rolling(b.c.members[winner % 2], owners[winner], "finished") == 200
    assert json.loads(b.c.store.get("operation")) == {"holders": []}

    # The owner is killed, and so is the only member that it had reached.
    assert rolling(n1, "killed") == 200
    stop(n1)
    assert "held for: rolling_restart (killed)" in " ".join(b.ctl("status", status=None).split())
    assert rolling(n0, "next") == 409
    code, headers, _ = request(n0, "PATCH /config", {"pause": True})
    assert code == 200 and "a rolling restart by killed is in progress" in headers["Pgregent-Warning"]
    b.ctl("resume", "--wait")
    wait_until(lambda: json.loads(b.c.store.get("operation")) == {"holders": []}, 60, "the lease of 30 s has run out")
    assert "lock" not in b.ctl("status", status=None)
    assert rolling(n0, "next") == 200
    assert assert_refusals(b.c, b.ctl, "rolling_restart", n0, n0) >= 4


def test_a_restore_and_an_upgrade_start_at_once(backups, work):
    u = Upgrade(work, n=2, member=FastMember, postgresql=settings(), **PATIENT)
    b = backups(cluster=u.c, section={"program": newer_pgbackrest()}).start()
    n0, n1 = b.c.members
    b.back_up()
    target = b.insert(1)
    b.insert(2)
    for flush in (True, False):
        plan = json.loads(request(n0, "POST /pgregent/restore", {"action": "check", "target": target, "flush": flush})[2])
        assert plan["error"] == "", plan
    starts = [(n1, "POST /pgregent/restore", {**plan, "action": "start", "target": target}),
              (n0, "POST /pgregent/pg-upgrade", {"action": "start", "to": u.to, "bin_dir": u.bin, "keep": "n1"})]
    u.hold("initdb")
    with ThreadPoolExecutor() as pool:
        for attempt in range(6):
            results = list(pool.map(lambda start: request(*start), starts[::(-1) ** attempt]))
            assert sorted(code for code, _, _ in results) == [200, 409], results
            restores = b.stored().get("phase") == "preparing"
            assert restores != (u.stored().get("phase") == "preparing")
            # pgregentctl asks n0, which learns of a start on n1 only with its next read of the DCS.
            wait_until(lambda: not restores or "phase preparing" in b.ctl("restore"), BOUND, "the restore is shown")
            b.ctl(*(("restore", "--undo") if restores else ("pg-upgrade", "--back")))
            wait_until(lambda: phases_of(n0) == phases_of(n1) == {}, BOUND, lambda: phases_of(n0))

    u.hold("pg_upgrade")
    u.request("n1")
    assert assert_refusals(b.c, b.ctl, "pg_upgrade_preparing", n1, n0) >= 5
    u.release("initdb")
    u.wait_held("pg_upgrade")
    assert assert_refusals(b.c, b.ctl, "pg_upgrade_upgrading", n1, n0) >= 9
    u.release("pg_upgrade")
    u.wait_phase("upgraded")
    wait_until(lambda: n0.is_primary() and "--back returns" in str(b.operator.status()), BOUND, "the way back is offered")
    assert assert_refusals(b.c, b.ctl, "pg_upgrade_upgraded", n1, n0) >= 8
    stop(n1)
    b.c.store.delete("members/n1")
    wait_until(lambda: "There is no way back" in str(b.operator.status()), BOUND, "the way back is no longer offered")
    assert "--back" not in b.ctl("status", status=None)


class Released(Installed, FastMember):
    programs = Installed.programs + ("pgregent-backup", "pgregent-pgupgrade")

    def program(self, name):
        return os.path.join(RELEASED, "build/release", name)


def test_a_restore_of_the_last_release_counts_without_the_lock(backups, work):
    if os.path.exists(RELEASED + ".unavailable"):
        pytest.skip("upgrade from 2c97f47 IS NOT TESTED: this copy of the repository does not have it")
    b = backups(cluster=Cluster(work, n=2, member=Released, postgresql=settings(), **PATIENT)).start()
    n0, n1 = b.c.members
    b.back_up()
    target = b.insert(1)
    b.insert(2)
    with subprocess.Popen([n0.program("pgregentctl"), "-c", n0.yml, "restore", "--to", target], stdin=subprocess.PIPE) as old:
        wait_until(lambda: b.ctl("restore").count("has its copy ready") == 2, BOUND, b.stored)
        old.kill()
    stop(n1)
    for name in n1.programs:
        shutil.copy(program(name), n1.bin)
    n1.start_installed()
    b.wait_rows([1, 2])
    assert b.c.store.get("operation") is None
    assert assert_refusals(b.c, b.ctl, "restore_ready", n1, n0) >= 4
    b.ctl("restore", "--to", target, "--force")
    b.wait_rows([1])
    wait_until(lambda: "restore_keeps_old_data" in b.c.store.get("members/n0"), BOUND, "n0 reports its old data")
    assert "n0 keeps the data from before a restore" in b.ctl("pg-upgrade", "--to", "99", "--check", status=1)
    b.ctl("restore", "--undo", "--force")
    b.wait_rows([1, 2])

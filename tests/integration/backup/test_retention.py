"""Which backups expire: never because of a mistake in the settings, a damaged backup, or an upgrade that was undone."""
import glob
import os
import signal
import subprocess

from features.backup_rig import BOUND, newer_pgbackrest, set_section
from members.incidents import edit_file, settings
from features.pg_upgrade_rig import Upgrade
from features.repository_rig import full_backup, labels, reload_section, set_ages
from basics.util import descendants, program, wait_until


def test_retention_by_time_and_mistakes_in_it(backups, work):
    b = backups(n=1).start()
    n0, = b.c.members
    taken = [full_backup(b) for _ in range(4)]
    assert labels(b) == taken
    set_ages(b, dict(zip(taken, (90, 70, 20, 10))))

    for mistake, fact in (({"retention": "2 months"}, "backup.retention is .*2 months.*such as 60d"),
                          ({"retension": "100d"}, "backup.retension is not a setting"),
                          ({"retention": 1, "full_interval": "1month"}, "backup.full_interval is .*1month"),
                          ({"retention": 1, "options": {"repo1-retention-full": "many"}}, "repo1-retention-full is .*many"),
                          ({"retention": 100, "start_time": "25:00"}, "configuration file is invalid")):
        reload_section(b, **mistake)
        b.operator.finds("backup_retention_invalid", n0, fact, "reload")
        assert "WARNING: no backup has expired" in b.ctl("backup", "now") and labels(b)[:4] == taken

    reload_section(b, retention="60d")
    b.operator.gone("backup_retention_invalid")
    oldest_wal = min(glob.glob(work + "/repo/archive/it/*/0*/0*"))
    b.back_up()
    assert labels(b)[:3] == taken[1:] and not glob.glob(oldest_wal)
    reload_section(b)
    b.back_up()
    assert labels(b)[:2] == taken[2:]

    reload_section(b, interval=0, full_interval=7)
    b.operator.finds("backup_interval_short", n0, "backup.full_interval is only 7 s", "unit")
    set_section(n0, {**b.section, "interval": 1, "retention": "2 months"})
    checked = subprocess.run([program("pgregent"), "--validate-config", "-i", n0.yml], capture_output=True, text=True, timeout=BOUND)
    assert checked.returncode == 1 and "such as 60d" in checked.stdout + checked.stderr and "did you mean 1d" in checked.stdout + checked.stderr


def test_damaged_backups_do_not_displace_a_sound_one(backups):
    b = backups(section={"retention": 1}).start()
    n0, n1 = b.c.members
    b.insert(*range(1000))
    n0.sql("VACUUM FREEZE probe")
    sound = full_backup(b)
    file = n0.sql("SELECT pg_relation_filepath('probe')")[0][0]
    with open("%s/data/%s" % (n0.dir, file), "r+b") as f:
        f.seek(8192 + 4000)
        f.write(b"damaged!")
    for _ in range(2):
        assert "pages with a wrong checksum in " + file in b.ctl("backup", "now", "--type", "full")
    assert [(row["label"] == sound, row["damaged"]) for row in b.listed()["backups"]] == [(True, False), (False, True)]
    assert "full, damaged" in b.ctl("backup", "list") and file in b.ctl("backup", "list")
    b.operator.finds("backup_damaged", n0, file, "switch over")

    b.ctl("reinit", "it", "n1", "--force")
    wait_until(lambda: "restored backup " + sound in n1.proc.text(), BOUND, "n1 is cloned from the sound backup")
    b.wait_rows(range(1000))
    assert sound in b.ctl("restore", "--to", "latest", "--force")
    b.wait_rows(range(1000))
    # The way back from the restore keeps its backups until --finish.
    new = full_backup(b)
    b.operator.gone("backup_damaged")
    assert labels(b) == [sound, new]
    b.ctl("restore", "--finish", "--force")
    assert [full_backup(b)] == labels(b)


def test_backups_that_fail_their_verification_do_not_displace_a_verified_one(backups):
    b = backups(n=1, section={"retention": 1}).start()
    n0, = b.c.members
    b.insert(1)
    n0.sql("CREATE TABLE lost AS SELECT 7 AS v")
    verified = full_backup(b)
    assert "is good" in b.ctl("backup", "verify")
    os.unlink("%s/data/%s" % (n0.dir, n0.sql("SELECT pg_relation_filepath('lost')")[0][0]))
    b.ctl("backup", "now", "--type", "diff")
    assert "lacks the file" in b.ctl("backup", "verify", status=1)
    assert "no backup has expired: the last verification" in b.ctl("backup", "now", "--type", "full")
    assert verified in labels(b)
    b.ctl("restore", "--to", verified, "--force")
    assert b.wait_rows([1]).sql("SELECT v FROM lost") == [(7,)]
    b.ctl("restore", "--finish", "--force")
    full_backup(b)
    assert "is good" in b.ctl("backup", "verify")
    assert [full_backup(b)] == labels(b)


def test_an_upgrade_that_is_undone_expires_nothing(backups, work):
    u = Upgrade(work, n=2, postgresql=settings())
    b = backups(cluster=u.c, section={"program": newer_pgbackrest(), "retention": 2})
    u.start()
    first = full_backup(b)
    target = b.insert(1)
    b.insert(2)
    u.command("--keep", "n1", "--force")
    for _ in range(2):
        full_backup(b)
    u.ctl("pg-upgrade", "--back", "--force")
    u.wait_serving(u.old, u.c.members)
    b.insert(3)
    b.c.leader().sql("SELECT pg_switch_wal()")
    second = full_backup(b)
    listed = b.listed()
    assert labels(b) == [first, second] and "missing" not in listed and listed["recoverable"][0]["from"] == listed["backups"][0]["stop"] + 1
    assert "or of an upgrade that was undone" in b.ctl("backup", "list")
    b.ctl("restore", "--to", target, "--force")
    b.wait_rows([1])


def test_mistakes_in_other_settings_delete_nothing(backups):
    b = backups(n=1, slots={"feed": {"type": "physical"}})
    n0, = b.c.members
    set_section(n0, None)
    edit_file(n0, "  basebackup:\n", "  remove_data_directory_on_diverged_timelines: flase\n  basebackup:\n")
    op = b.start().operator
    op.finds("deletion_suspended", n0, "never reinitialized.*flase", "Correct that setting")

    def slots():
        return {row[0] for row in n0.sql("SELECT slot_name FROM pg_replication_slots")}
    wait_until(lambda: "feed" in slots(), BOUND, "the permanent slot")
    op.edit("-s", "slots.feed.type=logical", "-s", "slots.later.type=physical")
    op.finds("deletion_suspended", n0, "no replication slot is dropped, because slots.feed is invalid", "edit-config")
    # The agent drops slots before it creates any.
    wait_until(lambda: "later" in slots(), BOUND, "the next slot is created")
    assert "feed" in slots()
    op.edit("-s", "slots.feed=null")
    wait_until(lambda: "feed" not in slots(), BOUND, "the slot is dropped once the settings are valid")


def test_nothing_expires_on_what_could_not_be_read(backups):
    b = backups(n=1, holds=True, section={"retention": 1}).start()
    n0, = b.c.members
    with open(b.section["program"]) as f:
        wrapper = f.read()

    def back_up_while(call, fault):
        with open(b.section["program"], "w") as f:
            f.write(wrapper.replace("exec ", 'case "$step $*" in expire*%s*) %s;; esac\nexec ' % (call, fault)))
        return b.ctl("backup", "now", "--type", "full")
    first = full_backup(b)
    assert "is good" in b.ctl("backup", "verify")
    earlier = b.base + "/earlier.json"
    with open(earlier, "w") as f:
        subprocess.run(["pgbackrest", "--config", "%s/it.n0/pgbackrest.conf" % n0.run, "info", "--output=json"], stdout=f, check=True)
    assert "no backup has expired: the result of the last verification" in back_up_while("repo-get*verified", "exit 41")
    assert "no backup has expired: pgbackrest info does not show" in back_up_while("info", "exec cat " + earlier)
    assert "no backup has expired: pgbackrest info failed" in back_up_while("info", "exit 41")
    assert len(labels(b)) == 4 and first in labels(b)
    assert "WARNING" not in back_up_while("nothing", ":")
    last, = labels(b)
    assert "decided on full_backups=5 expired=4 oldest_kept=" + last in n0.proc.text()
    assert 'step=expire setting="retention of 1 full backups and 0 s" backed_up="%s"' % last in n0.proc.text()


def runs_step(m, step):
    for pid in descendants(m.proc.pid):
        try:
            with open("/proc/%d/cmdline" % pid) as f:
                if "pgregent-backup\0%s\0" % step in f.read():
                    return True
        except OSError:
            pass
    return False


def test_a_backup_and_an_expiry_end_with_their_settings(backups):
    b = backups(n=1, holds=True, section={"retention": 1}, ttl=30, retry_timeout=10).start()
    n0, = b.c.members
    first = full_backup(b)

    def remove_section():
        set_section(n0, None)
        n0.proc.signal(signal.SIGHUP)
    for step, change in (("expire", lambda: reload_section(b, retention=9)), ("expire", lambda: os.kill(n0.helper("worker"), signal.SIGKILL)),
                         ("backup", remove_section)):
        assert first in labels(b)
        reload_section(b)
        b.hold(step)
        with b.spawn("backup", "now", "--type", "full") as backup:
            try:
                b.wait_held(step)
                change()
                wait_until(lambda: not runs_step(n0, step), BOUND, "the step %s is cancelled" % step)
            finally:
                backup.kill()
                b.release(step)
    wait_until(lambda: "because the section backup was removed" in n0.proc.text(), BOUND, "the log names the cause")

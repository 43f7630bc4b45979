"""The section backup: archiving, the schedule, its conditions, verify, and new members and clusters from the repository."""
import datetime
import glob
import json
import os
import re
import signal
import socket
import subprocess
import tarfile

from features.archive_rig import complete_files
from features.backup_rig import BOUND, aside, fetched, newer_pgbackrest, kill_node, set_section
from members.incidents import FastMember, edit_file, power_off, settings, stop
from features.pg_upgrade_rig import Upgrade
from basics.pki import openssl
from basics.util import Process, free_port, give_to_pg_user, wait_until


def reload_with(m, section):
    set_section(m, section)
    m.proc.signal(signal.SIGHUP)


def files_below(path):
    return {name: os.stat(name).st_mtime_ns for name in glob.glob(path + "/**", recursive=True) if os.path.isfile(name)}


def labels(b):
    out = b.ctl("backup", "list", "--format", "json", status=None)
    return [row["label"] for row in json.loads(out)["backups"]] if out.startswith("{") else []


def test_the_schedule_follows_the_leader_and_applies_retention(backups):
    b = backups(section={"interval": "1d", "retention": 1})
    n0, n1 = b.c.members
    for m in (n0, n1):
        set_section(m, None)
    assert "has no section backup" in b.start().ctl("backup", "now", status=1) and n0.sql("SHOW archive_mode") == [("off",)]
    for m in (n0, n1):
        reload_with(m, b.section)
    b.operator.finds("backup_repository_unusable", n0, "archive_mode is off until PostgreSQL is restarted", "reload")
    for m in (n1, n0):
        assert m.post_when_free("/restart", bound=BOUND)[0] == 200
    first, = wait_until(lambda: labels(b), BOUND, "the first backup is taken by itself", 0.3)
    wait_until(lambda: re.search(r"(?m)^pgregent_backup_last_timestamp_seconds\S* [1-9]", n0.status("/metrics")[1]), BOUND, "the metric")
    assert "\npgregent_backup_" not in n1.status("/metrics")[1]
    for m in (n0, n1):
        reload_with(m, {**b.section, "interval": 4, "full_interval": 0})
    wait_until(lambda: len(labels(b)) == 1 and first not in labels(b), BOUND, "the first backup expires", 0.5)
    assert "backup begins" not in n1.proc.text()
    b.c.wait_followed(n0, BOUND)
    b.ctl("switchover", "--candidate", "n1", "--force")
    b.wait_rows([])
    begun = n0.proc.text().count("backup begins")
    wait_until(lambda: b.listed()["backups"][-1]["timeline"] == 2, BOUND, "the new leader takes a backup", 0.5)
    assert n0.proc.text().count("backup begins") == begun


class LateSupervisor(FastMember):
    binary = "tests/integration/tools/latesup"


def test_the_schedule_runs_on_a_member_whose_dcs_responded_before_its_supervisor(backups):
    b = backups(member=LateSupervisor, section={"interval": 4}).start()
    b.c.wait_followed(b.c.members[0], BOUND)
    b.ctl("switchover", "--candidate", "n1", "--force")
    wait_until(lambda: "backup begins" in b.c.members[1].proc.text(), 60, "the new leader takes a backup", 0.5)


def test_a_leader_without_the_section_is_reported(backups):
    b = backups().start()
    (n0, n1), op = b.c.members, b.operator
    b.back_up()
    wait_until(lambda: b.c.store.json("repository")["backup"], BOUND, "the DCS remembers the backup")
    reload_with(n0, None)
    op.finds("leader_without_backups", n1, "the leader reports no backup", "the same section")
    reload_with(n0, b.section)
    op.gone("leader_without_backups")


def test_conditions_name_what_keeps_backups_from_working(backups, work):
    b = backups().start()
    (n0, n1), op = b.c.members, b.operator
    op.finds("backup_missing", n0, "has no backup", "backup now")
    b.back_up()
    op.gone("backup_missing")
    reload_with(n1, {**b.section, "repository": work + "/elsewhere"})
    op.finds("backup_repository_not_shared", n1, "lacks the leader's last backup", "shared file system")
    assert "must share it" in b.ctl("restore", "--to", "latest", "--force", status=1)
    reload_with(n1, b.section)
    op.gone("backup_repository_not_shared")
    reload_with(n1, None)
    op.finds("backup_repository_not_shared", n1, "has no backup repository", "the same section")
    reload_with(n1, b.section)
    reload_with(n0, {**b.section, "max_age": 1})
    op.finds("backup_too_old", n0, "backup.max_age is 1 s", "backup now")

    reload_with(n0, {**b.section, "program": work + "/missing"})
    op.finds("backup_repository_unusable", n0, "backup.program .*missing.* is not", "reload")
    assert "is not the absolute path of an executable file" in b.ctl("backup", "now", status=1)
    op.finds("backup_failed", n0, "backup.program", "backup now")
    reload_with(n0, b.section)
    op.gone("backup_repository_unusable")
    b.back_up()

    op.edit("-p", "archive_command=/bin/true")
    op.finds("backup_archive_conflict", n0, "archive_command in the dynamic configuration", "stays in effect")
    wait_until(lambda: n0.sql("SHOW archive_command") == [("/bin/true",)], BOUND, "the user's command is in effect")
    op.edit("-p", "archive_command=null")
    op.gone("backup_archive_conflict")
    n0.sql("ALTER SYSTEM SET archive_command = 'true'")
    n0.sql("SELECT pg_reload_conf()")
    op.finds("backup_archive_conflict", n0, "archive_command in .*postgresql.auto.conf", "Remove")
    n0.sql("ALTER SYSTEM RESET archive_command")
    n0.proc.signal(signal.SIGHUP)
    op.all_clear()

    edit_file(n1, "    logging_collector:", "    archive_command: cp %p /elsewhere\n    logging_collector:")
    stop(n1)
    n1.start()
    assert n1.proc.wait(BOUND) != 0 and "archive_command is not allowed beside the section backup" in n1.proc.text()


def test_a_repository_that_hangs_does_not_hold_a_failover(backups):
    b = backups(holds=True, section={"fetch_timeout": 3600}).start()
    n0, n1 = b.c.members
    b.back_up()
    b.hold("all")
    with b.spawn("backup", "now") as command:
        b.wait_held("backup")
        for v in range(3):
            b.insert(v)
            n0.sql("SELECT pg_switch_wal()")
        b.wait_rows(range(3))
        b.ctl("failover", "--candidate", "n1", "--force", status=None)
        assert b.c.wait_leader(BOUND, but=n0) is n1
        assert "cancelled" in command.communicate(timeout=BOUND)[0]
    kill_node(n0)
    b.release("all")
    # The segments that the lost primary had not archived come from the new one.
    wait_until(lambda: b.listed()["recoverable"], BOUND, "the archive is complete", 0.5)
    b.c.store.delete("members/n0")
    target = b.insert(3)
    b.insert(4)
    wait_until(lambda: "phase restored" in b.ctl("restore", "--to", target, "--force", status=None), BOUND, "the restore succeeds", 1)
    b.wait_rows(range(4), [n1])


def test_a_repository_that_hangs_does_not_keep_a_standby_from_streaming(backups):
    b = backups(n=3, holds=True, section={"fetch_timeout": 3600}, synchronous_mode="quorum").start()
    n0, *others = b.c.members
    b.insert(1)
    b.wait_rows([1])
    wait_until(lambda: n0.sql("SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'") == [(2,)], BOUND, "both are synchronous")
    started = "SELECT pg_postmaster_start_time()"
    before = [m.sql(started) for m in others]
    # In a cluster's first seconds, fetch.hurried ends a slow fetch. Without it the fetch has lasted ttl during this slow promotion.
    for m in others:
        os.unlink(f"{b.base}/r{m.name}/it.{m.name}/fetch.hurried")
        m.put("pre_promote", "sleep 2")
    b.hold("all")
    kill_node(n0)
    leader = b.c.wait_leader(BOUND, but=n0)
    b.insert(2)
    b.wait_rows([1, 2], others)
    # The last resort is a restart without restore_command, after a whole ttl.
    assert [m.sql(started) for m in others] == before

    standby, = (m for m in others if m is not leader)
    before = standby.sql(started)
    b.ctl("restart", "it", leader.name, "--force")
    b.insert(3)
    b.wait_rows([1, 2, 3], others)
    assert standby.sql(started) == before
    b.release("all")


def test_a_repository_that_hangs_does_not_hold_crash_recovery(backups):
    b = backups(n=1, holds=True).start()
    n0, = b.c.members
    b.back_up()
    b.hold("pgbackrest-archive-push")
    b.insert(1)
    (segment,), = n0.sql("SELECT pg_walfile_name(pg_switch_wal())")
    b.wait_held("pgbackrest-archive-push")
    kill_node(n0)
    b.c.store.delete("leader")
    n0.start()
    b.wait_rows([1])
    assert "before it can be lost" in n0.proc.text()
    b.release("pgbackrest-archive-push")
    wait_until(lambda: complete_files(f"{b.section['repository']}/archive/**/{segment}-*"), BOUND, "the segment is archived", 0.5)


def test_a_leader_in_an_earlier_time_zone_takes_backups(backups, monkeypatch):
    monkeypatch.setenv("TZ", "EAST-5:30")
    b = backups(n=1).start()
    n0, = b.c.members
    b.back_up()
    stop(n0)
    monkeypatch.setenv("TZ", "WEST+8")
    n0.start()
    wait_until(lambda: n0.is_primary() and labels(b), BOUND, "n0 leads again", 0.5)
    first = labels(b)
    b.back_up("--type", "full")
    b.back_up("--type", "incr")
    assert labels(b)[:-2] == first and not os.path.exists(b.section["repository"] + "/pgregent-foreign")


def test_verify_and_clones(backups, work):
    b = backups(section={"options": {"job-retry": 0}}).start()
    n0, n1 = b.c.members
    b.insert(1)
    b.back_up()
    b.insert(2)
    archived = files_below(work + "/repo")
    assert "all pages match their checksums" in b.ctl("backup", "verify")
    assert aside(n1) == [] and archived.items() <= files_below(work + "/repo").items()
    wait_until(lambda: '"backup"' in b.c.store.get("members/n0"), BOUND, "the leader announces its backup")
    b.ctl("reinit", "it", "n1", "--force")
    wait_until(lambda: "restored backup" in n1.proc.text(), BOUND, "n1 is cloned from the repository")
    b.wait_rows([1, 2])
    assert n1.copies() == 1

    with open(glob.glob(work + "/repo/backup/it/2*/bundle/1")[0], "r+b") as f:
        f.write(b"damaged" * 100)
    assert "pgbackrest restore failed" in b.ctl("backup", "verify", "--member", "n1", status=1) and aside(n1) == []
    b.operator.finds("backup_verify_failed", n1, "pgbackrest restore failed", "--type full")
    assert "The restore was aborted" in b.ctl("restore", "--to", "latest", "--force", status=1)
    wait_until(lambda: "Success" in b.ctl("reinit", "it", "n1", "--force", status=None), BOUND, "the reinit is accepted", 0.5)
    wait_until(lambda: n1.copies() == 2, BOUND, "n1 falls back to a base backup")
    b.wait_rows([1, 2])


def second_cluster(backups, work, name, **section):
    base = os.path.join(work, name)
    os.mkdir(base)
    give_to_pg_user(base)
    return backups(base, section={"repository": work + "/repo", **section})


def test_new_clusters_from_a_repository(backups, work):
    b = backups(n=1).start()
    n0, = b.c.members
    b.insert(1)
    n0.sql("ALTER SYSTEM SET archive_command = '%s'" % n0.sql("SHOW archive_command")[0][0])
    b.back_up()
    target = b.insert(2)
    b.insert(3)
    b.ctl("restore", "--to", "latest", "--check")
    n0.sql("ALTER SYSTEM RESET archive_command")

    copy = second_cluster(backups, work, "c", stanza="copy", bootstrap_from={"stanza": "it", "to": target})
    for m in copy.c.members:
        edit_file(m, "repl-pass", "another-pass")
    copy.start().wait_rows([1, 2])
    copy.insert(4)
    copy.back_up()
    copy.ctl("backup", "verify")
    assert glob.glob(work + "/repo/archive/it/*/00000002*") == [] and glob.glob(work + "/repo/archive/copy/*/00000002*")
    b.wait_rows([1, 2, 3])
    copy.c.stop()

    # All machines of the original are lost.
    power_off(n0)
    original = files_below(work + "/repo/archive/it") | files_below(work + "/repo/backup/it")
    new = second_cluster(backups, work, "d", stanza="new", bootstrap_from={"stanza": "it"})
    new.start().wait_rows([1, 2, 3])
    new.back_up()
    new.c.stop()

    # A cluster that was made by initdb leaves a stanza of its name alone.
    other = second_cluster(backups, work, "e").start()
    other.operator.finds("backup_repository_unusable", other.c.members[0], 'the stanza "it" belongs to', "reload")
    assert files_below(work + "/repo/archive/it") | files_below(work + "/repo/backup/it") == original


def test_the_stanza_follows_a_major_upgrade(backups, work):
    u = Upgrade(work, n=2, postgresql=settings())
    b = backups(cluster=u.c, section={"program": newer_pgbackrest(), "interval": "1d"})
    u.start()
    wait_until(lambda: labels(b), BOUND, "the first backup", 0.3)
    b.back_up()
    earlier = (b.insert(0), labels(b)[-1])
    b.c.leader().sql("DELETE FROM probe")
    assert "stanza-upgrade" not in u.command("--keep", "none", "--force")
    u.wait_serving(u.to, u.c.members)
    u.ctl("pg-upgrade", "--finish", "--force")
    b.back_up()
    assert b.listed()["backups_of_other_versions"] >= 1
    for target in earlier:
        out = b.ctl("restore", "--to", target, "--force", status=1)
        assert "before the major upgrade from PostgreSQL %d to %d" % (u.old, u.to) in out and "init --from-backup" in out, out
    target = b.insert(1)
    b.insert(2)
    b.ctl("restore", "--to", target, "--force")
    b.wait_rows([1])
    u.wait_serving(u.to, u.c.members)


def test_backups_from_before_an_upgrade_are_restored_after_going_back(backups, work):
    u = Upgrade(work, n=2, postgresql=settings())
    b = backups(cluster=u.c, section={"program": newer_pgbackrest()})
    u.start()
    b.back_up()
    target = b.insert(1)
    b.insert(2)
    u.command("--keep", "n1", "--force")
    b.back_up()
    given_up = b.insert(3)
    u.ctl("pg-upgrade", "--back", "--force")
    u.wait_serving(u.old, u.c.members)
    wait_until(lambda: "was undone with --back" in b.ctl("restore", "--to", given_up, "--check", status=None), BOUND, "the restore warns", 1)
    seconds = [datetime.datetime.fromisoformat(at).timestamp() for at in (target, given_up)]
    assert [any(span["from"] - 1 <= at <= span["to"] for span in b.listed()["recoverable"]) for at in seconds] == [True, False]
    wait_until(lambda: "phase restored" in b.ctl("restore", "--to", target, "--force", status=None), BOUND, "the restore succeeds", 1)
    assert os.path.isdir("%s/repo/archive/it/%d-3" % (work, u.old))
    b.wait_rows([1])


def accepts(port):
    with socket.socket() as s:
        return s.connect_ex(("127.0.0.1", port)) == 0


def test_s3_with_encryption_shows_no_secret(backups, work):
    weed, secrets = fetched("seaweedfs", "weed"), {"access_key": "access-4711", "secret_key": "secret-0815"}
    ports = {name: free_port() for name in ("master", "volume", "filer", "s3")}
    with open(work + "/s3.json", "w") as f:
        json.dump({"identities": [{"name": "it", "actions": ["Admin", "Read", "Write", "List"],
                                   "credentials": [{"accessKey": secrets["access_key"], "secretKey": secrets["secret_key"]}]}]}, f)
    os.mkdir(work + "/weed")
    certificate, key = work + "/s3.crt", work + "/s3.key"
    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=localhost", "-keyout", key, "-out", certificate)
    options = [o for name, port in ports.items() for o in ("-%s.port=%d" % (name, port), "-%s.port.grpc=%d" % (name, free_port()))]
    server = Process([weed, "server", "-dir=" + work + "/weed", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
                      "-master.volumeSizeLimitMB=64", "-volume.max=20", "-s3", "-s3.port.iceberg=0", "-s3.config=" + work + "/s3.json",
                      "-s3.cert.file=" + certificate, "-s3.key.file=" + key, *options], work + "/weed.log", cwd=work)
    try:
        wait_until(lambda: accepts(ports["s3"]), BOUND, "the S3 server listens", 0.2)
        subprocess.run(["curl", "-fsS", "--noproxy", "*", "--cacert", certificate, "--aws-sigv4", "aws:amz:us-east-1:s3", "-X", "PUT", "--user",
                        "{access_key}:{secret_key}".format(**secrets), "https://localhost:%d/bucket" % ports["s3"]], check=True, timeout=BOUND)
        s3 = {"endpoint": "localhost:%d" % ports["s3"], "uri_style": "path", "ca_file": certificate, **secrets}
        b = backups(section={"repository": "s3://bucket/some/path", "s3": s3, "cipher_pass": "cipher-1234"}).start()
        n0, n1 = b.c.members
        b.back_up()
        for v in (1, 2):
            target = b.insert(v)
            b.insert(10 + v)
            b.ctl("restore", "--to", target, "--force")
            b.wait_rows(range(1, v + 1))
        assert n1.copies() == 1
        reload_with(n0, {**b.section, "s3": {**s3, "secret_key": "wrong-secret-9"}})
        b.operator.finds("backup_repository_unusable", n0, "403", "reload")
        b.ctl("report", "--output", work + "/report.tar.gz")
        with tarfile.open(work + "/report.tar.gz") as report:
            texts = [report.extractfile(entry).read().decode() for entry in report if entry.isfile()]
        texts += [m.proc.text() + b.c.store.get("members/" + m.name) + str(m.sql("SELECT setting FROM pg_settings")) for m in (n0, n1)]
        texts += [b.c.store.get("restore"), b.c.store.get("config"), b.ctl("backup", "now", status=1)]
        assert [s for s in (*secrets.values(), "cipher-1234", "wrong-secret-9") if any(s in text for text in texts)] == []
        assert os.stat(n0.run + "/it.n0/pgbackrest.conf").st_mode & 0o077 == 0
        reload_with(n0, b.section)
        b.c.stop()
    finally:
        server.kill()

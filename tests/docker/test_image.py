"""One container: who it may run as, what it says when it cannot, what it takes from its environment."""
import pytest

import rig

FOUR = [x for c in ("KILL", "SETUID", "SETGID", "SETPCAP") for x in ("--cap-add", c)]
MODES = {
    "plain": [],
    "fourcaps": ["--cap-drop", "ALL", *FOUR],
    "nocaps": ["--cap-drop", "ALL", "--user", "101:103", "--security-opt", "no-new-privileges"],
    "anyuid": ["--cap-drop", "ALL", "--user", "1000660000:0"],
    "readonly": ["--read-only", "--tmpfs", "/run", "--tmpfs", "/tmp"],
    "readonlyuid": ["--read-only", "--tmpfs", "/run", "--tmpfs", "/tmp", "--cap-drop", "ALL", "--user", "1000660000:0"],
}


@pytest.mark.parametrize("mode", MODES)
def test_bootstraps(box, mode):
    b = box(mode, "--shm-size", "256m", *MODES[mode], PGPASSWORD_ADMIN="adminsecret")
    b.wait_leader()
    assert b.execute("cat", "/proc/1/comm") == "pgregent"

    def admin():
        with rig.connect(rig.address(mode)) as db, db.cursor() as cursor:
            cursor.execute("SELECT rolcreaterole, rolcreatedb, rolsuper FROM pg_roles WHERE rolname = 'admin'")
            return cursor.fetchone()
    # A new cluster leads before its users are made.
    assert rig.wait_for("the role admin", 30, admin) == (True, True, False)
    assert "Leader" in b.execute("pgregentctl", "list")
    assert "Leader" in b.execute("patronictl", "list")
    rig.wait_for("healthy", 30, lambda: b.state()["Health"]["Status"] == "healthy", every=0.5)
    # Neither the log nor the arguments of any process know a password.
    seen = b.logs() + b.execute("sh", "-c", "cat /proc/[0-9]*/cmdline | tr '\\0' ' '")
    for secret in [*rig.PASSWORDS.values(), "adminsecret"]:
        assert secret not in seen
    # The postmaster does not have them in its environment either.
    if mode == "plain":
        pid = b.execute("head", "-n", "1", "/home/postgres/pgdata/pgroot/data/postmaster.pid")
        names = rig.docker("exec", "--user", "postgres", mode, "sh", "-c", f"tr '\\0' '\\n' </proc/{pid}/environ")
        assert "PGPASSWORD" not in names and "SCOPE=plain" in names
    rig.docker("stop", "-t", "60", mode)
    assert b.state()["ExitCode"] == 0, b.logs()[-2000:]


@pytest.mark.parametrize("name, options, env, says", [
    ("rootless", ["--cap-drop", "ALL"], {}, "CAP_KILL is missing"),
    ("noscope", [], {"SCOPE": ""}, "SCOPE is not set: the name of the cluster"),
    ("noport", [], {"PGPORT": "x"}, "PGPORT=x: a port from 1 to 65535 is allowed"),
    ("nostore", [], {"ETCD3_HOSTS": ""}, "no DCS is configured"),
    ("nopassword", [], {"PGPASSWORD_STANDBY": ""}, "PGPASSWORD_STANDBY is not set"),
    ("noarchiver", [], {"WALG_S3_PREFIX": "s3://x"}, "this image has no wal-g"),
    ("notmpfs", ["--read-only"], {}, "--tmpfs /run"),
    ("foreign", ["--tmpfs", "/home/postgres/pgdata:mode=755"], {}, "may not write to /home/postgres/pgdata"),
])
def test_refuses_in_one_line(box, name, options, env, says):
    b = box(name, "--shm-size", "256m", *options, **env)
    assert b.wait_end() != 0
    lines = b.logs().splitlines()
    assert sum(says in line for line in lines) == 1, lines
    assert len(lines) <= 2, lines


def test_full_disk_is_named(box):
    b = box("full", "--shm-size", "256m", "--tmpfs", "/small:size=30m,mode=1777", PGROOT="/small/pgroot")
    assert b.wait_end(90) != 0
    line = next(line for line in b.logs().splitlines() if "initdb failed" in line)
    assert "No space left on device" in line, line


def test_data_of_another_version(box):
    """As after a change of the image."""
    rig.docker("volume", "create", "older")
    try:
        b = box("first", "--shm-size", "256m", "-v", "older:/home/postgres/pgdata")
        b.wait_leader()
        b.execute("sh", "-c", "echo 9 >/home/postgres/pgdata/pgroot/data/PG_VERSION")
        b.remove()
        b = box("first", "--shm-size", "256m", "-v", "older:/home/postgres/pgdata")
        assert b.wait_end() != 0
        assert "is from PostgreSQL 9, and this image has" in b.logs() and "PG_MAJOR=9" in b.logs()
    finally:
        b.remove()
        rig.docker("volume", "rm", "older")


def test_small_shared_memory_is_explained(box):
    b = box("smallshm")
    b.wait_leader()
    assert "/dev/shm has 64 MB" in b.logs() and "--shm-size=1g" in b.logs()


def test_reaps_orphans(box):
    """PID 1 of a container has all whose parent has ended."""
    b = box("orphans", "--shm-size", "256m")
    b.wait_leader()
    rig.docker("cp", "build/docker/orphans", "orphans:/usr/local/bin/orphans", cwd=rig.REPO)
    assert b.execute("orphans", "100000", "1000") == "100000 orphans"

    def left():
        return b.execute("sh", "-c", "cat /proc/[0-9]*/stat 2>/dev/null | grep -c ') Z ' || true")
    rig.wait_for("no dead process is left", 10, lambda: left() == "0")
    assert "Leader" in b.execute("pgregentctl", "list")


def test_has_the_server_module(box):
    b = box("module")
    b.wait_leader()
    rig.wait_for("the member reports the module", 60, lambda: "Configuration changed" in b.execute(
        "sh", "-c", "pgregentctl status; pgregentctl edit-config --force --set protect_commits=on; true"), every=1)

"""The ordinary upkeep of a machine: updates of packages, and logrotate."""
import os
import re
import shutil
import subprocess

from basics.util import give_to_pg_user, pg_bin, wait_until
from members.incidents import BOUND, POLL_S, edit_file, start, stop


def install(original, path):
    """As a package manager does, under a new name that then replaces the old one."""
    shutil.copy(original, path + ".new")
    os.rename(path + ".new", path)


def test_a_node_needs_a_restart_for_a_new_library(make, work, monkeypatch):
    c, op = start(make, 2)
    n1 = c.members[1]
    original = re.search(r"libz\.so\.1 => (\S+)", subprocess.run(["ldd", pg_bin("postgres")], capture_output=True, text=True, check=True).stdout)[1]
    os.mkdir(work + "/lib")
    give_to_pg_user(work + "/lib")
    library = work + "/lib/libz.so.1"
    install(original, library)
    stop(n1)
    monkeypatch.setenv("LD_LIBRARY_PATH", work + "/lib")
    n1.start()
    op.all_clear()

    install(original, library)
    # The test cannot run ldconfig, whose cache the agent watches. A reload starts the same check.
    op.ok("reload", "--force", "it", "n1")
    op.finds("library_replaced", n1, "needs a restart, because it still uses " + library, "restart the agent's service on n1")
    status = op.run("status")
    assert status.returncode == 0 and "n1: needs a restart" in status.stdout.decode()
    assert [f["member"] for f in op.status()["conditions"] if f["name"] == "library_replaced"] == ["n1"]
    stop(n1)
    n1.start()
    op.all_clear()


def test_a_renamed_log_file_is_opened_again(make):
    c, op = start(make, 1)
    n0, = c.members
    log = n0.dir + "/patroni.log"
    stop(n0)
    edit_file(n0, "postgresql:\n  listen", "log: {dir: %s}\npostgresql:\n  listen" % n0.dir)
    n0.start()
    c.wait_leader(BOUND)
    os.rename(log, log + ".1")
    op.ok("reload", "--force", "it")
    wait_until(lambda: os.path.exists(log) and os.path.getsize(log), BOUND, "a new file", POLL_S)

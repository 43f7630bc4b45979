"""A former primary that cannot be rewound keeps its WAL, and `status` names the first cause."""
import os
import re

from basics.util import pg_bin, wait_until
from members.incidents import BOUND, Operator, edit_file, power_off, settings, start

# The first run is the one that has the real cause.
REWIND = """#!/bin/sh
case "$*" in *--help*|*--version*) exec {real} "$@" ;; esac
test -e {dir}/tried && echo "pg_rewind: error: a consequence" >&2 || echo "pg_rewind: error: the first cause" >&2
touch {dir}/tried; exit 1
"""


def lose_leader(c):
    n0, n1 = c.members
    n0.sql("CREATE TABLE last (i int)")
    wait_until(lambda: n1.try_sql("TABLE last") == [], BOUND, "n1 has all WAL")
    power_off(n0)
    assert c.wait_leader(BOUND, but=n0) is n1
    return Operator(c, n1)


def test_a_rewind_waits_for_the_archive(make, work):
    c, _ = start(make, 2, last_leader_timeout=0, postgresql=settings({"archive_mode": "on", "archive_command": "cp %p " + work + "/archive/%f"}))
    n0, n1 = c.members
    (segment,), = n0.sql("SELECT txid_current(); SELECT pg_walfile_name(pg_switch_wal())")
    op = lose_leader(c)
    n0.start()
    op.finds("operation_fails", n0, "it would remove WAL segment [0-9A-F]{24}, for which archive_command fails .*No such file", "repeats")
    assert os.path.exists(n0.dir + "/data/pg_wal/" + segment) and "job started name=pg_rewind" not in n0.proc.text()
    os.mkdir(work + "/archive")
    wait_until(n0.streams_from_somebody, BOUND, "n0 is rewound")
    assert os.path.exists(work + "/archive/" + segment)


def test_the_first_cause_of_a_failed_rewind_is_named(make):
    c, _ = start(make, 2, last_leader_timeout=0)
    n0, real = c.members[0], os.path.dirname(pg_bin("postgres"))
    op = lose_leader(c)
    os.mkdir(n0.dir + "/bin")
    for name in set(os.listdir(real)) - {"pg_rewind"}:
        os.symlink(real + "/" + name, n0.dir + "/bin/" + name)
    n0.put("bin/pg_rewind", REWIND.format(real=real + "/pg_rewind", dir=n0.dir))
    os.chmod(n0.dir + "/bin/pg_rewind", 0o755)
    edit_file(n0, real, n0.dir + "/bin")
    n0.start()
    op.finds("diverged", n0, "the first cause", "Save the rows")
    assert re.search("the first cause *; then: .*a consequence", n0.proc.text())

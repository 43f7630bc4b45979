#!/usr/bin/python3
"""A major upgrade of three members under load through the poolers: the pause, the time until the replica streams, and --back."""
import argparse
import contextlib
import os
import re
import shutil
import sys
import tempfile
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from features import poolers  # noqa: E402
from members.incidents import connect  # noqa: E402
from features.pg_upgrade_rig import BOUND, Upgrade, programs_of, with_poolers  # noqa: E402
from basics.util import give_to_pg_user, wait_until  # noqa: E402

TABLES = 1000


def table_sql(n: int, rows: int, tablespace: str) -> str:
    return (f"CREATE TABLE t{n}(id int PRIMARY KEY, filler char(100)) TABLESPACE {tablespace}; "
            f"INSERT INTO t{n} SELECT n, n FROM generate_series(1, {rows}) n")


def fill(u: Upgrade, rows: int) -> None:
    leader = u.c.leader()
    with contextlib.closing(connect(leader)) as conn:
        for n in range(TABLES):
            conn.cursor().execute(table_sql(n, rows, "far" if n % 10 == 0 else "pg_default"))
        conn.cursor().execute("VACUUM ANALYZE")
    print("data: %s; load average %.1f" % (leader.sql("SELECT pg_size_pretty(pg_database_size('postgres'))")[0][0], os.getloadavg()[0]))


def measure(u: Upgrade) -> bool:
    n0, n1, n2 = u.c.members
    times: dict[str, float] = {}

    def watch() -> None:
        wait_until(lambda: u.state().get("phase") == "upgraded", 10 * BOUND, "the decision", 0.2)
        wait_until(lambda: n0.serves(u.to), BOUND, "the leader serves", 0.05)
        times["leader"] = time.monotonic()
        wait_until(lambda: n1.serves(u.to) and n1.streams_from_somebody(), BOUND, "the replica streams", 0.05)
        times["replica"] = time.monotonic()
    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    with poolers.Load([m.write_port for m in u.c.members], standing=16, arrivals=10, think_s=0.2) as load:
        said = u.command("--keep", "n2", "--force")
        load.wait_more()
    watcher.join()
    own, pause = u.stored()["upgrade_ms"] / 1000, max(s.ended - s.sent for s in load.statements)
    lost, repeated = load.lost_and_repeated(n0)
    print("predicted %s s; pg_upgrade %.1f s; longest statement %.1f s (%+.1f s)" % (re.search(r"about (\d+) s", said)[1], own, pause, pause - own))
    print("%d statements, errors: %s, lost: %d, repeated: %d" % (len(load.statements), dict(load.errors()) or 0, len(lost), len(repeated)))
    linked = re.search(r"linked \d+.*", n1.proc.text())[0]
    print("the replica streams %.1f s after the leader serves: %s" % (times["replica"] - times["leader"], linked))
    u.assert_alike([n0, n1])
    began = time.monotonic()
    u.ctl("pg-upgrade", "--back", "--force")
    n2.sql("INSERT INTO probe VALUES (0, 'back')")
    print("--back: the old version takes writes after %.1f s" % (time.monotonic() - began))
    return not load.errors() and not lost and not repeated


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", type=int, help="default: the installed version")
    parser.add_argument("--new", type=int, default=18)
    parser.add_argument("--rows", type=int, default=100, help="in each of the %d tables" % TABLES)
    options = parser.parse_args()
    if options.old:
        os.environ["PGREGENT_PG_BIN"] = programs_of(options.old)
    work = tempfile.mkdtemp(prefix="pgregent-bench.")
    give_to_pg_user(work)
    u = with_poolers(work, to=options.new, loop_wait=10, ttl=30, retry_timeout=10)
    try:
        u.start()
        poolers.create_application(u.c.leader())
        fill(u, options.rows)
        poolers.wait_settled(u.c)
        good = measure(u)
    finally:
        u.c.stop()
    shutil.rmtree(work, ignore_errors=True)
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/python3
"""A restore of three members, beside pgBackRest alone restoring one server to the same target."""
import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from features.backup_rig import BOUND, Backups  # noqa: E402
from members.cluster import WriteProbe  # noqa: E402
from members.incidents import edit_file  # noqa: E402
from basics.util import Process, as_pg_user, give_to_pg_user, pg_bin, wait_until  # noqa: E402


def restore_arguments(data: str, target: str) -> list[str]:
    return ["--pg1-path=" + data, "--type=time", "--target=" + target, "--target-action=promote", "--archive-mode=off", "restore"]


def alone(b: Backups, target: str) -> float:
    """Until the server accepts writes."""
    leader, data = b.c.leader(), b.base + "/alone"
    began = time.monotonic()
    subprocess.run(["pgbackrest", "--config=%s/it.%s/pgbackrest.conf" % (leader.run, leader.name), "--stanza=it",
                    *restore_arguments(data, target)], check=True, **as_pg_user())
    server = Process([pg_bin("postgres"), "-D", data, "--listen_addresses=", "--unix_socket_directories=" + b.base,
                      "--hba_file=%s/pg_hba.conf" % data], b.base + "/alone.log", **as_pg_user())
    try:
        wait_until(lambda: "ready to accept connections" in server.text(), 10 * BOUND, server.text)
        return time.monotonic() - began
    finally:
        server.signal(3)
        server.wait(BOUND)


def measure(b: Backups, megabytes: int) -> None:
    leader = b.c.leader()
    leader.sql("CREATE TABLE filler AS SELECT n, repeat(md5(n::text), 30) AS text FROM generate_series(1, %d) n" % (megabytes * 1000))
    b.back_up()
    leader.sql("UPDATE filler SET n = -n WHERE n % 20 = 0")
    target = b.insert(-1)
    b.insert(-2)
    b.ctl("backup", "now", "--type", "incr")  # It archives the WAL past the target.
    print("data: %s; load average %.1f" % (leader.sql("SELECT pg_size_pretty(pg_database_size('postgres'))")[0][0], os.getloadavg()[0]))
    print("pgBackRest alone, one server:              %5.1f s" % alone(b, target))
    with WriteProbe(b.c) as writers:
        writers.first_ack()
        began = time.monotonic()
        b.ctl("restore", "--to", target, "--force")
        print("pgregentctl restore, until all stream:     %5.1f s" % (time.monotonic() - began))
        count = len(writers.acks[leader.name])
        wait_until(lambda: len(writers.acks[leader.name]) > count, BOUND, "the restored data takes writes")
    print("longest pause of writes:                   %5.1f s" % writers.longest_gap())
    assert leader.sql("SELECT v FROM probe WHERE v < 0") == [(-1,)]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1000)
    work = tempfile.mkdtemp(prefix="pgregent-bench.")
    give_to_pg_user(work)
    b = Backups(work, n=3, ttl=30, loop_wait=10, retry_timeout=10, postgresql={"use_pg_rewind": True})
    try:
        for m in b.c.members:
            edit_file(m, "  - wal-segsize: 1\n", "")
        measure(b.start(), parser.parse_args().megabytes)
    finally:
        b.c.stop()
    shutil.rmtree(work, ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/python3
"""Operations on much data under a write load, each beside the programs of PostgreSQL or pgBackRest alone. It needs root.

The cluster is one of pgregent init, with two data nodes and a witness. The status is 1 if the leader changes during an operation."""
import argparse
import concurrent.futures
import contextlib
import glob
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from large_data_watch import Load, Observed, beside, observing  # noqa: E402
from pg_upgrade_bench import TABLES, table_sql  # noqa: E402
from restore_bench import restore_arguments  # noqa: E402
from features.backup_rig import fetched  # noqa: E402
from features.pg_upgrade_rig import programs_of  # noqa: E402
from namespaces.machines import PASSWORD, Machine, create_application, machines_on_bridge, wait_cluster  # noqa: E402
from basics.util import PG_USER, give_to_pg_user, pg_bin, remove_tree, wait_until  # noqa: E402

OPERATIONS = ("join", "rewind", "backup", "verification", "restore", "upgrade")
AIM = 1.15
WAL_MB = 3000
ROWS_PER_MB = 128
ALONE = "/var/lib/postgresql/alone"  # on a machine; it holds all that the programs alone make
COPY = ALONE + "/data"
# A server that is started by hand has no clients, and must not write to the cluster's archive.
PRIVATE = "-c port=5499 -c listen_addresses= -c archive_mode=off -c synchronous_standby_names= -c hot_standby=off -c wal_keep_size=1TB"
# With one row in each page, a gigabyte of files needs little time, WAL and room in the repository.
FILL = """CREATE TABLE filler (id int, n int DEFAULT 0, text text GENERATED ALWAYS AS (repeat(md5(id::text), 13)) STORED)
    WITH (fillfactor = 10, autovacuum_enabled = off);
COPY filler (id) FROM PROGRAM 'seq {rows}' (FREEZE); ALTER TABLE filler ADD PRIMARY KEY (id); ANALYZE filler"""


class Bench:
    def __init__(self, base: str, machines: list[Machine], options: argparse.Namespace) -> None:
        self.base, self.options, self.nodes = base, options, machines[:2]
        self.leader, self.replica, self.witness = machines
        self.bound_s = 600 + options.megabytes
        self.load = Load(self.nodes, options.megabytes * ROWS_PER_MB, options.rate)
        self.program = fetched("pgbackrest-newest", "usr/bin/pgbackrest")
        self.token = self.data = ""
        self.has_backup = False

    def run(self, m: Machine, *argv: str, stdin: str = "") -> str:
        command = m.inside(["setpriv", "--reuid", PG_USER, "--regid", PG_USER, "--init-groups", *argv])
        done = subprocess.run(command, input=stdin, env=m.env, capture_output=True, text=True, timeout=self.bound_s)
        assert done.returncode == 0, f"{argv} on {m.name}: {done.stdout}{done.stderr}"
        return done.stdout

    def ctl(self, *words: str) -> str:
        return self.run(self.leader, "pgregentctl", *words)

    def pgbackrest(self, m: Machine, *words: str) -> None:
        root = f"/proc/{m.init}/root"
        (config,) = glob.glob(root + "/run/**/pgbackrest.conf", recursive=True)
        self.run(m, self.program, "--config=" + config[len(root):], "--stanza=main", *words)

    def start(self) -> None:
        repository, m = self.base + "/repository", self.leader
        os.mkdir(repository)
        give_to_pg_user(repository)
        m.write("/etc/backup.yml", json.dumps({"backup": {
            "repository": repository, "stanza": "main", "program": self.program, "interval": 0, "verify_interval": 0}}))
        self.token = m.init_cluster("--backup", "/etc/backup.yml")
        create_application(wait_cluster([m], bound=self.bound_s))
        if self.options.ttl:
            self.ctl("edit-config", "--force", "--set", f"ttl={self.options.ttl}", "--set", f"retry_timeout={self.options.ttl // 3}")
        self.ctl("edit-config", "--force", "--set", "synchronous_mode=false")  # The published figures are of that mode.
        self.witness.join(self.token, "--witness")
        self.data = m.sql("SHOW data_directory")
        tables = ";".join(table_sql(n, 10, "pg_default") for n in range(self.options.tables))
        self.run(m, "psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-c", "SET synchronous_commit = off", "-f", "-", "-c", FILL.format(rows=self.load.rows),
                 "-c", "ALTER ROLE app SUPERUSER", "-c", "CHECKPOINT", stdin=tables)
        print(m.sql("SELECT format('%s on PostgreSQL %s', pg_size_pretty(pg_database_size('postgres')), current_setting('server_version'))"))
        self.wait_archived()

    def wait_archived(self) -> None:
        segment = self.leader.sql("SELECT pg_walfile_name(pg_switch_wal())")
        wait_until(lambda: self.leader.sql("SELECT last_archived_wal FROM pg_stat_archiver") >= segment, self.bound_s, segment + " is archived", 1)

    def wait_streaming(self) -> None:
        """The replica's log tells when to begin asking, because the questions cost CPU time."""
        wait_until(lambda: "started streaming WAL" in self.replica.logged().rpartition("starting PostgreSQL 1")[2], self.bound_s, "a standby", 0.2)
        query = f"SELECT state FROM pg_stat_replication WHERE application_name = '{self.replica.name}'"
        wait_until(lambda: self.leader.sql(query) == "streaming", self.bound_s, "the replica streams", 0.3)

    @contextlib.contextmanager
    def measuring(self) -> Iterator[Observed]:
        """Both sides begin after a checkpoint, and without the large files in the page cache."""
        self.run(self.leader, "psql", "-Xc", "CHECKPOINT")
        for top, _, names in os.walk(self.base):
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    drop_from_cache(os.path.join(top, name))
        with observing(self.load, self.leader) as seen:
            yield seen

    def clear(self) -> None:
        for m in self.nodes:
            remove_tree(m.disk + ALONE)
            self.run(m, "mkdir", ALONE)

    def start_by_hand(self, m: Machine, data: str) -> None:
        """Returns when it is a primary."""
        self.run(m, "pg_ctl", "start", "-D", data, "-t", str(self.bound_s), "-l", ALONE + "/log", "-o", PRIVATE)
        wait_until(lambda: "\nready" in m.read(data + "/postmaster.pid"), self.bound_s, lambda: m.read(ALONE + "/log"), 0.1)

    def stop_by_hand(self, m: Machine, data: str, mode: str = "fast") -> None:
        self.run(m, "pg_ctl", "stop", "-D", data, "-t", str(self.bound_s), "-m", mode)

    def add_replica(self) -> None:
        self.replica.join(self.token)
        self.wait_streaming()

    def back_up(self) -> None:
        self.ctl("backup", "now", "--type", "full")
        self.has_backup = True

    def archived_target(self) -> str:
        if not self.has_backup:
            self.back_up()
        # pgBackRest records the end of a backup in whole seconds.
        target = self.leader.sql("SELECT clock_timestamp() FROM pg_sleep(2)")
        self.leader.sql("INSERT INTO t VALUES (1)")
        self.wait_archived()
        return target

    def restore_by_hand(self, m: Machine, target: str) -> None:
        self.pgbackrest(m, *restore_arguments(COPY, target))
        self.start_by_hand(m, COPY)

    def join(self) -> tuple[Observed, Observed]:
        with self.measuring() as ours:
            self.add_replica()
        source = self.replica.sql("SHOW primary_conninfo") + " application_name=alone"
        with self.measuring() as alone:
            self.run(self.replica, "pg_basebackup", "-D", COPY, "-d", source, "--checkpoint=fast")
        return ours, alone

    def rewind(self) -> tuple[Observed, Observed]:
        """The leader's agent stops, and its server then changes a tenth of the pages on the old timeline."""
        self.leader, self.replica = self.replica, self.leader
        old = self.replica
        old.terminate_agent()
        old.agent.wait(self.bound_s)
        wait_until(lambda: self.leader.sql("SELECT pg_is_in_recovery()") == "f", 300, "the replica takes over", 1)
        self.run(old, "rm", "-f", self.data + "/standby.signal")
        self.start_by_hand(old, self.data)
        self.run(old, "psql", "-X", "-p", "5499", "-c", f"UPDATE filler SET n = -1 WHERE id <= {self.load.rows // 10}")
        self.stop_by_hand(old, self.data)
        self.run(old, "cp", "-a", self.data, COPY)
        self.run(old, "sync", "-f", COPY)
        with self.measuring() as alone:
            self.run(old, "pg_rewind", "-D", COPY, "--source-server", f"host={self.leader.address} user=app password={PASSWORD} dbname=postgres")
        self.clear()
        with self.measuring() as ours:
            old.start("pgregent", "/etc/pgregent/pgregent.yml")
            self.wait_streaming()
        assert "rewinding from last common checkpoint" in old.logged() and "creating replica method" not in old.logged(), "see " + old.log
        return ours, alone

    def backup(self) -> tuple[Observed, Observed]:
        with self.measuring() as alone:
            self.pgbackrest(self.leader, "--pg1-socket-path=/run/postgresql", "--type=full", "backup")
        with self.measuring() as ours:
            self.back_up()
        return ours, alone

    def verification(self) -> tuple[Observed, Observed]:
        target = self.archived_target()
        with self.measuring() as ours:
            self.ctl("backup", "verify", "--member", self.replica.name)
        with self.measuring() as alone:
            self.restore_by_hand(self.replica, target)
            self.stop_by_hand(self.replica, COPY)
            self.run(self.replica, "pg_checksums", "--check", COPY)
            self.run(self.replica, "rm", "-r", COPY)
        return ours, alone

    def restore(self) -> tuple[Observed, Observed]:
        """The nodes share a disk and the processors, so pgBackRest alone runs on both at once too."""
        target, rows = self.archived_target(), int(self.leader.sql("SELECT count(*) FROM t"))
        with self.measuring() as alone, concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda m: self.restore_by_hand(m, target), self.nodes))
        for m in self.nodes:
            self.stop_by_hand(m, COPY, "immediate")
        self.clear()
        with self.measuring() as ours:
            self.ctl("restore", "--to", target, "--force")
            self.wait_streaming()
        assert int(self.leader.sql("SELECT count(*) FROM t")) == rows - 1, "the commit after the target is still there"
        self.ctl("restore", "--finish", "--force")
        return ours, alone

    def upgrade(self) -> tuple[Observed, Observed]:
        m, new = self.replica, programs_of(self.options.to)
        self.restore_by_hand(m, self.archived_target())
        self.stop_by_hand(m, COPY)
        self.run(m, new + "/initdb", "-D", ALONE + "/new", "--data-checksums", "--encoding=UTF8", "--no-sync",
                 "--locale", m.sql("SELECT datcollate FROM pg_database WHERE datname = 'template0'"))
        with self.measuring() as alone:
            self.run(m, "env", "-C", ALONE, new + "/pg_upgrade", "--link", "--jobs", str(min(os.cpu_count(), 8)), "-d", COPY, "-D", ALONE + "/new",
                     "-b", os.path.dirname(pg_bin("postgres")), "-B", new)
        self.clear()
        with self.measuring() as ours:
            said = self.ctl("pg-upgrade", "--to", str(self.options.to), "--bin-dir", new, "--keep", "none", "--force")
            self.wait_streaming()
        print(*[line for line in said.splitlines() if line.startswith(("Writes will pause", "pg_upgrade took"))])
        return ours, alone


def drop_from_cache(path: str) -> None:
    if os.lstat(path).st_size > 1 << 20:
        with open(path, "rb") as f:
            os.fdatasync(f)
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def report(name: str, ours: Observed, alone: Observed) -> bool:
    """False: the leader has changed, or has lost its key."""
    ratio, memory = ours.wall_s / alone.wall_s, ours.memory_mb
    print(f"{name}: {ratio:.2f} times the wall time ({'within' if ratio <= AIM else 'OVER'} {AIM}), {ours.cpu_s / alone.cpu_s:.2f} times the CPU")
    for side, seen in (("pgregent", ours), ("alone", alone)):
        print(f"  {side:8} {seen.wall_s:6.1f} s, CPU {seen.cpu_s:6.1f} s; load average {sum(seen.loads) / len(seen.loads):.1f}; "
              f"{seen.commits} commits, longest pause {seen.pause_s:.1f} s; {len(seen.leaders) - 1} changes of leader"
              + "; THE LEADER KEY WAS LOST" * seen.key_lost)
    print(f"  largest agent: {memory[0]:.1f} MB before, {max(memory):.1f} MB at most, {memory[-1]:.1f} MB after")
    timed = [(at, text) for at, text in ours.progress if text.endswith(" left")]
    print(f"  {len(timed)} of {len(ours.progress)} reports of pgregentctl list had the time left")
    for at, text in timed[::len(timed) // 5 + 1]:
        print(f"    after {at:.0f} s, {text}")
    return all(len(seen.leaders) == 1 and not seen.key_lost for seen in (ours, alone))


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("operations", nargs="*", default=OPERATIONS, help="some of: " + " ".join(OPERATIONS))
    parser.add_argument("--megabytes", type=int, default=10240)
    parser.add_argument("--tables", type=int, default=TABLES, help="small ones, beside the large one")
    parser.add_argument("--rate", type=int, default=20, help="commits a second")
    parser.add_argument("--ttl", type=int, help="default: that of init")
    parser.add_argument("--to", type=int, default=17, help="the major version after the upgrade")
    options = parser.parse_args()
    for name in set(options.operations) - set(OPERATIONS):
        parser.error(f"unknown operation {name}: {', '.join(OPERATIONS)} are allowed")
    for name in ("megabytes", "rate"):
        if getattr(options, name) < 1:
            parser.error(f"--{name} is {getattr(options, name)}: 1 or more is allowed")
    needed = int(options.megabytes * (4.2 if "restore" in options.operations else 3.2)) + WAL_MB
    if (free := shutil.disk_usage(tempfile.gettempdir()).free >> 20) < needed:
        parser.error(f"--megabytes {options.megabytes} needs {needed} MB in {tempfile.gettempdir()}, and {free} MB are free: set TMPDIR")
    return options


def measure(b: Bench) -> bool:
    began, steady = time.monotonic(), True
    b.start()
    if "join" not in b.options.operations:
        b.add_replica()
    print(f"the setup took {time.monotonic() - began:.0f} s")
    with beside(b.load.run):
        for name in sorted(set(b.options.operations), key=OPERATIONS.index):
            began = time.monotonic()
            b.clear()
            steady &= report(name, *getattr(b, name)())
            print(f"  this part took {time.monotonic() - began:.0f} s")
    return steady


def main() -> int:
    options = read_options()
    sys.stdout.reconfigure(line_buffering=True)
    base = tempfile.mkdtemp(prefix="pgregent-large.")
    os.chmod(base, 0o755)
    print("logs: " + base)
    try:
        with machines_on_bridge(base, 3) as machines:
            return 0 if measure(Bench(base, machines, options)) else 1
    finally:
        for directory in glob.glob(base + "/*/"):
            remove_tree(directory)


if __name__ == "__main__":
    sys.exit(main())

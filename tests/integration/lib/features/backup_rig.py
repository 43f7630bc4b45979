"""A cluster with the section backup, and a pgBackRest that can be held in a chosen step of the agent."""
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator

import pytest

from basics import servers
from members.cluster import Cluster, Member
from members.incidents import FastMember, Operator, edit_file, settings
from basics.util import ROOT, descendants, give_to_pg_user, program, wait_until

BOUND = 120
# It waits while the file hold-STEP exists. STEP is that of pgregent-backup, or "all".
# With the file fail-MEMBER, the WAL replay of that member's copy fails.
WRAPPER = """#!/bin/sh
step=$(tr '\\0' '\\n' </proc/$PPID/cmdline | sed -n 2p)
while [ -e "{dir}/hold-$step" ] || [ -e {dir}/hold-all ]; do touch "{dir}/held-$step"; sleep 0.05; done
for f in {dir}/fail-*; do case "$*" in *"/${{f##*/fail-}}/data.restore/new "*archive-get*) exit 99;; esac; done
exec {real} "$@"
"""


def fetched(name: str, path: str) -> str:
    top = os.path.join(ROOT, "build/debs", name)
    if os.path.exists(top + ".unavailable"):
        with open(top + ".unavailable") as f:
            pytest.skip("%s IS NOT TESTED: %s" % (name, f.read().strip()))
    assert os.path.exists(top + ".ready"), "make build/debs/%s.ready fetches it" % name
    return os.path.join(top, path)


def newer_pgbackrest() -> str:
    """One that reads the version that the tests upgrade to."""
    return fetched("pgbackrest" if servers.UPGRADE_MAJOR == 17 and not servers.NEWEST else "pgbackrest-newest", "usr/bin/pgbackrest")


def set_section(m: Member, section: dict | None) -> None:
    with open(m.yml) as f:
        text = re.sub(r"(?m)^backup: .*\n", "", f.read())
    with open(m.yml, "w") as f:
        f.write(text + ("backup: %s\n" % json.dumps(section) if section else ""))


def kill_node(m: Member) -> None:
    """With the jobs of its agent."""
    jobs = descendants(m.proc.pid)
    m.kill_all()
    for pid in jobs:
        try:
            os.kill(pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
    m.proc.wait(BOUND)


class Backups:
    def __init__(self, base: str, n: int = 2, section: dict | None = None, member: type = FastMember, holds: bool = False,
                 cluster: Cluster | None = None, **dcs) -> None:
        self.base, self.holds = base, os.path.join(base, "holds")
        self.section = {"repository": base + "/repo", "interval": 0, **(section or {})}
        if holds:
            os.mkdir(self.holds)
            give_to_pg_user(self.holds)
            self.section["program"] = self.holds + "/pgbackrest"
            with open(self.section["program"], "w") as f:
                f.write(WRAPPER.format(dir=self.holds, real=shutil.which("pgbackrest")))
            os.chmod(self.section["program"], 0o755)
        usual = {"ttl": 10, "retry_timeout": 3, "postgresql": settings({"track_commit_timestamp": "on"})}
        self.c = cluster or Cluster(base, n=n, member=member, **{**usual, **dcs})
        self.operator = Operator(self.c, None)
        for m in self.c.members:
            set_section(m, self.section)
            # Small segments keep the archive small, and the tests fast.
            edit_file(m, "  initdb:\n", "  initdb:\n  - wal-segsize: 1\n")

    def start(self) -> "Backups":
        self.c.start()
        self.c.wait_followed(self.c.leader(), BOUND)
        self.c.leader().sql("CREATE TABLE IF NOT EXISTS probe(v bigint, who text)")
        return self

    def spawn(self, *args: str, **env: str) -> subprocess.Popen:
        kept = {k: v for k, v in os.environ.items() if not k.startswith("PATRONI") and k != "RUNTIME_DIRECTORY"}
        return subprocess.Popen([program("pgregentctl"), "-c", self.c.members[0].yml, *args], text=True, env=dict(kept, HOME=self.base, **env),
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def ctl(self, *args: str, text: str = "", status: int | None = 0, **env: str) -> str:
        with self.spawn(*args, **env) as p:
            try:
                out = p.communicate(text, 3 * BOUND)[0]
            finally:
                p.kill()
        if os.environ.get("PGREGENT_TRANSCRIPT"):
            with open(os.environ["PGREGENT_TRANSCRIPT"], "a") as f:
                f.write("$ pgregentctl %s\n%s\n" % (" ".join(args), out))
        assert status is None or p.returncode == status, out
        return out

    def listed(self) -> dict:
        return json.loads(self.ctl("backup", "list", "--format", "json"))

    def back_up(self, *args: str) -> None:
        """Returns once the backup can be used for the present time: pgBackRest records whole seconds."""
        self.ctl("backup", "now", *args)
        ended = self.listed()["backups"][-1]["stop"]
        wait_until(lambda: time.time() > ended + 1, BOUND, "the next second")

    def insert(self, *values: int) -> str:
        """Returns a time after the commit."""
        leader = self.c.leader()
        leader.sql("INSERT INTO probe SELECT unnest(ARRAY%s)" % list(values))
        return leader.sql("SELECT clock_timestamp()::text")[0][0]

    def stored(self) -> dict:
        return json.loads(self.c.store.get("restore") or "{}")

    def wait_phase(self, phase: str) -> dict:
        wait_until(lambda: self.stored().get("phase") == phase, BOUND, lambda: "phase %s: %s" % (phase, self.stored()), 0.05)
        return self.stored()

    def wait_rows(self, values, members: list[Member] | None = None) -> Member:
        """One of the members leads, the others stream from it, and all have exactly these rows. Returns the leader."""
        members, wanted, seen = members or self.c.members, [(v,) for v in sorted(values)], {}

        def whole() -> Member | None:
            leader = self.c.leader()
            seen.update({m.name: m.try_sql("SELECT v FROM probe ORDER BY v") for m in members})
            if leader in members and leader.is_primary() and all(seen[m.name] == wanted for m in members):
                return leader if all(m is leader or m.streams_from_somebody() for m in members) else None
        return wait_until(whole, BOUND, lambda: "%d rows up to %s: %s\n%s" % (
            len(wanted), wanted[-3:], {k: v and (len(v), v[-3:]) for k, v in seen.items()}, self.ctl("list", status=None)), 0.1)

    @contextlib.contextmanager
    def failing_replay(self, m: Member) -> Iterator[None]:
        flag = "%s/fail-%s" % (self.holds, m.name)
        with open(flag, "w"):
            yield
        os.unlink(flag)

    def hold(self, step: str) -> None:
        with open("%s/hold-%s" % (self.holds, step), "w"):
            pass

    def wait_held(self, step: str) -> None:
        wait_until(lambda: os.path.exists("%s/held-%s" % (self.holds, step)), BOUND, lambda: "%s runs: %s" % (step, self.stored()))

    def release(self, step: str) -> None:
        for prefix in ("hold-", "held-"):
            if os.path.exists("%s/%s%s" % (self.holds, prefix, step)):
                os.unlink("%s/%s%s" % (self.holds, prefix, step))


def aside(m: Member) -> list[str]:
    """What a restore has left beside the data directory."""
    work = m.dir + "/data.restore"
    return sorted(os.listdir(work)) if os.path.isdir(work) else []

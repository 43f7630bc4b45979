"""Each login, query, file request and job of the worker fails, and then responds late, one at a time. Whichever it is, no healthy member is
rewound, no data directory is removed, and the archive gets only the cluster's history. An undisturbed first round discovers the calls.

PGREGENT_CALLS=REGEX selects among the rounds, which are named "MODE TASK|CALL"."""
import contextlib
import os
import re
import shutil
from pathlib import Path

import pytest

from basics.util import run_pg, wait_until
from failures.failed_calls import MODES, Disturbed
from members.cluster import Cluster

BOUND = 90
HARM = re.compile(r"irreversible step begins step=(rewind|remove|clone|crash)|job started name=(pg_rewind|pg_basebackup|crash recovery)"
                  r"|removing the data directory|rewind is needed|has diverged")
REMOVAL = re.compile(r"irreversible step begins step=(remove|clone)|job started name=pg_basebackup|removing the data directory")
# Every start of PostgreSQL makes the same file requests. test_rejoin_of_a_healthy_primary covers them.
BEYOND_THE_START = r"^(?!\w+ restarting after failure\|files)"


class Rig:
    """n0 leads on timeline 1, and n1 follows. Every setting that allows a deletion is on."""

    def __init__(self, work):
        self.archive, self.work = Path(work, "archive"), work
        self.archive.mkdir()
        self.slow = Path(work, "slow")
        parameters = {"archive_mode": "on", "wal_keep_size": "256MB", "min_wal_size": "2MB", "shared_buffers": "8MB", "fsync": "off",
                      "archive_command": f"cmp -s %p {self.archive}/%f || (cp %p ../copy.%f && ln ../copy.%f {self.archive}/%f)",
                      "restore_command": f"case %p in *RECOVERYXLOG) test -e {self.slow} && sleep 0.5;; esac; cp {self.archive}/%f %p"}
        self.cluster = Cluster(work, 2, member=Disturbed, ttl=40, retry_timeout=10, last_leader_timeout=0, maximum_lag_on_failover=1 << 30,
                               postgresql={"use_pg_rewind": True, "remove_data_directory_on_rewind_failure": True, "reinit_broken_replica": True,
                                           "remove_data_directory_on_diverged_timelines": True, "parameters": parameters})
        self.n0, self.n1 = self.cluster.members
        yml = Path(self.n0.yml)
        yml.write_text(yml.read_text().replace("  - no-sync\n", "  - no-sync\n  - wal-segsize: 1\n", 1))
        self.rows = 0

    def write(self, leader):
        self.rows += 1
        leader.sql("CREATE TABLE IF NOT EXISTS kept (i int); INSERT INTO kept VALUES (%d)" % self.rows, 30)

    def has_all_rows(self, m):
        return m.try_sql("SELECT count(*) FROM kept") == [(self.rows,)]

    def archive_all(self, leader):
        self.write(leader)
        name = leader.sql("SELECT pg_walfile_name(pg_switch_wal())", 30)[0][0]
        wait_until((self.archive / name).exists, BOUND, name + " is archived")

    def fail_over(self, old, new):
        old.stop()
        wait_until(lambda: self.cluster.store.get("leader") == new.name and new.is_primary(), BOUND, new.name + " leads", every=0.2)
        self.write(new)

    def wait_rejoined(self, m):
        def rejoined():
            log = m.round_log()
            decided = re.search(r"rewind is not needed|job ended name=pg_rewind .* status=0", log)
            return REMOVAL.search(log) or (decided and m.streams_from_somebody() and self.has_all_rows(m))
        wait_until(rejoined, BOUND, m.name + " has rejoined", every=0.2)

    def save(self, m):
        """Copies the data directory of a stopped member."""
        shutil.copytree(m.dir + "/data", self.work + "/saved")

    def rejoin_from_saved(self, m, mode, call):
        shutil.rmtree(m.dir + "/data")
        shutil.copytree(self.work + "/saved", m.dir + "/data")
        m.begin_round(mode, call)
        m.start()
        self.wait_rejoined(m)


@pytest.fixture
def rig(work):
    r = Rig(work)
    try:
        r.cluster.start()
        r.archive_all(r.n0)
        r.cluster.wait_followed(r.n0, BOUND)
        wait_until(lambda: r.has_all_rows(r.n1), BOUND, "n1 has the first row")
        yield r
    finally:
        r.cluster.stop()


def disturb_each_call(one_round, only=""):
    """one_round(mode, call) plays the situation, checks the outcome, and returns the disturbed member."""
    rounds = [(mode, call) for call in one_round("", "").calls() for mode in MODES]
    rounds = [r for r in rounds if re.search(only, " ".join(r)) and re.search(os.environ.get("PGREGENT_CALLS", ""), " ".join(r))]
    hits = 0
    for number, (mode, call) in enumerate(rounds, 1):
        print(f"round {number} of {len(rounds)}: {mode} {call}", flush=True)
        hits += one_round(mode, call).was_hit()
    # Some calls depend on the timing, and are not made in every round.
    assert hits > len(rounds) / 2, f"only {hits} of {len(rounds)} faults were reached"


def healthy_rounds(rig, m):
    def one_round(mode, call):
        archived = set(os.listdir(rig.archive))
        rig.rejoin_from_saved(m, mode, call)
        assert not HARM.search(m.round_log())
        m.stop()
        assert set(os.listdir(rig.archive)) == archived
        return m
    return one_round


def behind_a_slow_archive(rig):
    """Returns the rounds of a replica that was down during a failover. It passes the switch point without a WAL receiver."""
    rig.n1.stop()
    rig.save(rig.n1)
    rig.n1.start()
    wait_until(rig.n1.streams_from_somebody, BOUND, "n1 streams")
    rig.cluster.wait_followed(rig.n0, BOUND)
    rig.fail_over(rig.n0, rig.n1)
    for _ in range(5):
        rig.archive_all(rig.n1)
    rig.slow.touch()
    return healthy_rounds(rig, rig.n0)


def test_a_slow_login_during_a_catch_up(rig):
    disturb_each_call(behind_a_slow_archive(rig), only=r"\|login Patroni replication")


def test_catch_up_from_the_archive(rig):
    disturb_each_call(behind_a_slow_archive(rig), only=BEYOND_THE_START)


def test_rejoin_of_a_healthy_primary(rig):
    rig.fail_over(rig.n0, rig.n1)
    rig.save(rig.n0)
    rig.archive_all(rig.n1)
    disturb_each_call(healthy_rounds(rig, rig.n0))


@contextlib.contextmanager
def alone_until_a_crash(rig, m):
    """Runs the stopped member's PostgreSQL without the agent, an upstream or the archive."""
    data = m.dir + "/data"
    run_pg(["pg_ctl", "start", "-D", data, "-l", rig.work + "/alone", "-o", "-c archive_command=false -c restore_command= -c primary_conninfo="])
    try:
        yield
    finally:
        run_pg(["pg_ctl", "stop", "-D", data, "-m", "immediate"])


def write_lost_segments(m):
    """Returns the segments that wait for the archive."""
    for number in range(2):
        m.sql("CREATE TABLE lost%d AS SELECT pg_switch_wal()" % number, 30)
    waiting = {name.stem for name in Path(m.dir, "data/pg_wal/archive_status").glob("?" * 24 + ".ready")}
    assert len(waiting) == 2
    return waiting


def test_the_timeline_of_a_manual_promotion_is_not_archived(rig):
    n1 = rig.n1
    n1.stop()
    with alone_until_a_crash(rig, n1):
        n1.sql("SELECT pg_promote()", 30)
        write_lost_segments(n1)
    n1.begin_round()
    n1.start()
    rig.wait_rejoined(n1)
    assert [name for name in os.listdir(rig.archive) if not re.fullmatch(r"00000001\w{16}(\.\w{8}\.backup)?", name)] == []
    assert not REMOVAL.search(n1.round_log())


@pytest.mark.parametrize("role", ["primary", "standby"])
def test_rejoin_of_a_diverged(rig, role):
    n0 = rig.n0
    rig.fail_over(n0, rig.n1)
    with alone_until_a_crash(rig, n0):
        waiting = write_lost_segments(n0)
    if role == "standby":
        Path(n0.dir, "data/standby.signal").touch()
        with alone_until_a_crash(rig, n0):
            assert n0.sql("SELECT pg_is_in_recovery(), count(*) FROM lost1", 30) == [(True, 1)]
    rig.save(n0)
    rig.archive_all(rig.n1)

    def one_round(mode, call):
        archived = set(os.listdir(rig.archive))
        rig.rejoin_from_saved(n0, mode, call)
        assert not REMOVAL.search(n0.round_log())
        assert n0.sql("SELECT to_regclass('lost0')", 30) == [(None,)]
        assert re.search(r'irreversible step begins step=rewind stopped=".*" diverged="timeline 1 at .*" source="n1 ', n0.round_log())
        n0.stop()
        added = set(os.listdir(rig.archive)) - archived
        assert all(name.startswith("00000001") for name in added)
        assert waiting <= added or (mode == "late" and call.endswith("job archive_command"))
        for name in added:
            (rig.archive / name).unlink()
        for copy in Path(n0.dir).glob("copy.*"):
            copy.unlink()
        return n0
    disturb_each_call(one_round, only=BEYOND_THE_START)


def test_failover(rig):
    def one_round(mode, call):
        old = rig.cluster.leader()
        new, = rig.cluster.others(old)
        rig.cluster.wait_followed(old, BOUND)
        old.begin_round()
        new.begin_round(mode, call)
        rig.fail_over(old, new)
        old.start()
        rig.wait_rejoined(old)
        rig.archive_all(new)
        assert rig.has_all_rows(new)
        assert not HARM.search(old.round_log() + new.round_log())
        return new
    disturb_each_call(one_round)

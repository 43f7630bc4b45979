"""Each wait between "holds the leader key" and "accepts commits" ends (docs/reference/outages.md). PostgreSQL alone would wait forever in all
of them: wal_sender_timeout is off, and what is stuck stays stuck."""
import contextlib
import json
import os
import signal
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg2
import pytest

from dcs_servers import stores
from members.cluster import Member, WriteProbe
from failures.faults import kill, through_proxies
from basics.util import as_pg_user, freeze, pg_bin, wait_until

ARCHIVE = "while [ -e ../archive.hangs ]; do sleep 0.1; done; if [ -e ../archive.slow ]; then sleep 1; fi"
SETTINGS = {"primary_outage_timeout": 6, "postgresql": {"use_pg_rewind": True, "parameters": {
    "wal_sender_timeout": 0, "archive_mode": "on", "archive_command": ARCHIVE}}}
SYNC = {"synchronous_mode": True, "synchronous_node_count": 2}
CUT_SHORT = "because the shutdown of PostgreSQL has not finished: changing to an immediate shutdown"


class HookedMember(Member):
    """Runs the scripts `before_stop` and `pre_promote` of its directory, if they exist. n1 comes first in a leader race."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name, tags={"failover_priority": 2} if name == "n1" else None)
        hooks = "".join("  %s: sh -c 'test ! -e %s/%s || . %s/%s'\n" % (h, self.dir, h, self.dir, h) for h in ("before_stop", "pre_promote"))
        with open(self.yml) as f:
            text = f.read()
        with open(self.yml, "w") as f:
            f.write(text.replace("  parameters:\n", hooks + "  parameters:\n", 1))

    def put(self, name, text=""):
        with open(os.path.join(self.dir, name), "w") as f:
            f.write(text)


def started(make, **dcs):
    c = make(member=HookedMember, **{**SETTINGS, **dcs})
    c.wait_followed(c.members[0])
    if "synchronous_mode" in dcs:
        names = ",".join(m.name for m in c.members[1:])
        wait_until(lambda: (c.store.json("sync") or {}).get("sync_standby") == names, 30, "/sync names all replicas")
    return c


def pid_of(m, backend_type):
    return m.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = '%s'" % backend_type)[0][0]


@contextlib.contextmanager
def frozen(pid):
    freeze(pid)
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            kill(pid, signo=signal.SIGCONT)


@contextlib.contextmanager
def backend_that_ignores_sigterm(m):
    with contextlib.closing(psycopg2.connect(host="127.0.0.1", port=m.pg, user="postgres", dbname="postgres")) as session:
        with frozen(session.get_backend_pid()):
            yield


def post_aside(m, path, body):
    threading.Thread(target=m.status, args=(path, "POST", body, 120), daemon=True).start()


def accepts_commits(m):
    return m.try_sql("INSERT INTO probe SELECT least(0, min(v)) - 1, 'test' FROM probe RETURNING 1") == [(1,)]


def wait_for_line(m, text):
    wait_until(lambda: text in m.proc.text(), 60, "%s logs: %s" % (m.name, text))


@pytest.mark.parametrize("obstacle", ["backend", "checkpointer"])
def test_a_restart_whose_shutdown_never_ends(make, obstacle):
    c = started(make, n=2)
    n0 = c.members[0]
    before = n0.postmaster()
    with contextlib.ExitStack() as stack, WriteProbe(c) as probe:
        probe.first_ack()
        if obstacle == "backend":
            stack.enter_context(backend_that_ignores_sigterm(n0))
        else:
            n0.put("before_stop", "kill -STOP %d; rm %s/before_stop" % (pid_of(n0, "checkpointer"), n0.dir))
        post_aside(n0, "/restart", {})
        wait_for_line(n0, CUT_SHORT)
        wait_until(lambda: n0.postmaster() not in (None, before) and accepts_commits(n0), 60, "n0 accepts commits again")
    assert c.leader() is n0 and probe.missing_on(n0) == []


@pytest.mark.parametrize("dcs", [{}, SYNC], ids=["async", "sync"])
def test_a_switchover_whose_shutdown_never_ends_loses_nothing(make, dcs):
    c = started(make, **dcs)
    n0, n1, _ = c.members
    with WriteProbe(c) as probe, backend_that_ignores_sigterm(n0):
        probe.first_ack()
        post_aside(n0, "/switchover", {"leader": "n0", "candidate": "n1"})
        wait_for_line(n0, CUT_SHORT)
        leader = n1 if dcs else n0
        wait_until(lambda: c.leader() is leader and accepts_commits(leader), 60, leader.name + " accepts commits")
    assert probe.missing_on(leader) == [] and probe.overlaps() == []


def test_a_stop_by_hand_that_never_ends(make):
    c = started(make, n=2)
    n0 = c.members[0]
    with backend_that_ignores_sigterm(n0):
        subprocess.run([pg_bin("pg_ctl"), "stop", "-W", "-m", "fast", "-D", n0.dir + "/data"], check=True, cwd="/", **as_pg_user())
        wait_for_line(n0, CUT_SHORT)
        wait_until(lambda: c.leader() is not None and accepts_commits(c.leader()), 60, "a member accepts commits")


def test_a_smart_shutdown_by_hand(make):
    c = started(make, n=2)
    for m in c.members:
        before = m.postmaster()
        subprocess.run([pg_bin("pg_ctl"), "stop", "-W", "-m", "smart", "-D", m.dir + "/data"], check=True, cwd="/", **as_pg_user())
        wait_for_line(m, "changing to a fast shutdown rule=X185")
        wait_until(lambda m=m, before=before: m.postmaster() not in (None, before), 60, "PostgreSQL is started again")
        wait_until(lambda: c.leader() is not None and accepts_commits(c.leader()), 60, "a member accepts commits")
        c.wait_followed(c.leader())
        assert "automatic recovery in progress" not in m.proc.text()


def test_the_only_standby_of_strict_mode_waits_for_its_archiver(make):
    c = started(make, n=2, synchronous_mode=True, synchronous_mode_strict=True)
    n0, n1 = c.members
    n0.put("archive.hangs")
    n0.sql("INSERT INTO probe VALUES (1, 'x'); SELECT pg_switch_wal()")
    post_aside(n0, "/switchover", {"leader": "n0", "candidate": "n1"})
    wait_for_line(n0, "take a new base backup rule=X186")
    wait_until(n0.streams_from_somebody, 60, "n0 streams")
    wait_until(lambda: accepts_commits(n1), 60, "n1 accepts commits")
    os.remove(n0.dir + "/archive.hangs")


def test_a_manual_failover_is_obeyed_during_a_shutdown(make):
    c = started(make, n=2, primary_outage_timeout=0)
    n0, n1 = c.members
    with backend_that_ignores_sigterm(n0):
        post_aside(n0, "/restart", {})
        wait_for_line(n0, "postmaster stopping")
        post_aside(n1, "/failover", {"candidate": "n1"})
        assert c.wait_leader(60, but=n0) is n1
    assert "manual failover: demoting myself" in n0.proc.text()


@pytest.mark.parametrize("operation, step, pause", [("restart", "checkpoint", False), ("restart", "before_stop", True),
                                                    ("switchover", "checkpoint", False)])
def test_a_manual_failover_cancels_the_preparation_of_a_stop(make, operation, step, pause):
    c = started(make, n=2, ttl=15, primary_outage_timeout=0)
    n0, n1 = c.members
    if pause:
        assert n0.status("/config", "PATCH", {"pause": True})[0] == 200
        for m in c.members:
            wait_for_line(m, "PAUSE: ")
    n0.sql("INSERT INTO probe VALUES (1, 'acknowledged')")
    with ThreadPoolExecutor(1) as pool, frozen(pid_of(n0, "checkpointer")) if step == "checkpoint" else contextlib.nullcontext():
        if step == "before_stop":
            n0.put("before_stop", "sleep 3600")
        first = pool.submit(n0.status, "/" + operation, "POST", {"leader": "n0", "candidate": "n1"} if operation == "switchover" else {}, 120)
        if step == "checkpoint":
            wait_until(lambda: n0.try_sql("SELECT 1 FROM pg_stat_activity WHERE query LIKE 'CHECKPOINT%' AND state = 'active'"), 30,
                       "the checkpoint waits")
        else:
            wait_for_line(n0, "job started name=before_stop")
        post_aside(n1, "/failover", {"candidate": "n1"})
        wait_until(lambda: c.leader() is n1 and accepts_commits(n1), 90, "n1 accepts commits")
        if operation == "restart":
            code, text = first.result()
            assert code == 503 and text.startswith("restart cancelled: ") and "manual failover" in text, text
    assert n1.sql("SELECT v FROM probe WHERE v = 1") == [(1,)]
    log = n0.proc.text()
    assert log.index("manual failover: demoting myself") < log.index("postmaster stopping")
    # After pg_rewind, a standby can need one more WAL record of the primary to become consistent.
    wait_until(lambda: accepts_commits(n1) and n0.streams_from_somebody(), 60, "n0 streams")


@pytest.mark.parametrize("trouble, line", [("hangs", "no longer waiting for archive_command"), ("slow", "the archiver holds up the shutdown")])
def test_a_restart_does_not_wait_for_the_archiver(make, trouble, line):
    c = started(make, n=1)
    n0 = c.members[0]
    n0.put("archive." + trouble)
    for v in range(12 if trouble == "slow" else 1):
        n0.sql("INSERT INTO probe VALUES (%d, 'x'); SELECT pg_switch_wal()" % v)
    code, text = n0.status("/restart", "POST", {}, 60)
    assert code == 200, text
    assert line in n0.proc.text() and "automatic recovery in progress" not in n0.proc.text()
    os.remove(n0.dir + "/archive." + trouble)
    wait_until(lambda: not [f for f in os.listdir(n0.dir + "/data/pg_wal/archive_status") if f.endswith(".ready")], 30, "all WAL is archived")


def test_a_switchover_to_a_candidate_that_receives_nothing_is_refused(make):
    c = started(make, n=2)
    n0, n1 = c.members
    before = n0.postmaster()
    with frozen(pid_of(n1, "walreceiver")):
        code, text = n0.status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)
        wait_for_line(n0, "PostgreSQL is not stopped rule=X50")
    assert code == 503, text
    assert c.leader() is n0 and n0.postmaster() == before


def test_a_switchover_to_a_candidate_without_the_dcs_is_refused(make, work):
    c = started(make, n=2, ttl=120, store=through_proxies(stores.new(work)))
    n0, n1 = c.members
    before = n0.postmaster()
    c.store.proxies["n1"].cut("mute")
    post_aside(n0, "/switchover", {"leader": "n0", "candidate": "n1"})
    wait_for_line(n0, "no candidate has confirmed the request in the DCS; PostgreSQL is not stopped")
    c.store.proxies["n1"].heal()
    assert c.leader() is n0 and n0.postmaster() == before


def test_a_leader_whose_renewals_arrive_without_a_response(make, work):
    c = started(make, n=2, store=through_proxies(stores.new(work)))
    n0, n1 = c.members
    c.store.proxies["n0"].cut("one_way")
    assert c.wait_leader(60, but=n0) is n1
    assert "no longer renewing the leader key" in n0.proc.text()
    c.store.proxies["n0"].heal()
    wait_until(n0.streams_from_somebody, 60, "n0 streams")


@pytest.mark.parametrize("archiver", ["works", "hangs"])
def test_a_candidate_that_is_cut_off_at_the_last_moment(make, archiver):
    c = started(make, n=2)
    n0, n1 = c.members
    receiver = pid_of(n1, "walreceiver")
    n0.put("archive." + archiver)
    n0.put("before_stop", "kill -STOP %d; rm %s/before_stop" % (receiver, n0.dir))
    try:
        with WriteProbe(c) as probe:
            probe.first_ack()
            post_aside(n0, "/switchover", {"leader": "n0", "candidate": "n1"})
            wait_for_line(n0, "continuing as the leader rule=X6")
            wait_until(lambda: accepts_commits(n0), 30, "n0 accepts commits again")
    finally:
        kill(receiver, signo=signal.SIGCONT)
        os.remove(n0.dir + "/archive." + archiver)
    assert probe.missing_on(n0) == [] and "automatic recovery in progress" not in n0.proc.text()


@pytest.mark.parametrize("script, dcs", [("sleep 3600", {}), ("sleep 3600", SYNC), ("hang", SYNC)], ids=["async", "sync", "server-hangs"])
def test_a_promotion_that_never_begins(make, script, dcs):
    c = started(make, **dcs)
    n0, n1, n2 = c.members
    n0.sql("INSERT INTO probe VALUES (1, 'acknowledged')")
    wait_until(lambda: all(m.try_sql("SELECT v FROM probe") == [(1,)] for m in (n1, n2)), 20, "the replicas have the row")
    pm = n1.postmaster()
    n1.put("pre_promote", script if script != "hang" else "kill -STOP %d $(cat /proc/%d/task/%d/children); sleep 3600" % (pm, pm, pm))
    n0.kill_all()
    c.store.delete("leader")
    wait_for_line(n1, "could not finish the promotion")
    assert c.wait_leader(60) is n2 and n2.sql("SELECT v FROM probe") == [(1,)]


@contextlib.contextmanager
def recovery_that_never_ends(m):
    """The startup process opens this file before it replays any WAL, and the open of a FIFO waits for a writer."""
    path = m.dir + "/data/pg_logical/replorigin_checkpoint"
    m.sql("CHECKPOINT")
    os.unlink(path)
    subprocess.run(["mkfifo", path], check=True, cwd="/", **as_pg_user())
    try:
        yield
    finally:
        writer = os.open(path, os.O_RDWR)
        os.unlink(path)
        os.close(writer)


@pytest.mark.parametrize("crashed", ["postmaster", "walwriter"])
def test_a_crash_recovery_that_never_ends(make, crashed):
    """After the crash of a child the postmaster begins the recovery by itself."""
    c = started(make, n=2, primary_start_timeout=5)
    n0, n1 = c.members
    n0.sql("INSERT INTO probe VALUES (1, 'acknowledged')")
    wait_until(lambda: n1.try_sql("SELECT v FROM probe") == [(1,)], 20, "n1 has the row")
    pid = n0.postmaster() if crashed == "postmaster" else pid_of(n0, crashed)
    with recovery_that_never_ends(n0):
        kill(pid)
        assert c.wait_leader(90, but=n0) is n1
    assert n1.sql("SELECT v FROM probe") == [(1,)] and accepts_commits(n1)
    assert "rule=I3" in n0.proc.text() or "because WAL recovery has not finished" in n0.proc.text()


def lasting_reader(m):
    """The agent ends each query that holds up a promotion, but none under a name like those of its own sessions."""
    return contextlib.closing(psycopg2.connect(host="127.0.0.1", port=m.pg, user="postgres", dbname="postgres", application_name="Patroni test"))


def test_a_promotion_that_waits_for_a_recovery_conflict(make):
    parameters = {**SETTINGS["postgresql"]["parameters"], "max_standby_streaming_delay": -1}
    c = started(make, postgresql={"parameters": parameters})
    n0, n1, n2 = c.members
    wait_until(lambda: n1.try_sql("SELECT count(*) FROM probe"), 20, "n1 has the table")
    with lasting_reader(n1) as reader:
        reader.cursor().execute("SELECT count(*) FROM probe")
        n0.sql("BEGIN; TRUNCATE probe; INSERT INTO probe VALUES (1, 'acknowledged'); COMMIT")
        end = n0.sql("SELECT pg_current_wal_flush_lsn()::text")[0][0]
        for m in (n1, n2):
            wait_until(lambda m=m: m.sql("SELECT pg_last_wal_receive_lsn() >= '%s'" % end) == [(True,)], 20, m.name + " has the WAL")
        n0.kill_all()
        c.store.delete("leader")
        wait_for_line(n1, "could not finish the promotion")
        assert c.wait_leader(60) is n2 and n2.sql("SELECT v FROM probe") == [(1,)]


def test_a_promotion_whose_replay_advances_too_slowly(make):
    """A reader on n1 locks many tables and releases two a second. The WAL truncates these tables in the same order."""
    tables = ["slow%d" % i for i in range(150)]
    parameters = {**SETTINGS["postgresql"]["parameters"], "max_standby_streaming_delay": -1}
    c = started(make, ttl=20, primary_start_timeout=6, postgresql={"parameters": parameters})
    n0, n1, n2 = c.members
    n0.sql(";".join("CREATE TABLE %s()" % name for name in tables))
    wait_until(lambda: n1.try_sql("SELECT count(*) FROM " + tables[-1]), 20, "n1 has the tables")
    with lasting_reader(n1) as reader:
        cursor = reader.cursor()
        for name in reversed(tables):
            cursor.execute("SAVEPOINT %s; SELECT FROM %s" % (name, name))
        n0.sql("".join("TRUNCATE %s;" % name for name in tables) + "INSERT INTO probe VALUES (1, 'acknowledged')")
        end = n0.sql("SELECT pg_current_wal_flush_lsn()::text")[0][0]
        for m in (n1, n2):
            wait_until(lambda m=m: m.sql("SELECT pg_last_wal_receive_lsn() >= '%s'" % end) == [(True,)], 20, m.name + " has the WAL")
        n0.kill_all()
        c.store.delete("leader")

        def gave_way():
            with contextlib.suppress(psycopg2.Error):
                cursor.execute("ROLLBACK TO " + tables.pop(0))
            return "could not finish the promotion" in n1.proc.text()
        wait_until(gave_way, 60, "n1 gives way", every=0.5)
    assert "could not finish the promotion: PostgreSQL has been in recovery" in n1.proc.text()
    assert c.wait_leader(60) is n2 and n2.sql("SELECT v FROM probe") == [(1,)]


@pytest.mark.parametrize("mode", [True, "quorum"])
def test_the_only_synchronous_standby_acknowledges_nothing(make, mode):
    c = started(make, n=2, synchronous_mode=mode)
    n0, n1 = c.members
    with frozen(pid_of(n1, "walreceiver")):
        commit = threading.Thread(target=accepts_commits, args=(n0,), daemon=True)
        commit.start()
        wait_until(lambda: not commit.is_alive(), 60, "the commit returns")
        assert not c.store.json("sync").get("sync_standby")
    assert "treating it as disconnected rule=X96" in n0.proc.text()
    wait_until(lambda: c.store.json("sync").get("sync_standby") == "n1", 30, "n1 is synchronous again")


def test_a_standby_that_is_lost_before_a_stop_holds_up_no_commit(make):
    c = started(make, n=2, ttl=40, synchronous_mode=True)
    n0, n1 = c.members
    n0.put("before_stop", "while [ -e %s/before_stop ]; do sleep 0.1; done" % n0.dir)
    post_aside(n0, "/restart", {})
    wait_for_line(n0, "job started name=before_stop")
    n1.kill_all()
    commit = threading.Thread(target=accepts_commits, args=(n0,), daemon=True)
    commit.start()
    wait_until(lambda: not commit.is_alive(), 30, "the commit returns")
    assert "postmaster stopping" not in n0.proc.text()
    os.remove(n0.dir + "/before_stop")


def test_a_strict_leader_that_no_standby_can_reach(make):
    c = started(make, synchronous_mode_strict=True, **SYNC)
    n0 = c.members[0]
    with WriteProbe(c) as probe:
        probe.first_ack()
        with open(n0.dir + "/data/pg_hba.conf", "w") as f:
            f.write("local all all trust\nhost all all 127.0.0.1/32 trust\n")
        n0.sql("SELECT pg_reload_conf()")
        wait_until(lambda: not n0.try_sql("SELECT pg_terminate_backend(pid) FROM pg_stat_replication"), 20, "no standby is connected")
        leader = c.wait_leader(60, but=n0)
        wait_until(lambda: probe.acks[leader.name], 60, "the new leader acknowledges commits")
    assert "because commits wait for a synchronous standby: demoting self" in n0.proc.text()
    assert probe.missing_on(leader) == [] and probe.overlaps() == []


def test_a_server_that_hangs_in_the_checkpoint_before_a_restart(make):
    c = started(make, n=1)
    n0 = c.members[0]
    pm = n0.postmaster()
    freeze(pid_of(n0, "checkpointer"))
    post_aside(n0, "/restart", {})
    wait_until(lambda: n0.try_sql("SELECT 1 FROM pg_stat_activity WHERE query = 'CHECKPOINT' AND state = 'active'"), 20, "the checkpoint waits")
    with open("/proc/%d/task/%d/children" % (pm, pm)) as f:
        for pid in [pm] + [int(word) for word in f.read().split()]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGSTOP)
    wait_for_line(n0, "rule=X91")
    wait_until(lambda: accepts_commits(n0), 60, "n0 accepts commits again")
    assert json.loads(n0.status()[1])["role"] == "primary"

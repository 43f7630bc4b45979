"""A planned stop of one member or of all loses no commit, also without synchronous_mode, and also if the DCS stops first (S23)."""
import os
import shutil
import signal
import time

from basics.util import give_to_pg_user, wait_until
from failures.faults import nobody_streams
from members.incidents import BOUND, Operator, frozen, pid_of, start, stop

SHORT = {"ttl": 12, "retry_timeout": 4}


def rows(m):
    return m.sql("SELECT count(*) FROM probe")[0][0]


def boot(m):
    """Starts the agent with an empty /run. Returns a function that gives its log from then on."""
    shutil.rmtree(m.run)
    os.mkdir(m.run)
    give_to_pg_user(m.run)
    since = len(m.proc.text())
    m.start()
    return lambda: m.proc.text()[since:]


def stop_all_with_the_dcs_first(c):
    """The leader acknowledges one row after the others have stopped, and can neither record that nor release its key."""
    n0, n1 = c.members
    wait_until(lambda: "optime" in (c.store.json("status") or {}), BOUND, "the leader has written /status")
    c.store.stop()
    stop(n1)
    n0.sql("INSERT INTO probe VALUES (1)")
    stop(n0)
    c.store.start()
    return n0, n1


def stop_leader_with_a_row_of_its_own(c):
    n0, n1 = c.members
    with frozen(pid_of(n1, "walreceiver")):
        nobody_streams(n0)
        n0.sql("INSERT INTO probe VALUES (1)")
        stop(n0)
    return n0, n1


def stays_without_leader(c, seconds):
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        assert c.leader() is None
        time.sleep(0.5)


def test_a_stop_and_start_of_everything_costs_no_ttl(make):
    c, _ = start(make, 2, ttl=120, retry_timeout=3)
    n0, n1 = stop_all_with_the_dcs_first(c)
    boot(n1)
    boot(n0)
    assert c.wait_leader(50) is n0
    assert rows(n0) == 1
    wait_until(lambda: "n0 leads again" in (c.store.get("history") or ""), BOUND, "/history has no failover")
    assert not os.path.exists(n0.dir + "/data/pgregent.stopped")


def test_an_old_stop_record_proves_nothing_of_a_newer_key(make):
    """As on a disk that was rolled back or cloned, while the key's holder may still run elsewhere."""
    c, _ = start(make, 1, ttl=120, retry_timeout=3)
    n0 = c.members[0]
    record = n0.dir + "/data/pgregent.stopped"
    c.store.stop()
    stop(n0)
    os.link(record, n0.dir + "/record")
    c.store.start()
    boot(n0)
    wait_until(n0.is_primary, 50, "n0 leads again")
    n0.kill_all()
    n0.proc.wait(BOUND)
    os.rename(n0.dir + "/record", record)
    log = boot(n0)
    wait_until(lambda: "rule=X83" in log() and not os.path.exists(record), BOUND, "n0 has read the record, and waits")
    time.sleep(3)
    assert n0.try_sql("SELECT 1") is None


def test_a_late_last_leader_is_waited_for(make):
    """The wait outlasts the key, one more ttl, and a restart of the worker."""
    c, _ = start(make, 2, **SHORT)
    n0, n1 = stop_all_with_the_dcs_first(c)
    boot(n1)
    op = Operator(c, n1)
    wait = op.finds("waits_for_last_leader", n1, "waits for the last leader, n0", "Start n0. After last_leader_timeout (10 min")
    assert "pgregentctl failover it --candidate n1" in wait.hint
    assert "waits for the last leader, n0" in op.run("status").stdout.decode()
    os.kill(n1.helper("worker"), signal.SIGKILL)
    stays_without_leader(c, c.dcs["ttl"] + 5)
    boot(n0)
    assert c.wait_leader(BOUND) is n0
    assert rows(n0) == 1


def test_the_crash_recovery_of_a_leader_with_more_wal_is_waited_for(make):
    """Its machine is back before its key has expired. The replica has run all the time, and may lead once it has fetched that WAL."""
    c, _ = start(make, 2, ttl=20, retry_timeout=5)
    n0, n1 = c.members
    with frozen(pid_of(n1, "walreceiver")):
        nobody_streams(n0)
        n0.sql("INSERT INTO probe VALUES (1)")
        n0.kill_all()
        n0.proc.wait(BOUND)
    log = boot(n0)
    assert rows(c.wait_leader(2 * BOUND)) == 1 and "rule=X83" in log()


def test_a_stopped_leader_is_waited_for_if_only_it_has_the_last_commit(make):
    c, _ = start(make, 2, **SHORT)
    n0, n1 = stop_leader_with_a_row_of_its_own(c)
    Operator(c, n1).finds("waits_for_last_leader", n1, "n0, which has WAL that this member lacks", "(10 min")
    boot(n0)
    assert rows(c.wait_leader(BOUND)) == 1


def test_a_stop_that_loses_a_commit_is_a_failover(make):
    c, _ = start(make, 2, last_leader_timeout=2)
    n0, n1 = stop_leader_with_a_row_of_its_own(c)
    assert c.wait_leader(BOUND) is n1
    reason = wait_until(lambda: c.store.json("history"), BOUND, "the promotion is in /history")[-1][2]
    assert "; failover: n0 was stopped, and its last WAL is unconfirmed; given up: " in reason
    boot(n0)
    op = Operator(c, n0)
    wait_until(n0.streams_from_somebody, BOUND, "n0 is rewound")
    op.recorded("commits_discarded")
    message = next(e["message"] for e in op.events() if e["name"] == "commits_discarded")
    assert message.startswith("pg_rewind has discarded") and message.endswith("commits in it: 1")


def test_the_wait_ends_with_the_advised_failover(make):
    c, _ = start(make, 2, **SHORT)
    n0, n1 = stop_leader_with_a_row_of_its_own(c)
    Operator(c, n1).finds("waits_for_last_leader", n1, "n0", "To accept the loss").run("pgregentctl failover it --candidate n1")
    assert c.wait_leader(BOUND) is n1

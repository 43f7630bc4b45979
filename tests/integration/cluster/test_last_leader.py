"""Members that were switched off one by one: who leads when they come back, and what becomes of what was acknowledged last."""
import json
import os
import signal

from members.cluster import Cluster
from basics.util import descendants, freeze, wait_until

ROWS = 1000


def switch_off(m):
    m.proc.signal(signal.SIGTERM)
    m.proc.wait(30)


def off_one_by_one(c):
    """n1 goes last: it leads then and is given rows that nobody else ever sees."""
    c.start()
    n0, n1 = c.members[:2]
    n0.sql("CREATE TABLE t(v int)")
    c.wait_followed(n0)
    for m in c.members[2:] + [n0]:
        switch_off(m)
    wait_until(lambda: c.leader() is n1 and n1.is_primary(), 20, "n1 leads")
    wait_until(lambda: c.store.json("history"), 20, "the promotion is in /history")
    n1.sql("INSERT INTO t SELECT generate_series(1, %d)" % ROWS)
    switch_off(n1)
    return n0, n1


def state_of(m, name):
    code, text = m.status("/cluster")
    return next((r["state"] for r in json.loads(text)["members"] if r["name"] == name), None) if code == 200 else None


def timeline(m):
    return m.sql("SELECT timeline_id FROM pg_control_checkpoint()")[0][0]


def test_the_first_that_went_waits_for_the_last(work):
    c = Cluster(work, n=2, last_leader_timeout=120)
    try:
        n0, n1 = off_one_by_one(c)
        n0.start()
        wait_until(lambda: state_of(n0, "n0") == "waiting for n1", 40, "n0 waits and says so")
        assert c.leader() is None
        n1.start()
        wait_until(lambda: c.leader() is n1 and n1.is_primary(), 40, "n1 leads again")
        wait_until(n0.streams_from_somebody, 40, "n0 streams")
        for m in (n1, n0):
            wait_until(lambda: m.try_sql("SELECT count(*) FROM t") == [(ROWS,)], 20, m.name + " has every row")
        assert state_of(n1, "n0") != "waiting for n1"
    finally:
        c.stop()


def test_the_last_leader_does_not_come(work):
    """Another leads without it, says what is given up, and begins a timeline of another number; so what comes later is rewound. Whoever
    is on the timeline before follows across the number that is missing."""
    c = Cluster(work, n=3, last_leader_timeout=3)
    try:
        n0, n1 = off_one_by_one(c)
        n0.start()
        wait_until(lambda: c.leader() is n0 and n0.is_primary(), 60, "n0 leads")
        assert n0.sql("SELECT count(*) FROM t") == [(0,)]
        n0.sql("CHECKPOINT")
        assert timeline(n0) > 2
        said = [line for line in n0.proc.text().splitlines() if "rule=X81" in line and "promoting without" in line]
        assert len(said) == 1 and "timeline 2" in said[0] and "n1" in said[0], said
        wait_until(lambda: "given up: timeline 2" in (c.store.get("history") or ""), 20, "/history says so")
        # After the words that PostgreSQL has for it: tools look for them.
        assert [row[2].split(";")[0] for row in c.store.json("history")] == ["no recovery target specified"] * len(c.store.json("history"))
        n0.sql("INSERT INTO t VALUES (0)")
        for m in c.others(n0):
            m.start()
        for m in c.others(n0):
            wait_until(m.streams_from_somebody, 60, m.name + " streams")
            wait_until(lambda: m.try_sql("SELECT v FROM t") == [(0,)], 20, m.name + " has what n0 has")
        assert "pg_rewind succeeded" in n1.proc.text()
        assert "pg_rewind succeeded" not in c.members[2].proc.text()
    finally:
        c.stop()


def test_two_timelines_of_one_number(work):
    """A member that cannot know of the other's timeline (the store has lost its keys) begins it again, at the same position. Nothing but
    the records tells the two apart."""
    c = Cluster(work, n=2)
    try:
        n0, n1 = off_one_by_one(c)
        for key in ("history", "status", "members/n0", "members/n1"):
            c.store.delete(key)
        n0.start()
        wait_until(lambda: c.leader() is n0 and n0.is_primary(), 40, "n0 leads")
        n0.sql("CHECKPOINT")
        assert timeline(n0) == 2
        n0.sql("INSERT INTO t SELECT generate_series(1, %d)" % (20 * ROWS))  # further than n1 ever was
        n1.start()
        wait_until(lambda: "rule=X82" in n1.proc.text(), 60, "n1 says that it has diverged")
        assert n1.status("/replica")[0] == 503
        assert n1.post_when_free("/reinitialize")[0] == 200
        wait_until(n1.streams_from_somebody, 60, "n1 streams")
        wait_until(lambda: n1.status("/replica")[0] == 200, 20, "n1 is a replica")
    finally:
        c.stop()


def test_a_diverged_member_is_no_replica(work):
    c = Cluster(work, n=2, postgresql={"use_pg_rewind": False, "parameters": {"max_connections": 60}})
    try:
        c.start()
        n0, n1 = c.members
        n0.sql("CREATE TABLE t(v int)")
        c.wait_followed(n0)
        os.kill(n0.sql("SELECT pid FROM pg_stat_replication WHERE state <> 'startup'")[0][0], signal.SIGSTOP)
        n0.sql("INSERT INTO t VALUES (1)")
        n0.kill_all()
        n0.proc.wait(5)
        wait_until(lambda: c.leader() is n1 and n1.is_primary(), 40, "n1 leads")
        wait_until(lambda: "failover: " in (c.store.get("history") or ""), 20, "/history says why")
        n0.start()
        wait_until(lambda: (state_of(n1, "n0") or "").startswith("diverged at "), 60, "the list shows it")
        assert "reinit needed" in state_of(n1, "n0")
        for path in ("/replica", "/replica?lag=1MB", "/read-only", "/async"):
            assert n0.status(path)[0] == 503, path
        assert n0.status("/health")[0] == 200
        errors = [line for line in n0.proc.text().splitlines() if "ERROR" in line and "rewind is off" in line]
        assert len(errors) == 1 and "reinit needed" in errors[0], errors
    finally:
        c.stop()


def startup_process(m):
    for pid in descendants(m.postmaster()):
        with open("/proc/%d/cmdline" % pid) as f:
            if "startup" in f.read():
                return pid
    return None


def test_a_long_promotion(work):
    """One that takes longer than loop_wait: its end is acted upon at once, not in the next cycle."""
    c = Cluster(work, n=2, ttl=20, loop_wait=8, retry_timeout=3)
    try:
        c.start()
        n0, n1 = c.members
        startup = startup_process(n1)
        freeze(startup)
        switch_off(n0)
        wait_until(lambda: "promotion under way" in n1.proc.text(), 40, "the task has ended before the promotion")
        assert n1.sql("SELECT pg_is_in_recovery()") == [(True,)]
        os.kill(startup, signal.SIGCONT)
        wait_until(lambda: c.store.json("history"), 4, "the new timeline is in /history")
    finally:
        c.stop()


def test_the_lsn_of_the_shutdown_checkpoint_names_its_timeline(work):
    """The leader key is released while the postmaster still runs. Without the timeline, no member could tell that it lacks that LSN."""
    c = Cluster(work, n=2).start()
    try:
        n0, n1 = c.members
        c.wait_followed(n0)
        assert n0.post_when_free("/switchover", {"leader": "n0", "candidate": "n1"})[0] == 200
        c.wait_followed(n1)
        wait_until(lambda: c.store.json("status").get("optime_timeline", "").startswith("2:"), 20, "n1 has written its LSN")
        switch_off(n0)
        switch_off(n1)
        status = c.store.json("status")
        assert status["optime_timeline"] == "2:%d" % status["optime"]
    finally:
        c.stop()

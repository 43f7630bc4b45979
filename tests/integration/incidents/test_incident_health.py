"""A healthy cluster reports nothing, and what an unhealthy one reports outlasts the agent's processes."""
import os
import pathlib
import re
import signal
import subprocess
import time

import pytest

from members.cluster import WriteProbe
from members.incidents import BOUND, Operator, start, stop
from basics.util import program, wait_until

AGENT_TROUBLE = re.compile(r"^[\d-]+ [\d:]+,\d+ (?:WARNING|ERROR|CRITICAL)\b.*", re.M)


def test_status_why_and_metrics_follow_a_condition(make):
    c, op = start(make, 2)
    n0, n1 = c.members
    wait_until(lambda: op.run("status").returncode == 0, BOUND, "status is 0", 0.2)
    assert "pgregent_condition{" not in n1.status("/metrics")[1]

    n1.sql("SELECT pg_wal_replay_pause()")
    paused = op.finds("replay_paused", n1, "WAL replay is paused", "on n1")
    assert op.run("status").returncode == 1
    metric = 'pgregent_condition{scope="it",name="n1",condition="replay_paused"} 1'
    wait_until(lambda: metric in n1.status("/metrics")[1], BOUND, metric)

    def since():
        return [x["since"] for x in op.status().get("conditions", []) if x["name"] == "replay_paused"]

    def saved():
        with open(n1.run + "/it.n1/events.json") as f:
            return "replay_paused" in f.read()
    before = since()
    wait_until(saved, BOUND, "the condition is saved")
    os.kill(n1.helper("worker"), signal.SIGKILL)
    op.reads("a killed worker", "process pgregent-worker exited or hung", "To do: +PostgreSQL keeps running", "condition=replay_paused")
    assert len(before) == 1 and since() == before
    assert [e["kind"] for e in op.events() if e["name"] == "replay_paused"] == ["began"]

    n1.sql(paused.advised("SELECT pg_wal_replay_resume()"))
    op.all_clear()
    wait_until(lambda: "pgregent_condition{" not in n1.status("/metrics")[1], BOUND, "the metric is gone")
    assert op.run("status", "no-such-cluster").returncode == 3


def test_events_and_conditions_outlast_a_restart_of_the_agent(make):
    c, op = start(make, 1)
    n0 = c.members[0]
    op.edit("-p", "default_transaction_read_only=on")
    op.finds("primary_read_only", n0, "default_transaction_read_only is on", "edit-config")
    conditions, events = op.status()["conditions"], op.events()
    stop(n0)
    assert op.run("status").returncode == 3
    n0.start()
    op.finds("primary_read_only", n0, "default_transaction_read_only is on", "edit-config")
    assert [x["since"] for x in op.status()["conditions"] if x["name"] == "primary_read_only"] == [x["since"] for x in conditions]
    after = op.events()
    assert after[:len(events)] == events
    assert [e["name"] for e in after if e["name"].startswith("agent_")] == ["agent_started", "agent_stopping", "agent_started"]


def test_a_watch_outlasts_the_agent_and_since_looks_back(make):
    c, op = start(make, 1)
    n0 = c.members[0]
    log = pathlib.Path(c.base, "watch.log")
    with log.open("w") as out:
        watch = subprocess.Popen([program("pgregentctl"), "status", "--interval", "1 second"], stdout=out, stderr=out,
                                 env={"RUNTIME_DIRECTORY": n0.run, "HOME": c.base})
    try:
        wait_until(lambda: "Writes:     yes" in log.read_text(), BOUND, "the first status")
        stop(n0)
        wait_until(lambda: "does not run" in log.read_text(), BOUND, "the error")
        n0.start()
        wait_until(lambda: "Writes:     yes" in log.read_text().rpartition("does not run")[2], BOUND, "a status after the restart")
    finally:
        watch.kill()
        watch.wait()
    assert "agent_started" in op.ok("events", "--since", time.strftime("%H:%M", time.localtime(time.time() + 3600)))
    r = op.run("events", "--since", "2099-01-01T03:00")
    assert r.returncode != 0 and b"is in the future" in r.stderr


@pytest.mark.parametrize("dcs", [{}, {"synchronous_mode": True}], ids=["async", "sync"])
def test_a_healthy_cluster_reports_nothing(make, dcs):
    c, op = start(make, 3, **dcs)
    n0 = c.members[0]

    def healthy():
        c.wait_followed(c.wait_leader(BOUND), BOUND)
        wait_until(lambda: op.run("status").returncode == 0, BOUND, lambda: op.run("status").stdout.decode(), 0.3)
        assert op.why() == [] and "No member reports a condition." in op.last, op.last

    with WriteProbe(c) as probe:
        probe.first_ack()
        healthy()
        assert op.ok("restart", "it", "--force").count("Success") == 3
        healthy()
        candidate = op.status()["health"]["failover"]["candidate"]
        assert "Successfully switched over" in op.ok("switchover", "--candidate", candidate, "--force")
        healthy()
    Operator(c, None).reads("an earlier switchover", "%s was promoted at LSN .*switchover from n0" % candidate, "being demoted")
    assert c.leader() is not n0
    assert [e for e in op.events() if e["level"] != "info"] == []
    assert [line for m in c.members for line in AGENT_TROUBLE.findall(m.proc.text())] == []
    assert all(re.search(r"^[\d-]+ [\d:]+,\d+ INFO\b", m.proc.text(), re.M) for m in c.members), "the log has another format"

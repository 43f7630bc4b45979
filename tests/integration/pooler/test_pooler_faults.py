"""The poolers while processes die or hang, and while the leader is lost."""
import contextlib
import os
import signal
import threading

import pytest

from features import poolers
from members.ctl_rig import Ctl
from members.incidents import aside, frozen
from features.poolers import BOUND, Load, ask, connect, wait_settled
from basics.util import alive, freeze, program, wait_until

NOTICE = {"action": "pause", "id": 1, "member": "n0", "postmaster_start_us": 0, "wait_ms": 1000}


@pytest.fixture
def build(work):
    clusters = []

    def of(**kw):
        clusters.append(poolers.new_cluster(work, **kw))
        return poolers.started(clusters[-1])
    yield of
    for cluster in clusters:
        cluster.stop()


def pause(member, number):
    """As the leader asks for it, and without a renewal."""
    wait_until(lambda: member.status("/pgregent/pooler", "POST", {**NOTICE, "id": number}) == (200, '{"ready":true,"backends":[]}'), BOUND)
    assert member.pool()["state"] == "paused"


def test_pooler_keeps_its_clients_through_helpers_and_upgrade(build):
    cluster = build(n=1)
    member = cluster.members[0]
    pids = member.pgbouncer(), wait_until(lambda: member.pgbouncer("read"), BOUND)
    with Load([member.write_port]) as load:
        for name in ("worker", "api", "files", "deadman"):
            pid = member.helper(name)
            os.kill(pid, signal.SIGKILL)
            wait_until(lambda: member.helper(name) not in (None, pid) and member.leads_to() == "n0", BOUND, name + " is back")
            load.wait_more()
        Ctl(cluster).ok("upgrade", store=False, env={"RUNTIME_DIRECTORY": member.run})
        wait_settled(cluster)
        assert member.post_when_free("/restart") == (200, "restarted successfully")
        load.wait_more()
        member.proc.kill()
        member.start()
        wait_until(lambda: member.proc.text().count("took over PgBouncer") == 4, BOUND, "the next supervisor finds both")
        wait_settled(cluster)
        load.wait_more()
    assert not load.errors() and (member.pgbouncer(), member.pgbouncer("read")) == pids
    os.kill(pids[0], signal.SIGKILL)
    wait_until(lambda: member.pgbouncer() not in (None, pids[0]) and poolers.refusal(member.write_port) is None, BOUND, "a new PgBouncer")
    assert len(member.events("pooler_exited")) == 1


def test_pooler_stays_paused_until_it_knows_whether_the_server_has_stopped(build):
    """The former leader ends the pause when it has stopped, which can be before a pooler's next check has failed."""
    member = build(n=1, section={"read_listen": None}).members[0]
    (check,), = member.sql("SELECT pid FROM pg_stat_activity WHERE application_name = 'pgregent pooler check'")
    with contextlib.closing(connect(member.write_port)) as client:
        pause(member, 1)
        resumed = len(member.events("pooler_resumed"))
        with frozen(member.postmaster()):
            os.kill(check, signal.SIGTERM)
            wait_until(lambda: not alive(check), BOUND, "the connection of the check has ended")
            assert member.status("/pgregent/pooler", "POST", {**NOTICE, "action": "resume"})[0] == 200
            wait_until(lambda: member.condition("pooler_without_server"), BOUND, "the check has failed")
            assert len(member.events("pooler_resumed")) == resumed
        assert ask(client, "SELECT 1") == [(1,)]


def test_pooler_begins_no_login_that_its_pause_would_interrupt(build, work):
    """PgBouncer counts an interrupted login as a failed one, and then disconnects clients until the next login has succeeded."""
    slow = os.path.join(work, "slow-pgbouncer")
    with open(slow, "w") as f:
        f.write('#!/bin/sh\nLD_PRELOAD="%s" exec /usr/sbin/pgbouncer "$@"\n' % program("tests/integration/tools/slowpoll.so"))
    os.chmod(slow, 0o755)
    member = build(n=1, section={"read_listen": None, "program": slow, "parameters": {"stats_users": "pgregent_pooler"}}).members[0]
    console = connect(member.write_port, "pgregent_pooler", poolers.ROLE_PASSWORD, "pgbouncer")
    busy, early, late = (connect(member.write_port) for _ in range(3))
    answers = []

    def waiting():
        return sum(row[3] for row in ask(console, "SHOW POOLS") if row[1] == "app")

    ask(busy, "BEGIN; SELECT 1")
    # The worker limits the pool, and then waits for the supervisor's signal. A client begins to wait between the two.
    with frozen(member.proc.pid):
        member.status("/pgregent/pooler", "POST", {**NOTICE, "wait_ms": 0})
        wait_until(lambda: ("default_pool_size", "1") in [row[:2] for row in ask(console, "SHOW CONFIG")], BOUND, "the pool is limited")
        threads = [aside(lambda: answers.append(ask(early, "SELECT 1")))]
        wait_until(lambda: waiting() or answers, BOUND, "a client waits")
    wait_until(lambda: "pausing all activity" in member.proc.text(), BOUND, "the pause")
    ask(busy, "COMMIT")
    with frozen(member.postmaster()):
        assert member.status("/pgregent/pooler", "POST", {**NOTICE, "action": "resume"})[0] == 200
        wait_until(lambda: member.events("pooler_resumed"), BOUND, "the end of the pause")
        threads.append(aside(lambda: answers.append(ask(late, "SELECT 1"))))
        wait_until(lambda: waiting() + len(answers) == 2 or not threads[1].is_alive(), BOUND, "a client sends a statement before the first login")
    for thread in threads:
        thread.join(BOUND)
    assert answers == [[(1,)]] * 2


def test_pooler_pause_ends_whatever_dies(build):
    """The statement of a waiting client returns only when the pause has ended."""
    cluster = build(n=2, ttl=90, loop_wait=10)
    member = cluster.members[1]
    # The supervisor tolerates a frozen worker for a sixth of the last lease that this node has had.
    assert poolers.switch_over(cluster)[0] == 200 and poolers.switch_over(cluster)[0] == 200
    wait_settled(cluster)
    client = connect(member.write_port)
    assert member.status("/pgregent/pooler", "POST", {**NOTICE, "id": 0})[0] == 400
    pause(member, 1)
    assert ask(client, "SELECT 1") == [(1,)]

    pause(member, 2)
    worker = member.helper("worker")
    freeze(worker)
    assert ask(client, "SELECT 2") == [(2,)]
    wait_until(lambda: "the pause of PgBouncer has reached its deadline" in member.proc.text(), BOUND)
    with contextlib.suppress(ProcessLookupError):
        os.kill(worker, signal.SIGKILL)
    wait_until(lambda: member.leads_to() == "n0", BOUND)

    pause(member, 3)
    os.kill(member.helper("worker"), signal.SIGKILL)
    assert ask(client, "SELECT 3") == [(3,)]
    wait_until(lambda: member.leads_to() == "n0", BOUND)

    pause(member, 4)
    worker = member.helper("worker")
    freeze(worker)
    member.proc.kill()
    assert ask(client, "SELECT 4") == [(4,)]
    os.kill(worker, signal.SIGKILL)


def test_pooler_replaces_a_pgbouncer_that_hangs_and_is_not_waited_for(build):
    cluster = build(n=2)
    leader, replica = cluster.members
    stuck = replica.pgbouncer()
    freeze(stuck)
    assert leader.post_when_free("/restart") == (200, "restarted successfully")
    assert leader.events("pooler_not_paused")[0]["fields"]["member"] == replica.name
    wait_until(lambda: not alive(stuck) and poolers.refusal(replica.write_port) is None, BOUND, "a new PgBouncer")


def test_pooler_clients_wait_through_a_failover(build):
    cluster = build(n=2, ttl=12, retry_timeout=4)
    leader, replica = cluster.members
    idle, waiting = connect(replica.write_port), connect(replica.write_port)
    assert ask(idle, "SELECT inet_server_port()") == [(leader.pg,)]
    leader.kill_all()
    wait_until(lambda: replica.pool().get("state") == "paused", BOUND)
    rows = []
    statement = threading.Thread(target=lambda: rows.extend(ask(waiting, "INSERT INTO written VALUES (1) RETURNING inet_server_port()")))
    statement.start()
    condition = wait_until(lambda: replica.condition("pooler_without_server"), BOUND)
    assert "wait for a server: n0: " in condition["message"] or "wait for a server: n1: " in condition["message"]
    statement.join(BOUND)
    assert rows == [(replica.pg,)] and ask(idle, "SELECT count(*) FROM written") == [(1,)]
    assert not replica.events("pooler_pause_expired")


def test_pooler_serves_while_the_dcs_is_down(build):
    cluster = build(n=2, ttl=12, retry_timeout=4, failsafe_mode=True)
    leader, replica = cluster.members
    wait_until(lambda: replica.name in (cluster.store.get("failsafe") or ""), BOUND)
    with Load([replica.write_port]) as load:
        cluster.store.stop()
        wait_until(lambda: leader.condition("failsafe_active"), BOUND)
        load.wait_more()
    assert not load.errors() and not replica.events("pooler_resumed")

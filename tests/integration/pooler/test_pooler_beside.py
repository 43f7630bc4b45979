"""Poolers in a cluster with a Patroni member, and in a standby cluster."""
import os

import pytest

from features import poolers
from members.either_member import Either
from features.poolers import BOUND, Load, PoolerMember, ask, ask_once, connect, switch_over, wait_settled
from basics.util import wait_until


def patroni_last(cluster, name):
    if name != "n2":
        return PoolerMember(cluster, name, {"drain_timeout": 3})
    member = Either(cluster, name)
    member.program = "patroni"
    return member


@pytest.fixture
def clusters():
    made = []
    yield made
    for cluster in reversed(made):
        cluster.stop()


def test_pooler_follows_a_patroni_member(work, clusters):
    clusters.append(poolers.new_cluster(work, member=patroni_last, loop_wait=2))
    cluster = poolers.started(clusters[0])
    first, second, patroni = cluster.members
    slow = connect(second.write_port)
    ask(slow, "BEGIN; SELECT 1")
    code, text = switch_over(cluster, patroni)
    assert code == 412 and "idle in transaction" in text, text
    slow.close()
    # Patroni reads the key with the refusal as one without a request.
    assert "scheduled_switchover" not in patroni.status("/cluster")[1]
    with Load([first.write_port, second.write_port]) as load:
        assert switch_over(cluster, patroni)[0] == 200
        assert wait_settled(cluster) is patroni
        load.wait_more()
    assert not load.errors() and load.lost_and_repeated(patroni) == ([], [])
    idle = connect(first.write_port)
    assert switch_over(cluster, second)[0] == 200
    assert wait_settled(cluster) is second and ask(idle, "SELECT inet_server_port()") == [(second.pg,)]
    assert "Traceback" not in patroni.proc.text()


def test_pooler_in_a_standby_cluster(work, clusters):
    for site in ("a", "b"):
        os.mkdir(os.path.join(work, site))
    clusters.append(poolers.new_cluster(work + "/a", 1))
    primary = poolers.started(clusters[0]).members[0]
    clusters.append(poolers.new_cluster(work + "/b", 2, {"drain_timeout": 20}, standby_cluster={"host": "127.0.0.1", "port": primary.pg}))
    standby = clusters[1]
    first, second = standby.members
    for member in standby.members:
        member.start()
        wait_until(lambda: member.streams_from_somebody() and member.leads_to() == first.name and not poolers.refusal(member.write_port), BOUND)
    standby.wait_followed(first)
    with Load([first.write_port, second.write_port], sql="SELECT %s") as load:
        code, text = first.status("/switchover", "POST", {"leader": first.name, "candidate": second.name}, BOUND)
        assert code == 200, text
        load.wait_more()
        assert ask_once(first.write_port, "SELECT pg_is_in_recovery(), inet_server_port()") == [(True, second.pg)]
        assert second.status("/config", "PATCH", {"standby_cluster": None})[0] == 200
        wait_until(second.is_primary, BOUND)
        load.wait_more()
    assert not load.errors()
    assert ask_once(first.write_port, "INSERT INTO written VALUES (1) RETURNING inet_server_port()") == [(second.pg,)]

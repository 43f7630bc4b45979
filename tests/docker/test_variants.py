"""Variants of the compose cluster. Each has the ports of the usual one, which has ended with its own file of tests."""
import rig
from test_cluster import TTL, pause, written


def test_synchronous_variant():
    """Also what a member acknowledges when it wakes from a pause is there afterwards."""
    c = rig.Cluster("sync", project="sync")
    try:
        c.compose("up", "-d", "--no-build")

        def settled():
            return sorted(c.members().values()) == [("Leader", "running"), ("Replica", "streaming"), ("Sync Standby", "streaming")]
        rig.wait_for("a synchronous standby", 400, settled, every=0.5)
        name = c.leader()
        hosts = {n: rig.address(c.container(n)) for n in ("node1", "node2", "node3")}
        with rig.connect(hosts[name]) as db, db.cursor() as cursor:
            cursor.execute("CREATE TABLE writes (n bigint)")
        old = [rig.Writer(hosts[name]) for _ in range(8)]
        rig.wait_for("writes", 20, lambda: all(len(w.acks) > 20 for w in old))
        new = [rig.Writer(h) for n, h in hosts.items() if n != name]
        pause(old, new, c.container(name))
        node = next(n for n in hosts if n != name)
        rig.wait_for("a leader", 60, lambda: c.leader(node))
        written(hosts[c.leader(node)], (*old, *new))
    finally:
        c.down()


def test_standby_and_pgbouncer_variants():
    """Both beside the cluster: a row written through PgBouncer arrives at the second site."""
    c = rig.Cluster("standby", "pgbouncer", project="far", version=rig.COMPOSES[-1])
    try:
        c.compose("up", "-d", "--no-build")
        c.wait_settled()
        c.wait_settled(count=2, node="far1", first="Standby Leader")
        with rig.connect(rig.address(c.container("pgbouncer")), port=6432) as db, db.cursor() as cursor:
            cursor.execute("CREATE TABLE far AS SELECT 42 AS n")

        def arrived():
            with rig.connect(rig.address(c.container("far2"))) as db, db.cursor() as cursor:
                cursor.execute("SELECT count(*) FROM pg_class WHERE relname = 'far'")
                return cursor.fetchone()[0] == 1
        rig.wait_for("the row at the second site", 30, arrived, every=0.5)
    finally:
        c.down()


def test_raft_variant():
    """The members' own store: it outlives one of them, and containers that are made anew on their old volumes."""
    c = rig.Cluster("raft", project="raft", version=rig.COMPOSES[-1])
    try:
        c.compose("up", "-d", "--no-build")
        c.wait_settled()
        assert not c.compose("ps", "-q", "etcd1")
        with rig.connect(rig.address(c.container("haproxy")), port=5000) as db, db.cursor() as cursor:
            cursor.execute("CREATE TABLE writes AS SELECT 42 AS n")
        old = c.leader()
        rig.docker("kill", c.container(old))
        left = [n for n in ("node1", "node2", "node3") if n != old]
        rig.wait_for("another leader", 2 * TTL, lambda: c.leader(left[0]) in left)
        members = c.members(left[0])
        c.compose("up", "-d", "--no-build", "--force-recreate")
        c.containers.clear()
        c.wait_settled()
        with rig.connect(rig.address(c.container("haproxy")), port=5000) as db, db.cursor() as cursor:
            cursor.execute("SELECT n FROM writes")
            assert cursor.fetchall() == [(42,)], members
        assert "creating the etcd cluster:" not in rig.docker("logs", c.container("node1"))
        forgetful = rig.Cluster(project="raft", version=rig.COMPOSES[-1])
        forgetful.compose("up", "-d", "--no-build", "--no-deps", "node1")
        rig.wait_for("the refusal", 30, lambda: "belongs to a cluster with compose.raft.yml" in forgetful.compose("logs", "node1"))
    finally:
        c.down()

"""A subscription whose publisher keeps writing comes through pg-upgrade whole, and does not go on with a hole after --back."""
import concurrent.futures

import pytest

from basics.util import wait_until
from features.outside_feed import Feed, run_in
from features.pg_upgrade_rig import BOUND, programs_of
from members.cluster import Member
from members.incidents import Operator, connect, settings, stop


class PlainMember(Member):
    def major(self) -> int:
        with open(self.dir + "/data/PG_VERSION") as f:
            return int(f.read())

    def serves(self, major: int) -> bool:
        return self.try_sql("SELECT current_setting('server_version_num')::int / 10000") == [(major,)]


def started(upgrade, n: int, parameters: dict | None = None, **kw):
    u = upgrade(n=n, member=PlainMember, postgresql=settings({"wal_retrieve_retry_interval": "200ms", **(parameters or {})}), **kw)
    u.c.start()
    u.c.wait_followed(u.c.leader(), BOUND)
    u.old = u.c.leader().major()
    return u


@pytest.mark.parametrize("old, new", [(13, 17), (15, 17), (13, 18), (18, 19)])
def test_subscriptions_go_on_whole(upgrade, work, monkeypatch, old, new):
    monkeypatch.setenv("PGREGENT_PG_BIN", programs_of(old))
    u = started(upgrade, 2, to=new)
    n0, n1 = u.c.members
    database, name = "sh'op; x", '"or""d\'ers"'
    with Feed(work) as feed:
        for other in (database, "paused"):
            run_in(connect(n0), f'CREATE DATABASE "{other}"')
        feed.subscribe(n0)
        feed.subscribe(n0, database, name, "second")
        feed.subscribe(n0, "paused", slot="third")
        run_in(connect(n0, dbname="paused"), "ALTER SUBSCRIPTION orders DISABLE")
        u.hold("pg_upgrade")
        starts = feed.starts()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            command = pool.submit(u.command, "--keep", "none", "--force", "--skip-trial")
            try:
                u.wait_held("pg_upgrade")
                assert feed.starts() == starts, "a server of the upgrade has read from the publisher"
            finally:
                u.release("pg_upgrade")
            command.result()
        u.wait_serving(new, u.c.members)
        for each in ("postgres", database):
            feed.wait_whole(n0, each)
        assert run_in(connect(n0), "CREATE EXTENSION amcheck", "SELECT msg FROM verify_heapam('feed')") == []

        # The replica has got the position of a subscription that has not run since.
        u.switch_to(n1)
        assert n1.sql("SELECT count(*) FROM pg_subscription WHERE NOT subenabled") == [(1,)]
        run_in(connect(n1, dbname="paused"), "ALTER SUBSCRIPTION orders ENABLE")
        for each in ("postgres", database, "paused"):
            feed.wait_whole(n1, each)


def test_back_detaches_the_subscriptions(upgrade, work):
    u = started(upgrade, 2)
    n0, n1 = u.c.members
    operator = Operator(u.c, None)
    with Feed(work) as feed:
        feed.subscribe(n0)
        u.command("--keep", "n1", "--force", "--skip-trial")
        feed.wait_whole(n0)
        assert "Subscriptions WILL BE DETACHED" in u.ctl("pg-upgrade", "--back", "--force")
        assert u.wait_serving(u.old, u.c.members) is n1
        feed.assert_detached(n1)
        operator.finds("workers_held", n1, "until its restart", "--rolling").run("pgregentctl restart it --rolling --all")
        operator.gone("workers_held")
        leader = u.wait_serving(u.old, u.c.members)
        feed.cure(operator, leader)

        # The member that was kept leaves the new subscription alone.
        stop(n1)
        n1.start()
        u.switch_to(n1)
        feed.wait_whole(n1)


def test_what_cannot_be_carried_over_is_refused(upgrade, work):
    u = started(upgrade, 1, {"max_prepared_transactions": 2})
    n0, = u.c.members
    with Feed(work) as feed:
        wait_until(lambda: feed.sql("SELECT id FROM feed WHERE id = 2"), BOUND, "the feed has a row that the copy cannot take")
        run_in(connect(n0), "CREATE TABLE feed (id int PRIMARY KEY CHECK (id < 2))", "BEGIN; PREPARE TRANSACTION 'pay''ment'",
               f"CREATE SUBSCRIPTION orders CONNECTION 'host=127.0.0.1 port={feed.port} user=postgres' PUBLICATION feed")
        wait_until(lambda: n0.sql("SELECT srsubstate FROM pg_subscription_rel") == [("d",)], BOUND, "the copy of the table fails", 0.1)
        said = u.command("--keep", "none", "--force", status=1)
        assert "error: subscription orders of database postgres is still copying the table public.feed" in said, said
        assert "error: the prepared transaction 'pay''ment' of database postgres" in said, said

        # Both can also begin after the check.
        for obstacle, cure in (("still copying", "ALTER TABLE feed DROP CONSTRAINT feed_id_check"),
                               ("prepared transactions", "COMMIT PREPARED 'pay''ment'")):
            u.request("")
            assert obstacle in u.wait_phase("aborted")["reason"]
            u.wait_serving(u.old, u.c.members)
            run_in(connect(n0), cure)
            wait_until(lambda: n0.sql("SELECT srsubstate FROM pg_subscription_rel") == [("r",)], BOUND, "the table is copied", 0.1)
            feed.wait_whole(n0)

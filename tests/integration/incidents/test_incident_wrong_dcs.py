"""A replica's agent starts with a DCS that has no cluster, as after an edited scope, while its primary still runs."""
import re

import pytest

from basics.util import wait_until
from members.incidents import BOUND, edit_file, start, stop

HELD = "upstream on 127.0.0.1 still runs"


@pytest.fixture
def strayed(make):
    c, _ = start(make, 2)
    primary, replica = c.members
    stop(replica)
    edit_file(replica, "scope: it", "scope: other")
    replica.start()
    wait_until(lambda: HELD in replica.proc.text() or replica.is_primary(), BOUND, "n1 has decided")
    assert replica.try_sql("SELECT 1") is None
    return c, primary, replica


def test_the_replica_returns_with_the_right_scope(strayed):
    _, _, replica = strayed
    stop(replica)
    edit_file(replica, "scope: other", "scope: it")
    replica.start()
    wait_until(replica.streams_from_somebody, BOUND, "n1 streams again")


def test_it_leads_once_the_primary_has_stopped(strayed):
    _, primary, replica = strayed
    stop(primary)
    wait_until(replica.is_primary, BOUND, "n1 leads")


def test_a_copy_without_primary_conninfo_becomes_a_cluster(strayed):
    _, _, replica = strayed
    with open(replica.dir + "/data/postgresql.conf", "r+") as f:
        text = re.sub(r"(?m)^primary_conninfo.*\n", "", f.read())
        f.seek(0)
        f.write(text)
        f.truncate()
    wait_until(replica.is_primary, BOUND, "n1 leads")


@pytest.mark.parametrize("cause", ["login", "configuration"])
def test_it_stays_down_while_it_cannot_ask(make, cause):
    c, _ = start(make, 2)
    replica = c.members[1]
    stop(replica)
    edit_file(replica, "scope: it", "scope: other")
    if cause == "login":
        edit_file(replica, "username: replicator", "username: other")
    else:
        with open(replica.dir + "/data/postgresql.conf", "a") as f:
            f.write("no_such_setting = 1\n")
    replica.start()
    wait_until(lambda: "upstream may still run" in replica.proc.text() or replica.is_primary(), BOUND, "n1 has decided")
    assert replica.try_sql("SELECT 1") is None
    assert ('"other"' if cause == "login" else "postgres -C") in replica.proc.text()

"""Two nodes with one name: a pod that was deleted by force and started elsewhere, while nobody knows whether the old one still writes. The
leader key of the old one is waited for; a node that comes back where it was leads again at once."""
import os

from basics.util import give_to_pg_user, wait_until


def off(m):
    m.kill_all()
    m.proc.wait(5)
    return len(m.proc.text())


def test_elsewhere_it_waits_for_the_end_of_the_key(make):
    c = make(n=1)
    n0 = c.members[0]
    n0.sql("CREATE TABLE t AS SELECT 1 AS a")
    since = off(n0)
    n0.run = os.path.join(c.base, "elsewhere")
    os.mkdir(n0.run)
    give_to_pg_user(n0.run)
    n0.start()
    wait_until(lambda: "rule=X83" in n0.proc.text()[since:], 20, "it sees a key of its name that it did not take")
    assert not n0.is_primary()
    wait_until(n0.is_primary, 40, "it leads when the key has ended")
    assert n0.sql("SELECT a FROM t") == [(1,)]
    text = n0.proc.text()[since:]
    assert text.index("rule=X83") < text.index("promoted self to leader")


def test_in_its_place_it_goes_on_with_the_key(make):
    c = make(n=1, ttl=60)
    n0 = c.members[0]
    since = off(n0)
    n0.start()
    wait_until(n0.is_primary, 40, "it leads again before the key ends")
    assert "rule=X83" not in n0.proc.text()[since:]

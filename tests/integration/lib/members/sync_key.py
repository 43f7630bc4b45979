"""The /sync key as the tests read and wait for it."""
from basics.util import wait_until


def promise(c):
    """(leader, voters, quorum) of /sync."""
    s = c.store.json("sync") or {}
    names = s.get("sync_standby") or ""
    return s.get("leader"), sorted(n for n in names.split(",") if n), s.get("quorum") or 0


def wait_promise(c, voters, quorum=0, leader=None, bound=20):
    leader = leader or c.leader().name
    wait_until(lambda: promise(c) == (leader, sorted(voters), quorum), bound,
               lambda: "/sync names %s, quorum %d of %s: %s" % (voters, quorum, leader, promise(c)))

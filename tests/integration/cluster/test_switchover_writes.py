"""With etcd v3 a switchover writes /status in the transactions that release and take the leader key."""
import contextlib
import json
import os
import signal
from pathlib import Path

from dcs_servers import stores
from members.cluster import Member
from basics.control_file import control
from members.incidents import BOUND, aside, edit_file, start
from basics.util import wait_until

ATTEMPTS = 10


class Held(Member):
    """It has no pre_promote script, with which the timeline ID would be reserved later."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        hook = "  before_stop: sh -c 'touch {0}/stopping; while [ -e {0}/hold ]; do sleep 0.05; done'\n".format(self.dir)
        edit_file(self, "  basebackup:\n", hook + "  basebackup:\n  - checkpoint: fast\n")


def entry(c, key, revision=0):
    """The key as etcd had it at that revision, or None."""
    return json.loads(c.store.ctl("get", "/service/it/" + key, "--rev", str(revision), "-w", "json")).get("kvs", [None])[0]


def switch_over(old, new):
    code, text = old.status("/switchover", "POST", {"leader": old.name, "candidate": new.name}, BOUND)
    assert code == 200, text


def test_a_switchover_needs_two_transactions_and_skips_no_timeline(make, work):
    """On a busy machine the candidate may confirm so late that the last LSN is written alone."""
    c, _ = start(make, 2, member=Held, store=stores.new(work, "etcd3"))
    for timeline in range(2, 2 + ATTEMPTS):
        old = c.leader()
        new, = c.others(old)
        switch_over(old, new)
        assert int(new.sql("SELECT pg_walfile_name(pg_current_wal_lsn())")[0][0][:8], 16) == timeline
        acquired = entry(c, "leader")["create_revision"]
        assert entry(c, "status", acquired)["mod_revision"] == acquired
        last_lsn = entry(c, "status", acquired - 1)["mod_revision"]
        if timeline > 2 and entry(c, "leader", last_lsn) is None:
            return
        c.wait_followed(new, BOUND)
    raise AssertionError("the last LSN was never written together with the release")


def test_the_last_lsn_does_not_wait_for_a_silent_candidate(make, work):
    c, _ = start(make, 2, member=Held, store=stores.new(work, "etcd3"))
    old = c.leader()
    new, = c.others(old)
    hold = Path(old.dir, "hold")
    hold.touch()
    request = aside(switch_over, old, new)
    wait_until(Path(old.dir, "stopping").exists, BOUND, old.name + " is about to stop")

    def has_shutdown_checkpoint():
        high, low = control(old, "Latest checkpoint location").split("/")
        return control(old, "Database cluster state") == "shut down" and c.store.json("status")["optime"] == int(high, 16) << 32 | int(low, 16)
    api = new.helper("api")
    os.kill(api, signal.SIGSTOP)
    try:
        hold.unlink()
        wait_until(has_shutdown_checkpoint, BOUND, "/status has the shutdown checkpoint")
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.kill(api, signal.SIGCONT)
    request.join(BOUND)
    assert c.wait_leader(BOUND, but=old) is new

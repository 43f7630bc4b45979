"""One short life of tests/life, and its ledger on histories that break each rule."""
import json
import os
import subprocess
import sys
import warnings

import pytest

from basics import util
from failures.commit_probe import Keys, broken_promise
from features.pg_upgrade_rig import programs_of

sys.path.insert(0, os.path.join(util.ROOT, "tests"))
from life.ledger import ABSENT, EMPTY, Ledger, Loss, Violation, difference  # noqa: E402


@pytest.mark.root
def test_a_rolling_restart_a_major_upgrade_and_a_restore(work):
    programs_of(13)
    # No step waits for a lease, and a long one keeps other tests on this machine from causing a failover.
    done = subprocess.run([util.ROOT + "/tests/life/run.py", "--script", "short", "--ttl", "40", "--dir", work],
                          env=dict(os.environ, PGREGENT_BUILD=util.BUILD), capture_output=True, text=True, timeout=900)
    assert done.returncode == 0 and "short: ok: 5 steps" in done.stdout and " 1 probes" in done.stdout, done.stdout + done.stderr
    if "WARNING" in done.stdout:
        warnings.warn(done.stdout.splitlines()[0])


def history(acknowledged):
    """Transaction N is sent at second 10 N, and acknowledged one second later."""
    ledger = Ledger()
    ledger.sent("app", EMPTY, 0)
    ledger.acknowledge("app", EMPTY, 0)
    for n, known in enumerate(acknowledged, 1):
        ledger.observe("app", n - 1, 15, 10 * n)
        assert ledger.begin("app", n - 1, ("t",), False, 10 * n).number == n
        if known:
            ledger.acknowledge("app", n, 10 * n + 1)
    return ledger


def restore_to(ledger, at, happened=True):
    ledger.losses.append(Loss("restore", 100, lambda database: ledger.heads_at(database, at), happened))


# Which commits were acknowledged, the target and the result of a restore, the head that is found, and the violation.
CASES = {
    "nothing is lost": ([1, 1, 1], None, 3, None),
    "an acknowledged commit is lost": ([1, 1, 1], None, 2, "no loss was announced"),
    "a commit without a response is there": ([1, 1, 0], None, 3, None),
    "two such commits are not": ([1, 0, 0], None, 1, None),
    "the database is gone": ([1], None, ABSENT, "to not existing"),
    "a restore reaches its target": ([1, 1, 1], (25, True), 2, None),
    "a restore goes too far back": ([1, 1, 1], (25, True), 1, "restore allows transaction 2"),
    "a restore has no effect": ([1, 1, 1], (25, True), 3, "had no effect"),
    "an interrupted restore has none": ([1, 1, 1], (25, False), 3, None),
    "an interrupted restore reaches its target": ([1, 1, 1], (25, False), 2, None),
    "a target during a commit, without it": ([1, 1, 1], (20.5, True), 1, None),
    "a target during a commit, with it": ([1, 1, 1], (20.5, True), 2, None),
}


@pytest.mark.parametrize("case", CASES)
def test_ledger(case):
    acknowledged, restore, found, violation = CASES[case]
    ledger = history(acknowledged)
    if restore:
        restore_to(ledger, *restore)
    ledger.observe("app", found, 15, 110)
    if violation:
        with pytest.raises(Violation, match=violation):
            ledger.explain_jumps(120)
    else:
        ledger.explain_jumps(120)


def test_a_time_means_the_data_of_that_time_after_a_restore_too():
    ledger = history([1, 1, 1])
    restore_to(ledger, 15)
    ledger.observe("app", 1, 15, 110)
    ledger.explain_jumps(120)
    assert [ledger.heads_at("app", at) for at in (35, 105, 115)] == [{3}, {1, 3}, {1}]


def test_ledger_with_a_late_acknowledgement_of_another_client():
    ledger = history([1, 0, 0])
    ledger.acknowledge("app", 2, 32)
    assert ledger.possible("app") == {2, 3}
    ledger.acknowledge("app", 3, 33)
    ledger.acknowledge("app", 1, 34)
    assert ledger.possible("app") == {3}


def keys(standbys, mode="quorum", strict=False):
    return Keys.of("a", json.dumps({"leader": "a", "sync_standby": standbys}), {"synchronous_mode": mode, "synchronous_mode_strict": strict})


# A probe's commit has returned on the member "a": the DCS before and after it, whether status promised no loss, and the broken promise.
PROBES = {
    "/sync names a standby": (keys("b,c"), keys("b,c"), False, "/sync names b and c"),
    "/sync names another standby afterwards": (keys("b", True), keys("c", True), False, "/sync names c"),
    "the leader goes on alone": (keys("b"), keys(None), False, None),
    "a standby enters /sync": (keys(None), keys("b"), False, None),
    "/sync names only the new primary": (keys("a"), keys("a"), False, None),
    "strict mode": (keys(None, strict=True), keys("*", strict="on"), False, "synchronous_mode_strict"),
    "strict mode is turned off": (keys(None, strict=True), keys(None), False, None),
    "what is left of synchronous mode": (keys("b", "off", True), keys("b", False, True), False, None),
    "the DCS does not respond afterwards": (keys("b"), None, False, None),
    "only status promises": (keys(None), keys(None), True, "Could lose"),
}


@pytest.mark.parametrize("case", PROBES)
def test_a_commit_that_returns_without_a_standby(case):
    before, after, status, expected = PROBES[case]
    reason = broken_promise("a", before, after, status)
    assert reason is None if expected is None else expected in reason


def test_a_reverted_update_is_a_difference():
    ledger = history([1, 1])
    found = ledger.content(2, ("t",))
    assert difference(ledger.content(2, ("t",)), found) is None
    found["t"][-2] = ledger.content(1, ("t",))["t"][-2]
    assert "0 are missing and 1 differ" in difference(ledger.content(2, ("t",)), found)

"""What a script relies on in pgregentctl: the exit status under each of its names, the optional name of the cluster, and JSON. Agent and
members are mocks."""
import json
import os
import socket

import pytest

from test_ctl_socket import it  # noqa: F401
from test_ctl_store import fill, store  # noqa: F401

LATER = "2099-01-01T03:00+00:00"
REFUSALS = [("switchover --candidate n1 --force", ("n0", "POST", "/switchover"), 412),
            ("switchover --candidate n1 --force", ("n0", "POST", "/switchover"), 503),
            ("failover --candidate n1 --force", ("n0", "POST", "/failover"), 503),
            ("reload it n1 --force", ("n1", "POST", "/reload"), 401),
            ("reload it --force", ("n1", "POST", "/reload"), 503),
            ("reinit it n1 --force", ("n1", "POST", "/reinitialize"), 503),
            (f"restart it n1 --force --scheduled {LATER}", ("n1", "POST", "/restart"), 409),
            ("flush it n1 restart --force", ("n1", "DELETE", "/restart"), 503),
            ("pause", ("n0", "PATCH", "/config"), 503),
            ("version it n1", ("n1", "GET", "/patroni"), 500),
            ("pause --wait", None, None),
            ("reload it n1 n9 --force", None, None),
            ("reinit it --force", None, None),
            ("edit-config -s ttl=40", None, None),
            ("edit-config --apply -", None, None)]


@pytest.mark.parametrize("words, request_, status", REFUSALS)
def test_only_patronictl_exits_with_0_after_a_refusal(it, words, request_, status):  # noqa: F811
    it.extra["n1"]["scheduled_restart"] = {"schedule": LATER} if words.startswith("flush") else None
    it.answers[request_] = status, "no"
    text = "ttl: 40\n" if "--apply" in words else "n\n"
    assert [it.run(*words.split(), text=text, name=name)[0] for name in ("pgregentctl", "patronictl")] == [1, 0]


def test_a_repeated_command_succeeds(it):  # noqa: F811
    for words in ("resume", "switchover --candidate n1 --force", "failover --candidate n1 --force"):
        it.extra.update(n0={"role": "replica"}, n1={"role": "leader"})
        assert [it.run(*words.split(), name=name)[0] for name in ("pgregentctl", "patronictl")] == [0, 1], words
    assert it.asked("PATCH", "/config") == ["n0"] and not it.asked("POST", "/switchover") and not it.asked("POST", "/failover")
    # The local agent names a leader that is none any more.
    it.answers["n1", "GET", "/leader"] = 503, {}
    assert it.run("switchover", "--candidate", "n1", "--force")[0] == 1


@pytest.mark.parametrize("words, method, path, members", [
    ("restart --role replica", "POST", "/restart", ["n1", "n2"]), ("restart it", "POST", "/restart", ["n0", "n1", "n2"]),
    ("restart n1", "POST", "/restart", ["n1"]),
    ("reload n2 n1", "POST", "/reload", ["n1", "n2"]), ("reinit n2", "POST", "/reinitialize", ["n2"]),
    ("flush restart", "DELETE", "/restart", ["n1"]), ("flush n2 restart", "DELETE", "/restart", [])])
def test_the_name_of_the_only_cluster_is_optional(it, words, method, path, members):  # noqa: F811
    it.extra["n1"]["scheduled_restart"] = {"schedule": LATER}
    code, out, err = it.run(*words.split(), "--force")
    assert code == 0 and it.asked(method, path) == members, out + err


def test_a_name_that_is_unknown_or_ambiguous_changes_nothing(it):  # noqa: F811
    code, _, err = it.run("restart", "ti", "n1", "--force")
    assert (code, err) == (1, "Error: ti is neither a cluster on this host nor a member of cluster it\n")
    assert it.run("restart", "--force", name="patronictl")[0] == 2 and it.run("restart", "n1", "--force", name="patronictl")[0] == 1
    assert it.run("flush")[0] == 2
    code, _, err = it.run("restart", "--force")
    assert code == 2 and "name the members to restart, or the cluster" in err
    os.mkdir(it.base + "/n1.other")
    with socket.socket(socket.AF_UNIX) as second:
        second.bind(it.base + "/n1.other/api.sock")
        assert "Several agents" in it.run("restart", "--pending", "--force")[2]
        assert "/n1.other/api.sock" in it.run("restart", "n1", "--force")[2] and it.run("restart", "n2", "--force")[0] == 1
    assert not it.asked("POST", "/restart")


def test_a_cluster_in_the_dcs_takes_precedence_over_a_member(store):  # noqa: F811
    s, ctl = store
    fill(s)
    assert "Failed: reload for member b" in ctl.fails("reload", "b", "--force")
    s.put("b/members/only", {"state": "running", "role": "replica"})
    assert "Failed: reload for member only" in ctl.fails("reload", "b", "--force")


def test_json(it):  # noqa: F811
    def shown(*words):
        return json.loads(it.run(*words, "--format", "json")[1])
    it.extra["n2"]["tags"] = {"replicatefrom": "n1"}
    it.answers["n1", "GET", "/patroni"] = 200, {"patroni": {"version": "4.1.4"}, "server_version": 170002}
    assert shown("show-config") == it.config
    assert shown("dsn", "-m", "n1") == {"name": "n1", "host": "h", "port": 1}
    assert {m["name"]: m["upstream"] for m in shown("topology")} == {"n0": None, "n1": "n0", "n2": "n1"}
    assert shown("version", "n1")["members"] == [{"name": "n1", "patroni": "4.1.4", "postgresql": "17.2"}]
    assert "error" in shown("version", "n0")["members"][0]
    assert shown("health", "primary") == {"check": "primary", "status": 200, "ok": True}
    assert [shown("why", word)["kind"] for word in ("rule=X45", "not_streaming", "leader_changed")] == ["rule", "condition", "event"]

"""The option --notify of init and set."""
import os
import pathlib
import subprocess

import pytest

from basics.util import PG_USER, program, wait_until
from doubles.webhook import BOUND, SECRET, Webhook
from members.released import BUILT, require_release
from namespaces.machines import CONFIG, machines_on_bridge, three_commands, wait_ok, wait_voters

HOOK = "/var/lib/postgresql/hook"


def test_the_url_is_removed_from_the_command_line():
    """The second option makes the command wait for its input."""
    argv = [program("pgregent"), "set", "--notify", "https://receiver.invalid/" + SECRET, "--notify", "-"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stderr=subprocess.PIPE) as command:
        wait_until(lambda: b"\0****" in pathlib.Path(f"/proc/{command.pid}/cmdline").read_bytes(), BOUND, "the URL is overwritten")
        assert SECRET not in pathlib.Path(f"/proc/{command.pid}/cmdline").read_text()
        assert b"standard input is empty" in command.communicate(timeout=BOUND)[1]


@pytest.mark.root
def test_the_receiver_is_shared_and_its_url_stays_secret(work):
    with machines_on_bridge(work, 1) as (node,), Webhook("10.78.0.254") as webhook:
        node.init_cluster("--notify", webhook.url)
        first = webhook.next(event="status", level="warning", cluster="main", sender="node1")
        assert first["conditions"][0]["name"] == "no_automatic_failover"
        assert "HTTP status 200" in node.ok("pgregentctl", "test-notify")
        webhook.next(event="test")
        node.ok("pgregentctl", "report", "-o", "/etc/report.tar")
        shown = [node.ok(*words) for words in (("pgregent", "set"), ("pgregentctl", "show-config"), ("pgregentctl", "events"),
                                               ("pgregent", "--explain-config", CONFIG))]
        assert "secret_url" in shown[0] and "secret_url" in shown[3]
        assert SECRET not in "".join(shown + [node.logged(), node.read("/stdout"), node.read("/etc/report.tar"), node.read(CONFIG)])

        node.write(HOOK, f"#!/bin/sh\nid -un >>{HOOK}.users\n")
        for value in (f"ftp://h/{SECRET}", f"h/{SECRET}", f"http://h/{SECRET} x", "", HOOK, f"{HOOK} {SECRET}", "/etc"):
            refused = node.run("pgregent", "set", "--notify", value)
            assert refused.returncode != 0 and "--notify" in refused.stderr and SECRET not in refused.stderr, value
        os.chmod(node.disk + HOOK, 0o755)
        node.ok("pgregent", "set", "--notify", HOOK)
        wait_until(lambda: "the command exited with status 0" in node.run("pgregentctl", "test-notify").stdout, BOUND, "the command runs")
        assert set(node.read(HOOK + ".users").split()) == {PG_USER}

        node.ok("pgregent", "set", "--notify", "none")
        wait_until(lambda: "no receiver is configured" in node.run("pgregentctl", "test-notify").stderr, BOUND, "it is off")
        webhook.seen = len(webhook.got)
        assert SECRET not in node.ok("pgregent", "set", "--notify", "-", stdin=webhook.url + "\n")
        webhook.next(event="status", level="warning")


@pytest.mark.root
def test_release_0_3_0_neither_shows_nor_loses_the_url(work):
    require_release("3bb1fa84")
    old = os.path.realpath(BUILT + "/3bb1fa84/build/release")
    with machines_on_bridge(work, 1) as (node,), Webhook("10.78.0.254") as webhook:
        node.start(old + "/pgregent", "init")
        node.printed()
        wait_until(lambda: node.members().get("node1") == ("Leader", "running"), BOUND, "the node leads")
        node.ok("pgregent", "set", "--notify", webhook.url)
        assert "release without notifications" in node.run("pgregentctl", "test-notify").stderr
        shown = node.ok(old + "/pgregent", "set", "--hostname", "db.example.org")
        assert "secret_url" in shown and SECRET not in shown + node.logged()
        assert node.registry()["settings"]["notify"] == {"secret_url": webhook.url}


@pytest.mark.root
def test_three_nodes_tell_each_loss_once(work):
    with machines_on_bridge(work, 3) as machines, Webhook("10.78.0.254") as webhook:
        leader = three_commands(machines)
        wait_voters(leader, machines)
        wait_ok(leader)
        leader.ok("pgregent", "set", "--notify", webhook.url)
        for m in machines:
            wait_until(lambda: m.run("pgregentctl", "test-notify").returncode == 0, BOUND, m.name + " sends a test")
            webhook.next(event="test", sender=m.name)
        leader.power_off()
        webhook.next(event="failover", previous_leader=leader.name)
        warning = webhook.next(event="status", level="warning")
        (successor,) = [m for m in machines if m.name == warning["leader"] == warning["sender"]]
        successor.power_off()
        (last,) = [m for m in machines if m not in (leader, successor)]
        assert "embedded_etcd_unavailable" in webhook.next(event="status", level="critical", sender=last.name)["text"]
        leader.reboot()
        successor.reboot()
        wait_until(lambda: webhook.got[-1]["event"] == "resolved", 2 * BOUND, lambda: webhook.got)
        assert len({doc["id"] for doc in webhook.got}) == len(webhook.got)

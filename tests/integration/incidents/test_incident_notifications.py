"""Notifications of a cluster that is configured by hand: each arrives once, whichever member is left to send it."""
import functools
import json
import os
import signal
import ssl
import subprocess

import pytest

from basics.pki import pki  # noqa: F401
from basics.util import program, wait_until
from doubles.webhook import SECRET, Webhook
from members.incidents import BOUND, FastMember, Operator, power_off, reconfigure, start


def start_notifying(make, webhook, n, **dcs):
    c, op = start(make, n, member=functools.partial(FastMember, extra=f"notify:\n  secret_url: {webhook.url}\n"), **dcs)
    # The members send no notification for the first leader that they see, so a switchover must come after that.
    for m in c.members:
        wait_until(lambda: c.store.json("members/" + m.name).get("notify", {}).get("leader", {}).get("name"), BOUND, m.name + " has seen the leader")
    return c, op


def wait_calm(op, webhook):
    """On a busy machine, the first replica can take so long that the cluster reports its absence."""
    op.all_clear()
    op.ok("test-notify")
    wait_until(lambda: [doc["event"] for doc in webhook.got if doc["event"] != "test"][-1:] in ([], ["resolved"]), BOUND, "the level is ok")
    assert all(doc["event"] in ("test", "status", "resolved") for doc in webhook.got)
    webhook.seen = len(webhook.got)


def metric(m, name):
    return next((float(line.split()[-1]) for line in m.status("/metrics")[1].splitlines() if line.startswith(name + "{")), None)


def test_a_switchover_and_a_failover_are_told_once(make):
    with Webhook() as webhook:
        c, op = start_notifying(make, webhook, 2)
        n0, n1 = c.members
        wait_calm(op, webhook)
        op.ok("switchover", "--force", "--candidate", "n1")
        webhook.next(event="switchover", cluster="it", leader="n1", previous_leader="n0", sender="n1")
        assert metric(n1, "pgregent_last_switchover_timestamp_seconds") > 0 == metric(n1, "pgregent_last_failover_timestamp_seconds")
        c.wait_followed(n1, BOUND)
        wait_until(lambda: metric(n1, "pgregent_status_level") == 0, BOUND, "the level is ok")
        # power_off() deletes the member key, which n0 could otherwise read for a whole ttl.
        wait_until(lambda: c.store.json("members/n0")["notify"]["leader"]["name"] == "n1", BOUND, "n0 knows what n1 has told")
        power_off(n1)

        def leader_changes():
            return [doc for doc in webhook.got if "previous_leader" in doc]
        wait_until(lambda: len(leader_changes()) == 2 and webhook.got[-1].get("level") == "warning", BOUND, lambda: webhook.got)
        failover = leader_changes()[1]
        assert (failover["event"], failover["leader"], failover["sender"]) == ("failover", "n0", "n0") and "n1" in failover["cause"]
        assert "no replica" in webhook.got[-1]["failover"] and webhook.got[-1]["hint"]
        assert (metric(n0, "pgregent_status_writes"), metric(n0, "pgregent_status_failover")) == (1, 0)
        assert metric(n0, "pgregent_last_failover_timestamp_seconds") > metric(n0, "pgregent_last_switchover_timestamp_seconds")
        # The next worker knows what was told.
        webhook.seen = len(webhook.got)
        wait_until(lambda: json.loads(c.store.get("members/n0"))["notify"]["status"]["level"] == 1, BOUND, "the member key has it")
        os.kill(n0.helper("worker"), signal.SIGKILL)
        n1.start()
        webhook.next(event="resolved", level="ok", previous_level="warning")
        assert len(leader_changes()) == 2


def test_an_open_warning_does_not_delay_a_change_of_writes(make):
    with Webhook() as webhook:
        c, op = start_notifying(make, webhook, 1)
        (n0,) = c.members
        wait_until(lambda: webhook.got and webhook.got[-1]["level"] == "warning", BOUND, "the warning of a single member")
        webhook.seen = len(webhook.got)
        n0.sql("CREATE DATABASE shop")
        n0.sql("ALTER DATABASE shop SET default_transaction_read_only = on")
        assert "database_read_only" in webhook.next(level="warning", previous_level="warning")["writes"]
        n0.sql("ALTER DATABASE shop RESET ALL")
        assert webhook.next(level="warning", writes="yes, on n0")["text"].startswith("Writes work again")


def test_one_member_tells_of_a_cluster_without_a_leader_or_a_dcs(make):
    with Webhook() as webhook:
        c, op = start_notifying(make, webhook, 3, ttl=20, retry_timeout=5)
        n0, n1, n2 = c.members
        wait_calm(op, webhook)
        op.ok("pause", "--wait")
        assert "maintenance mode" in webhook.next(level="warning", sender="n0")["cause"]
        wait_until(lambda: json.loads(c.store.get("members/n2"))["notify"]["status"]["level"] == 1, BOUND, "the others know it")
        power_off(n0)
        doc = webhook.next(level="critical", leader=None, sender="n1")
        assert doc["conditions"][0]["name"] == "no_leader" and doc["hint"] in doc["text"]
        n0.start()
        Operator(c, n1).ok("resume")

        def ends_well():
            return webhook.got[-1]["event"] == "resolved"
        wait_until(ends_well, BOUND, lambda: webhook.got)
        webhook.seen = len(webhook.got)
        # The member that would send is lost together with the DCS.
        leader = c.leader()
        first = c.others(leader)[0]
        leader.kill_all()
        c.store.proc.kill()
        assert webhook.next(level="critical", sender=first.name)["conditions"][0]["name"] == "dcs_unreachable"
        told = json.loads(first.status("/pgregent/member")[1])
        wait_until(lambda: json.loads(c.others(leader)[1].status("/pgregent/member")[1])["notify"]["told"]["status"]["level"] == 2,
                   BOUND, lambda: f"the other member learns {told}")
        c.store.start()
        leader.start()
        wait_until(ends_well, BOUND, lambda: webhook.got)
        levels = [doc["level"] for doc in webhook.got if "level" in doc]
        assert all(a != b for a, b in zip(levels, levels[1:])), levels


def test_a_receiver_that_fails_raises_a_condition_and_delays_nothing(make):
    with Webhook() as webhook:
        c, op = start_notifying(make, webhook, 2)
        n0, n1 = c.members
        wait_calm(op, webhook)
        webhook.mode, attempts = "hangs", webhook.attempts
        op.ok("switchover", "--force", "--candidate", "n1")
        wait_until(lambda: webhook.attempts > attempts, BOUND, "a delivery hangs")
        assert SECRET not in subprocess.run(["ps", "-eww", "-o", "args"], capture_output=True, text=True, timeout=60).stdout
        c.wait_followed(n1, BOUND)
        op.finds("notification_fails", n1, "did not respond within 10 s", "pgregentctl test-notify")
        assert metric(n1, "pgregent_lease_renewals_late_total") == 0
        webhook.mode = "refuses"
        refused = Operator(c, n1).run("test-notify")
        assert refused.returncode == 1 and b"HTTP status 404\n  Cannot POST /***/***" in refused.stdout
        op.finds("notification_fails", n1, "HTTP status 404", "pgregentctl test-notify")
        public = [m.status(path)[1] for m in c.members for path in ("/pgregent/status", "/pgregent/events", "/cluster", "/config", "/metrics")]
        assert SECRET not in "".join(public + [m.proc.text() for m in c.members] + [c.store.get("members/n1")])
        webhook.mode = "ok"
        assert Operator(c, n1).ok("test-notify") == "n1 has sent a test: the receiver responded with HTTP status 200\n  ok\n"
        webhook.next(event="test", sender="n1")
        webhook.next(event="switchover", leader="n1")
        op.gone("notification_fails")
        # A command takes the place of the URL.
        hook = n0.dir + "/hook"
        n0.put("hook", f"#!/bin/sh\ncat >{hook}.json; echo said >&2; exit $(cat {hook}.status)\n")
        n0.put("hook.status", "0")
        reconfigure(n0, f"secret_url: {webhook.url}", f"command: {hook}")
        wait_until(lambda: b"Permission denied" in op.run("test-notify").stdout, BOUND, "the command is not executable")
        os.chmod(hook, 0o755)
        assert json.loads(op.ok("test-notify", "--format", "json"))["response"] == "said\n"
        with open(hook + ".json") as f:
            assert json.load(f)["event"] == "test"
        # The leader cannot deliver, so the other member does.
        webhook.mode = "refuses"
        op.ok("pause")
        wait_until(lambda: json.loads(c.store.get("members/n1"))["notify"]["status"]["level"] == 1, BOUND, "the leader learns that it was told")
        with open(hook + ".json") as f:
            assert json.load(f)["level"] == "warning"
        op.gone("notification_fails")
        n0.put("hook.status", "7")
        assert b"could not send a test: the command exited with status 7\n  said" in op.run("test-notify").stdout
        n0.put("hook", "#!/bin/sh\nsleep 600\n")
        assert b"did not end within 10 s" in op.run("test-notify").stdout


@pytest.mark.parametrize("authority, status", [("ca", 0), ("other", 1)])
def test_the_certificate_of_the_receiver_is_verified(pki, authority, status):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pki + "/server.crt", pki + "/server.key")
    with Webhook(tls=tls) as webhook:
        env = {**os.environ, "PGREGENT_NOTIFY_URL": webhook.url, "PGREGENT_NOTIFY_JSON": "{}", "SSL_CERT_FILE": f"{pki}/{authority}.crt"}
        done = subprocess.run([program("pgregent-worker"), "--deliver"], env=env, capture_output=True, text=True, timeout=60)
        assert (done.returncode, len(webhook.got)) == (status, 1 - status), done
        assert ("certificate" in done.stdout) == (status == 1)


def discord_shows(body):
    assert 0 < len(body["content"]) <= 2000 and body["content"].count("```") == 2 and body["allowed_mentions"] == {"parse": []}
    return body["content"]


def google_chat_shows(body):
    assert list(body) == ["text"]
    return body["text"]


def teams_shows(body):
    attachment, = body["attachments"]
    card = attachment["content"]
    assert (body["type"], attachment["contentType"], card["type"]) == ("message", "application/vnd.microsoft.card.adaptive", "AdaptiveCard")
    runs = [run for block in card["body"] for run in block["inlines"]]
    assert {run["type"] for run in runs} == {"TextRun"}, "a TextBlock would read Markdown"
    return "\n".join(run["text"] for run in runs)


def slack_shows(body):
    assert set(body) == {"text", "id"}
    return body["text"]


@pytest.mark.parametrize("path, shows", [
    ("/api/webhooks/123/token", discord_shows), ("/api/v10/webhooks/123/token?thread_id=5", discord_shows),
    ("/api/webhooks/123/token/slack", slack_shows), ("/v1/spaces/AAAA/messages?key=k&token=t", google_chat_shows),
    ("/workflows/abc/triggers/manual/paths/invoke?api-version=2016-06-01&sig=s", teams_shows),
    ("/powerautomate/automations/direct/workflows/abc/triggers/manual/paths/invoke/?api-version=1", teams_shows),
    ("/services/T0/B0/x?next=/api/webhooks/1/a", slack_shows)])
def test_each_chat_service_gets_its_documented_format(path, shows):
    notification = {"id": "1", "text": "FAILOVER: cluster `it`\n```\nCause:    [a](http://b) @everyone\n" + "To do:    Größe\n" * 190 + "```"}
    with Webhook(path=path) as webhook:
        subprocess.run([program("pgregent-worker"), "--deliver"], check=True, timeout=BOUND,
                       env={"PGREGENT_NOTIFY_URL": webhook.url, "PGREGENT_NOTIFY_JSON": json.dumps(notification)})
        shown = shows(webhook.next())
    assert shown.startswith("FAILOVER: cluster") and "[a](http://b) @everyone\nTo do:    Größe\n" in shown

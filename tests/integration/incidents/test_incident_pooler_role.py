"""An audit locks the role with which the poolers look up passwords."""
import pytest

from basics.util import wait_until
from doubles.webhook import Webhook
from features import poolers
from features.poolers import BOUND, PoolerMember, refusal


@pytest.fixture
def webhook():
    with Webhook() as receiver:
        yield receiver


@pytest.fixture
def member(work, webhook):
    cluster = poolers.new_cluster(work, n=1, member=lambda c, name: PoolerMember(c, name, extra=f"notify:\n  secret_url: {webhook.url}\n"))
    try:
        yield poolers.started(cluster).members[0]
    finally:
        cluster.stop()


def change_role(member, change):
    member.sql("ALTER ROLE pgregent_pooler " + change)
    member.sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'pgregent_pooler'")


def wait_logins(member):
    wait_until(lambda: not member.condition("pooler_login_refused") and not refusal(member.write_port), BOUND, member.report, 0.5)


def test_a_locked_role_of_the_pooler_is_unlocked(member):
    wait_logins(member)
    for change in ("NOLOGIN", "CONNECTION LIMIT 0", "VALID UNTIL '2001-01-01'"):
        change_role(member, change)
        wait_until(lambda: member.sql("SELECT rolcanlogin AND rolconnlimit = -1 AND coalesce(rolvaliduntil > now(), true) FROM pg_roles"
                                      " WHERE rolname = 'pgregent_pooler'") == [(True,)], BOUND, "the end of " + change, 0.5)
        wait_logins(member)
    assert "role pgregent_pooler was locked" in member.events("pooler_role_locked")[0]["message"]


def test_another_password_of_that_role_is_notified_during_a_warning_and_cured_by_a_reload(member, webhook):
    wait_until(lambda: webhook.got and webhook.got[-1]["level"] == "warning" and webhook.got[-1]["writes"] == "yes, on n0", BOUND,
               lambda: f"the warning of a single member: {webhook.got}")
    webhook.seen = len(webhook.got)
    change_role(member, "PASSWORD 'another'")
    assert "pooler_login_refused" in webhook.next(level="warning", previous_level="warning")["writes"]
    assert "pgregentctl reload" in member.condition("pooler_login_refused")["hint"]
    member.reload()
    wait_logins(member)
    webhook.next(level="warning", writes="yes, on n0")

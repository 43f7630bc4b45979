"""What create-app prints for each framework works unchanged, through a migration and a switchover."""
import contextlib
import itertools
import json
import os
import re

import psycopg2
import pytest

from basics.util import wait_until
from features import frameworks
from features.drivers import BUILT, FRAMEWORKS, running_clients, wait_commits
from features.one_address import VIP, install_authorities, wait_holder
from features.poolers import NEWEST, ask
from namespaces.machines import STATE, machines_on_bridge

pytestmark = [pytest.mark.root,
              pytest.mark.skipif(os.path.exists(BUILT + ".unavailable"), reason="the drivers ARE NOT TESTED: there was no network to fetch them")]
ODD_NAME = "Shop Ü+a&b=c/d \"e' \\%41,@:;$"
# psycopg and JDBC prepare a statement on the server after its fifth execution on a connection.
COMMITS = 15
BOUND = 240


class Application:
    def __init__(self, leader, name, trusted):
        self.command = ["pgregentctl", "create-app", name.replace(",", ""), "--database", name]
        entries = json.loads(leader.ok(*self.command, "--format", "json"))["strings"]
        self.trusted, self.entries = trusted, {e["driver"]: e for e in entries}
        self.sql(frameworks.TABLES)

    def sql(self, statement):
        string = self.entries["libpq"]["direct"].replace("=postgres-ca.crt", f"={self.trusted}/postgres-ca.crt")
        with contextlib.closing(psycopg2.connect(string, connect_timeout=60)) as conn:
            conn.autocommit = True
            return ask(conn, statement)

    def texts(self, use):
        """Debian's asyncpg is too old to find the leader in a list of servers, as its note says."""
        texts = {name: self.entries[name][use] for name in FRAMEWORKS}
        return {name: text for name, text in texts.items() if not (name == "asyncpg" and "target_session_attrs" in text)}

    def migrate_with_each(self, programs, widths):
        for (name, text), width in zip(self.texts("direct").items(), widths):
            frameworks.migrate(programs[name], text, width, self.trusted)
            assert self.sql("SELECT atttypmod - 4 FROM pg_attribute WHERE attrelid = 'item'::regclass AND attname = 'name'") == [(width,)], name


def has_vip(leader):
    return json.loads(leader.ok("pgregentctl", "connect", "--format", "json"))["vip"] is not None


def set_up(first, second, pooler):
    """One application has the strings with all nodes, and one those with the virtual IP."""
    for m in (first, second):
        install_authorities(m)
        if pooler == "newest":
            m.env["PATH"] = f"{os.path.dirname(NEWEST)}:{m.env['PATH']}"
    token = first.init_cluster(*["--pooler"] * bool(pooler))
    wait_until(lambda: first.run("pgregentctl", "edit-config", "--force", "--set", "ttl=60", "--set", "retry_timeout=20").returncode == 0,
               BOUND, first.logged, every=1)
    second.join(token)
    wait_until(lambda: first.members().get(second.name, ("", ""))[1] == "streaming", BOUND, second.logged, every=1)
    listing = Application(first, ODD_NAME, first.disk + STATE)
    first.ok("pgregent", "set", "--vip", VIP)
    wait_until(lambda: has_vip(first), BOUND, "the strings have the virtual IP", every=1)
    if not pooler:
        first.ok("pgregentctl", "restart", "--rolling", "--pending", "--force")
    wait_until(lambda: any(f" {VIP}/" in m.ok("ip", "-o", "address") for m in (first, second)), BOUND, "a holder of the virtual IP", every=1)
    return listing, Application(first, ODD_NAME + "2", first.disk + STATE)


@pytest.mark.parametrize("pooler", ["installed", "newest", None])
def test_each_framework_works_through_a_migration_and_a_switchover(work, pooler):
    programs, widths = frameworks.programs(work), itertools.count(30)
    with machines_on_bridge(work, 2) as (first, second), contextlib.ExitStack() as stack:
        applications = listing, with_vip = set_up(first, second, pooler)
        assert with_vip.texts("application").keys() == with_vip.texts("direct").keys() == FRAMEWORKS
        assert FRAMEWORKS - listing.texts("direct").keys() == (set() if pooler else {"asyncpg"})
        printed = first.ok(*with_vip.command, "--driver", "rails")
        assert re.sub(r":\w+@", "@", with_vip.entries["rails"]["application"]) in printed
        assert "cannot log in as a role with a comma" in first.ok("pgregentctl", "create-app", "a,b", "--driver", "asyncpg")
        clients = []
        for app in applications:
            if pooler == "installed":
                app.sql(re.search("ALTER ROLE.*", app.entries["rails"]["note"])[0])
                wait_until(lambda: intervalstyle(app) == "iso_8601", BOUND, "the pooled connections have the role's setting")
            clients += stack.enter_context(running_clients(app.texts("application"), app.trusted, BOUND, programs))
        wait_commits(clients, COMMITS, BOUND)
        listing.migrate_with_each(programs, widths)
        wait_commits(clients, COMMITS, BOUND)

        leader = next(name for name, (role, _) in first.members().items() if role == "Leader")
        successor = second if leader == first.name else first
        wait_until(lambda: "Successfully" in first.run("pgregentctl", "switchover", "--candidate", successor.name, "--force").stdout, BOUND,
                   "a switchover", every=1)
        if not pooler:
            wait_holder([first, second], successor)
        wait_commits(clients, COMMITS, BOUND)
        for app in applications:
            app.migrate_with_each(programs, widths)
        wait_commits(clients, COMMITS, BOUND)
        # Whether a busy machine reaches a timeout of the string is a matter of time.
        assert not pooler or [(c, e) for c in clients for e in c.errors if not re.search("timeout|timed out", e)] == []
        written = {n for c in clients for n in list(c.written)}
        assert written - {n for app in applications for n, in app.sql("SELECT n FROM t")} == set()


def intervalstyle(app):
    string = app.entries["libpq"]["application"].replace("=postgres-ca.crt", f"={app.trusted}/postgres-ca.crt")
    with contextlib.closing(psycopg2.connect(string, connect_timeout=60)) as conn:
        return ask(conn, "SHOW intervalstyle")[0][0]

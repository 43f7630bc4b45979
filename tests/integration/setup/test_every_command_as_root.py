"""Root runs every command under strace, in a cluster whose application has planted functions. Root must not open, load or run anything that
the user postgres controls, and no function may run with more rights than its owner has. The programs' help gives the list of commands."""
import json
import os
import re
import shlex
import time

import pytest

from basics import servers
from basics.util import PG_USER, ROOT, give_to_pg_user, wait_until
from features.root_trace import Trace, strace
from members.program_help import actions_of, commands_of, options_of
from namespaces.machines import CONFIG, STATE, machines_on_bridge, token_in, wait_cluster, wait_voters

HOME = "/var/lib/postgresql"
OWN = "/var/lib/of-root"  # has mode 0700, and is the working directory
ANY, REFUSED = "", "!"
# Each line is run as written, and its output must match. After "!" the command may fail, but only with that output.
NEW_NODE = {
    "pgregent init --no-start --pooler --vip 10.78.0.100 --backup backup.yml": "Created the cluster",
    f"pgregent --validate-config {CONFIG}": ANY, f"pgregent --explain-config --user {PG_USER} {CONFIG}": "ttl",
    "pgregent --generate-sample-config sample/pgregent.yml": ANY, "pgregent --version": "pgregent",
    "pgregent authority authority.pem": "Wrote", "pgregent init --no-start --authority authority.pem": "already",
}
READING = {
    "pgregentctl status": "!Writes", "pgregentctl why": "node1", "pgregentctl list": "node2", f"pgregentctl -c {CONFIG} list": "node2",
    "pgregentctl events": "node1", "pgregentctl doctor": "!node1|PgBouncer", f"pgregentctl -c {CONFIG} doctor": "!node1|PgBouncer",
    "pgregentctl ui": "#login=", "pgregentctl test-notify": "!notif", "pgregentctl connect": "postgresql://", "pgregentctl show-config": "ttl",
    "pgregentctl psql -d shop -c 'SELECT count(*) + 41 FROM pg_database WHERE lower(datname::text) = current_database()'": "42",
    "pgregentctl query -d shop -f query.sql": "42", "pgregentctl health": "200", "pgregentctl report -o report.tar": "Wrote",
    "pgregentctl generate prometheus": "10.78.0.2", "pgregentctl generate alerts": "alert:", "pgregentctl generate haproxy": "node2",
    "pgregentctl generate ca": "CERTIFICATE", "pgregentctl topology": "node2", "pgregentctl history": ANY, "pgregentctl dsn": "5432",
    "pgregentctl version main": "node2", "pgregent nodes": "node2", "pgregent token list": "Expires", "pgregent set": "10.78.0.100",
    "pgregent --generate-config --dsn 'host=10.78.0.1 user=admin password=p dbname=shop options=-crole=none' generated.yml": ANY,
}
CHANGING = {
    "pgregentctl create-app blog": "blog", "pgregentctl create-app shop": "shop", "pgregent token": "pgregent join",
    "pgregent set --hostname db.example.org": ANY, "pgregent set --memory 600MB --force": ANY,
    "pgregentctl edit-config --force --apply change.yml": "changed",
    "env EDITOR=./editor pgregentctl edit-config --force": "changed", "pgregentctl reload --force main": "node2",
    "pgregentctl pause --wait": "paused", "pgregentctl resume --wait": "resumed", "pgregentctl flush main restart --force": ANY,
    "pgregentctl flush main switchover --force": "!switchover", "pgregentctl backup now": ANY,
    "pgregentctl backup list": r"\dF", "pgregentctl backup verify": ANY, "pgregentctl backup set-aside --force": "!.",
    "pgregentctl backup new-repository --force": "!.", "pgregentctl promote-cluster --force": "!.", "pgregentctl demote-cluster --force": "!.",
    f"pgregentctl -c {CONFIG} remove main": "!confirm",
}
COPY = {
    "pgregentctl restore --to latest --copy --database shop": "--copy-back", "pgregentctl psql --copy -d shop -c 'TABLE public.bait'": "1 row",
    "pgregentctl restore --copy-back public.orders --database shop": "orders", "pgregentctl restore --remove-copy --force": ANY,
}
# The cluster settles after each of these.
DISRUPTING = {
    "pgregentctl upgrade": "Success",
    "pgregentctl restart --force main node2": "Success", "pgregentctl reinit --force --wait main node2": "Success",
    "pgregentctl switchover --force --candidate node2": "Successfully", "pgregentctl failover --force --candidate node1": "Successfully",
    "pgregentctl restore --to latest --force": ANY, "pgregentctl restore --finish --force": ANY,
    f"pgregentctl pg-upgrade --check --to {servers.UPGRADE_MAJOR} --bin-dir NEW_BIN": "!of role shop could run as a superuser",
}
STOPPING = {"pgregentctl stop --force": ANY, "pgregentctl start": ANY}
JOINING = {"pgregent join TOKEN --no-start": "Start the agent"}
LEAVING = {"pgregent leave --force": "has left"}
STOPPED = {"pgregent move --address 10.78.0.11 --no-start": "10.78.0.11", f"pgregent --recover-store {CONFIG}": "!.",
           "timeout 5 pgregent --witness /etc/none.yml": "!."}
ALL = [*NEW_NODE, *READING, *CHANGING, *COPY, *DISRUPTING, *STOPPING, *JOINING, *LEAVING, *STOPPED]
# They only change what another option of the list does.
MODIFIERS = {"--format", "--ignore-listen-port", "--print", "--data-dir", "--runtime-dir"}

# A supervisor that root starts stays root. It locks its runtime files without following a link, locks the data directory, and asks the
# dead-man. It reads none of these.
OF_THE_SUPERVISOR = r"""(?x) O_NOFOLLOW.*</run/pgregent/main\.node2(/(life|lock|worker\.lock|pooler\.lock))?>$ | "/proc/self/fd/\d+"
    | ^connect.*/deadman\.sock" | O_RDONLY\|O_CLOEXEC\|O_DIRECTORY\).*</var/lib/postgresql/\d+/pgregent>$"""


def test_the_list_has_every_command():
    lines = [set(shlex.split(line)) for line in ALL]
    wanted = [{name, command, *action} for name in ("pgregent", "pgregentctl") for command in commands_of(name)
              for action in [[word] for word in actions_of(name, command)] or [[]]]
    wanted += [{"pgregent", option} for option in options_of("pgregent") if option not in MODIFIERS]
    assert len(wanted) > 50 and [words for words in wanted if not any(words <= line for line in lines)] == []


class Root:
    """Runs commands as root, and collects what they should not have done."""
    def __init__(self, work):
        self.work, self.count, self.faults, self.words, self.opened = work, 0, [], {}, set()

    def traced(self, *argv):
        self.count += 1
        prefix = f"{self.work}/trace{self.count}"
        return prefix, ["sh", "-c", f'cd {OWN} && exec "$@"', "sh", *strace(prefix), *argv]

    def judge(self, m, prefix, line, allowed="^$"):
        trace = Trace(m, prefix)
        self.opened |= trace.opened_as_root
        self.faults += [f"{line}: {call}" for call in sorted(set(trace.faults)) if not re.search(allowed, call)]

    def check_planted(self, machines, line):
        for m in machines:
            if os.path.exists(m.disk + HOME + "/ran"):
                self.faults.append(f"{line}: on {m.name} a superuser ran {m.read(HOME + '/ran')}")
                os.remove(m.disk + HOME + "/ran")

    def run(self, m, lines, machines=(), after=lambda: None):
        for line, pattern in lines.items():
            prefix, argv = self.traced(*(self.words.get(word, word) for word in shlex.split(line)))
            done = m.run(*argv)
            if done.returncode != 0 and not pattern.startswith(REFUSED) or not re.search(pattern.lstrip(REFUSED), done.stdout + done.stderr):
                self.faults.append(f"{line}: status {done.returncode}: {done.stdout[-600:]} {done.stderr[-600:]}")
            print(time.strftime("%X"), line, done.returncode, *[done.stdout[-1500:], done.stderr] * (done.returncode != 0))
            self.judge(m, prefix, line)
            after()
            self.check_planted(machines, line)


def prepare(m, work):
    m.env["PATH"] = servers.directory_of("pgbackrest-newest/usr/bin/pgbackrest") + ":" + m.env["PATH"]  # for the new major version
    m.ok("mkdir", "-m", "700", OWN)
    for name, text in {"backup.yml": f"backup: {{repository: {work}/repository}}\n", "change.yml": "loop_wait: 3\n",
                       "query.sql": "SELECT length('a'::text) + 41", "editor": '#!/bin/sh\nsed -i "s/^loop_wait.*/loop_wait: 2/" "$1"\n'}.items():
        m.write(f"{OWN}/{name}", text)
        os.chmod(f"{m.disk}{OWN}/{name}", 0o700)


def as_shop(m, password, *words):
    return m.ok("psql", "-Xq", "-v", "ON_ERROR_STOP=1", f"host={m.address} user=shop password={password} sslmode=require", *words)


def plant(m):
    password = json.loads(m.ok("pgregentctl", "create-app", "shop", "--format", "json"))["password"]
    as_shop(m, password, "-f", ROOT + "/tests/integration/lib/features/planted_code.sql")
    m.sql("CREATE ROLE admin SUPERUSER LOGIN PASSWORD 'p'")
    # The agent and the commands look into the databases that have these.
    m.ok("pgregentctl", "psql", "-d", "shop", "-c", "CREATE PUBLICATION everything", "-c",
         "CREATE SUBSCRIPTION idle CONNECTION 'host=10.78.0.1 dbname=shop user=admin password=p' PUBLICATION none "
         "WITH (connect = false, slot_name = NONE)")
    # Each kind of trap does go off for a careless superuser.
    for sql, place in {"SELECT now()": "now", "SELECT 1 + 1": r"operator \+", "SELECT FROM pg_database": "pg_database", "SELECT 'a'::name": "name",
                       "TABLE bait": "view", "SELECT 'good'::mood::pg_catalog.text": "cast"}.items():
        m.as_postgres("psql", "-Xh", "/run/postgresql", "shop", "-c", sql)
        assert re.fullmatch(f"({place}) as {PG_USER}\n", m.read(HOME + "/ran")), sql
        os.remove(m.disk + HOME + "/ran")
    return password


def let_the_agent_ask_the_publisher(m):
    """It logs in there as the subscription does, which here is a superuser in the planted database."""
    def alter(*changes):
        m.ok("pgregentctl", "psql", "-d", "shop", *[word for change in changes for word in ("-c", "ALTER SUBSCRIPTION idle " + change)])

    m.sql("ALTER ROLE admin SET log_statement = 'all'")
    alter("SET (slot_name = absent)", "ENABLE")
    wait_until(lambda: re.search("admin@shop pgregent .*pg_replication_slots", m.logged()), 90, "the agent asks for the slot", every=0.5)
    alter("DISABLE", "SET (slot_name = NONE)")


def logged_runs(machines):
    """The roles of the agent that are no superusers show only in the servers' logs."""
    texts = [m.logged() + m.run("grep", "-rhsI", "-D", "skip", "LOG: *planted code ran", "/var/lib", "--include=*.log").stdout for m in machines]
    # The temporary role of restore --copy-back has the owner's rights and no others.
    return [run for text in texts for run in re.findall(r"LOG: +planted code ran as (?!pgregent_copy_back_).*", text)]


@pytest.mark.root
def test_every_command(work):
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    root = Root(work)
    root.words["NEW_BIN"] = servers.directory_of(f"pg{servers.UPGRADE_MAJOR}/usr/lib/postgresql/{servers.UPGRADE_MAJOR}/bin/postgres")
    servers.begin_below(servers.UPGRADE_MAJOR)
    with machines_on_bridge(work, 2) as machines:
        first, second = machines
        for m in machines:
            prepare(m, work)
        try:
            run_all(root, first, second)
        finally:
            print("\n".join(root.faults))
    assert root.faults == []
    # The trace does see root's own work.
    assert {OWN + "/query.sql", OWN + "/change.yml", OWN + "/backup.yml", "/etc/pgregent"} <= root.opened


def run_all(root, first, second):
    machines = first, second
    root.run(first, NEW_NODE)
    first.write(CONFIG, re.sub(r"ttl: 8\b", "ttl: 60", first.read(CONFIG)))
    first.start("pgregent", CONFIG)
    wait_cluster([first], bound=180)
    first.ok("pgregentctl", "edit-config", "--force", "-s", "retry_timeout=20")
    password = plant(first)
    of_the_controls = logged_runs([first])
    assert of_the_controls
    root.words["TOKEN"] = token_in(first.ok("pgregent", "token"))
    root.run(second, JOINING)
    agent, argv = root.traced("pgregent", CONFIG)
    second.start(*argv)

    def settle():
        wait_cluster(machines, bound=240)
        wait_until(lambda: re.search("Writes: +yes", first.run("pgregentctl", "status").stdout), 120, "the cluster takes writes", every=1)

    settle()
    wait_until(lambda: "Recoverable from" in first.run("pgregentctl", "backup", "list").stdout, 240, "the first backup", every=1)
    let_the_agent_ask_the_publisher(first)
    root.check_planted(machines, "the agents")
    root.run(first, READING | CHANGING, machines)
    start_copy, *use_copy = COPY.items()
    root.run(first, dict([start_copy]), machines)
    as_shop(first, password, "-c", "DROP TABLE public.orders")
    root.run(first, dict(use_copy), machines)
    root.run(first, DISRUPTING, machines, settle)
    root.run(first, STOPPING, machines)
    if wait_cluster(machines, bound=240) is second:
        first.ok("pgregentctl", "switchover", "--force", "--candidate", "node1")
    settle()
    root.run(second, LEAVING, machines)
    second.agent.wait(120)
    root.judge(second, agent, "the agent", OF_THE_SUPERVISOR)
    wait_voters(first, [first], 180)
    first.terminate_agent()
    first.agent.wait(120)
    first.ok("ip", "address", "add", "10.78.0.11/24", "dev", "eth0")
    root.run(first, STOPPED, machines)
    root.faults += sorted(set(logged_runs(machines)[len(of_the_controls):]))
    assert first.ok("find", OWN, "!", "-user", "root") == "" and first.ok("find", STATE, HOME, "!", "-user", PG_USER) == ""
    assert {"report.tar", "authority.pem", "generated.yml", "sample"} <= set(os.listdir(first.disk + OWN))

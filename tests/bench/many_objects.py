#!/usr/bin/python3
"""What the agent costs an idle primary with many databases, roles, connections and slots, beside an empty one.

Both clusters have three nodes of pgregent init --pooler, and run at the same time. Each idle connection has TLS and a role of its own.
Autovacuum is off, so that each process of PostgreSQL that ends was a session of an agent. Afterwards pgregentctl status runs repeatedly.
Root is needed, and 8 GB in TMPDIR. The exit status is 1 if the aim is missed, or if status does not say "Writes: yes"."""
import argparse
import base64
import collections
import contextlib
import hashlib
import hmac
import json
import os
import pathlib
import resource
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, os.path.join(ROOT, "tests", "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
import cpu_time  # noqa: E402
from basics.util import PG_USER, wait_until  # noqa: E402
from namespaces.machines import PASSWORD, Machine, connect, leader_key, machines_on_bridge, wait_cluster, wait_voters  # noqa: E402

DATABASES, ROLES, CONNECTIONS, SLOTS = 300, 2000, 1000, 200
AIM_PERCENT = 2
# The agent opens each database once in this time, so a shorter measurement overstates the short sessions.
PERIOD_MINUTES = 10
# A status request makes the agent open each database, unless it has done so within this time.
RECENT_S = 30
STATUS_CALLS = 20
AGENT, STANDING, SHORT = "the agent's processes", "standing sessions", "short sessions, with the postmaster"


def script(m: Machine, lines: list[str]) -> None:
    m.ok("setpriv", "--reuid", PG_USER, "psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-h", "/run/postgresql", stdin="\n".join(lines))


def start_cluster(machines: list[Machine], ttl: int | None, **parameters: object) -> Machine:
    first = machines[0]
    token = first.init_cluster("--pooler")
    wait_cluster([first])
    first.ok("pgregentctl", "edit-config", "--force", "--pg=autovacuum=off",
             *([f"--set=ttl={ttl}", f"--set=retry_timeout={ttl // 3}"] if ttl else []),
             *(f"--pg={name}={value}" for name, value in parameters.items()))
    if parameters:
        wait_until(lambda: first.sql("SELECT 1 FROM pg_settings WHERE pending_restart"), 60, "a restart is pending", every=0.5)
        first.ok("pgregentctl", "restart", "main", "--force")
    for m in machines[1:]:
        m.join(token)
    wait_voters(first, machines, 300)
    return wait_cluster(machines, "Quorum Standby", 300)


def quick_verifier() -> str:
    """With the usual 4,096 iterations of SCRAM, the logins would take most of the setup's time."""
    salt = os.urandom(16)
    client, server = (hmac.digest(hashlib.pbkdf2_hmac("sha256", PASSWORD.encode(), salt, 1), key, "sha256") for key in (b"Client Key", b"Server Key"))
    return "SCRAM-SHA-256$1:%s$%s:%s" % tuple(base64.b64encode(part).decode() for part in (salt, hashlib.sha256(client).digest(), server))


def grow(leader: Machine, stack: contextlib.ExitStack) -> None:
    verifier = quick_verifier()
    script(leader, ["BEGIN;", *(f"CREATE ROLE role{n} LOGIN PASSWORD '{verifier}';" for n in range(ROLES)), "COMMIT;"])
    without_wal = " STRATEGY file_copy" * (int(leader.sql("SHOW server_version_num")) >= 150000)
    for first in range(0, DATABASES, 20):
        script(leader, [f"CREATE DATABASE tenant{n}{without_wal};" for n in range(first, first + 20)])
    script(leader, [f"\\connect tenant{n}\nSELECT pg_create_logical_replication_slot('slot{n}', 'pgoutput');" for n in range(SLOTS)])
    leader.sql("VACUUM ANALYZE")
    for n in range(CONNECTIONS):
        session = stack.enter_context(connect([leader], user=f"role{n}", dbname=f"tenant{n % DATABASES}", connect_timeout=60))
        session.cursor().execute("SELECT 1")


def agent_sessions(leader: Machine) -> dict[str, str]:
    """The other members' sessions on this server count too, and so do those that the checks make the poolers open."""
    rows = leader.sql("SELECT pid, application_name FROM pg_stat_activity WHERE backend_type = 'client backend' AND usename !~ '^role'"
                      " AND pid <> pg_backend_pid()")
    return dict(row.split("|") for row in rows.splitlines())


def used_ms(leader: Machine) -> collections.Counter[str]:
    """A standing session that ends moves to the short ones with all of its time, so the sum stays right."""
    sessions, programs = agent_sessions(leader), cpu_time.by_program_ms(leader)
    used = collections.Counter({AGENT: programs["pgregent"], "embedded etcd": programs["etcd"], "PgBouncer": programs["pgbouncer"]})
    postmaster = next(pathlib.Path(leader.disk, "var/lib").rglob("postmaster.pid")).read_text().split()[0]
    for process in cpu_time.processes(leader):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if process.name == postmaster:
                used[SHORT] += cpu_time.own_ms(process) + cpu_time.ended_children_ms(process)
            elif process.name in sessions:
                used.update(dict.fromkeys((STANDING, "    " + (sessions[process.name] or "of a pooler")), cpu_time.own_ms(process)))
    return used


def databases_are_left_alone(leader: Machine) -> bool:
    query = "SELECT sum(xact_commit) FROM pg_stat_database WHERE datname ~ '^tenant'"
    before = leader.sql(query)
    time.sleep(RECENT_S + 1)
    return leader.sql(query) == before


def measure(leaders: dict[str, Machine], minutes: float) -> float:
    """Returns the highest cost, in percent of a core."""
    keys = [leader_key(m) for m in leaders.values()]
    before = [(used_ms(m), time.monotonic()) for m in leaders.values()]
    # This starts the period, so that the measurement has exactly one pass through the databases.
    for m in leaders.values():
        m.run("pgregentctl", "status")
    time.sleep(minutes * 60)
    rates = [{part: (ms - was[part]) * 60 / (time.monotonic() - began) for part, ms in used_ms(m).items()}
             for m, (was, began) in zip(leaders.values(), before)]
    assert keys == [leader_key(m) for m in leaders.values()], "a leader has lost its key; on a busy machine, use --ttl"
    print(f"{'CPU ms a minute on the leader':45}" + "".join(f"{name:>10}" for name in leaders))
    for part in (AGENT, STANDING, *sorted(p for p in rates[-1] if p.startswith(" ")), SHORT, "embedded etcd", "PgBouncer"):
        print(f"{part:45}" + "".join(f"{rate.get(part, 0):10.0f}" for rate in rates))
    percents = [(rate[AGENT] + rate[STANDING] + rate[SHORT]) / 600 for rate in rates]
    print(f"{'the agent and its sessions, % of a core':45}" + "".join(f"{percent:10.2f}" for percent in percents))
    print(f"load average: {os.getloadavg()[1]:.1f}", flush=True)
    return max(percents)


def writes_are_known(leader: Machine) -> bool:
    answers = []
    for _ in range(STATUS_CALLS):
        answers.append(json.loads(leader.run("pgregentctl", "status", "--format", "json").stdout)["health"]["writes"])
        time.sleep(0.5)
    for text, count in collections.Counter(answer["text"] for answer in answers).items():
        print(f"{count} of {STATUS_CALLS} calls of status on the large cluster: Writes: {text}")
    return all(answer["ok"] for answer in answers)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=PERIOD_MINUTES)
    parser.add_argument("--ttl", type=int, help="instead of the one that init sets; for a busy machine")
    args = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with contextlib.ExitStack() as stack:
        machines = stack.enter_context(machines_on_bridge(stack.enter_context(tempfile.TemporaryDirectory(prefix="pgregent-many.")), 6))
        large = start_cluster(machines[:3], args.ttl, max_connections=CONNECTIONS + 200, max_replication_slots=SLOTS + 20)
        grow(large, stack)
        small = start_cluster(machines[3:], args.ttl)
        wait_until(lambda: databases_are_left_alone(large), 600, "the agent has finished with the new databases")
        print(f"measuring for {args.minutes} minutes", flush=True)
        percent = measure({"small": small, "large": large}, args.minutes)
        assert large.sql("SELECT count(*), (SELECT count(plugin) FROM pg_replication_slots) FROM pg_stat_activity"
                         " WHERE usename ~ '^role'") == f"{CONNECTIONS}|{SLOTS}", "connections or slots were lost"
        return 0 if writes_are_known(large) and percent < AIM_PERCENT else 1


if __name__ == "__main__":
    sys.exit(main())

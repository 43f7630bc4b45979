"""Every command and option that only reads, of both programs, on the cluster that README recommends: as root and as postgres, on the
leader and on a replica. The programs' help gives the list, so a new command or option must get a place in READS or in CHANGES."""
import concurrent.futures
import json
import os
import re
import shlex

import pytest

from basics.util import PG_USER, give_to_pg_user, wait_until
from features.one_address import VIP, install_authorities
from members.program_help import actions_of, commands_of, options_of
from namespaces.machines import CONFIG, PASSWORD, create_application, leader_key, machines_on_bridge, wait_cluster, wait_voters

NAME = "db.example.org"
# Each line, and a pattern for its output. EACH stands for every value that the help allows for the option before it, and FILE for a new
# file. A line that repeats is read up to the pattern. Standard input has the password of the role app.
READS = {
    "pgregentctl status --format EACH --group 0": "node3", "pgregentctl status --watch": "Writes: +yes",
    "pgregentctl status --interval 1s": "Writes: +yes",
    "pgregentctl why --format EACH --group 0": "node1", "pgregentctl why --format EACH --member node2 --cluster main": "streaming",
    "pgregentctl why --format EACH X45": "bootstrap",
    "pgregentctl list --format EACH --extended --group 0": "node3", "pgregentctl list --timestamp -W": "node3", "pgregentctl list --watch 1": "node3",
    "pgregentctl topology --format EACH --group 0": "node3", "pgregentctl topology -W": "node3", "pgregentctl topology --watch 1": "node3",
    "pgregentctl events --format EACH --since 1h --group 0": "node3",
    "pgregentctl doctor --format EACH --group 0": "PgBouncer|node1|findings",
    "pgregentctl ui --format EACH --duration 5min": "https://.*#login=",
    "pgregentctl connect --format EACH --timeout 2min --group 0": NAME, "pgregentctl connect --driver EACH": NAME,
    "pgregentctl connect --for EACH": "postgresql://", "pgregentctl connect --proxy 127.0.0.1": "@127.0.0.1:5002/",
    "pgregentctl query --command 'SELECT 6 * 7 AS n' --format json --group 0": '"n": 42',
    "pgregentctl query --command 'SELECT 6, 7' --role EACH --delimiter /": "6/7",
    "pgregentctl query --file /etc/recovery.sql --member node3": "True",
    "pgregentctl query --command 'SELECT current_user' --username app --password --dbname postgres": "\napp",
    "pgregentctl query --command 'SELECT 6 * 7' -W": "^42", "pgregentctl query --command 'SELECT 6 * 7' --watch 1": "^42",
    "pgregentctl psql --command 'SELECT 6 * 7, pg_is_in_recovery()' --dbname template1 --group 0": r"42 \| f",
    "pgregentctl psql --member node3 -- -Atc 'SELECT pg_is_in_recovery()'": "^t",
    "pgregentctl show-config --format EACH --group 0": "loop_wait",
    "pgregentctl backup list --format EACH": r"\d{8}-\d{6}F", "pgregentctl backup list --member node3": "Recoverable from",
    "pgregentctl restore --format EACH": 'no restore|"restore": null',
    "pgregentctl pg-upgrade --format EACH": 'no major upgrade|"upgrade": null',
    "pgregentctl generate prometheus --ca-file /etc/ca.crt --group 0": "10.78.0.3", "pgregentctl generate alerts": "alert:",
    "pgregentctl generate haproxy --bind 127.0.0.1": "bind 127.0.0.1:5002", "pgregentctl generate ca": "BEGIN CERTIFICATE",
    "pgregentctl health --format EACH": "200", "pgregentctl health readiness": "200",
    "pgregentctl report --output FILE --group 0": "scratch",
    "pgregentctl history --format EACH --group 0": "", "pgregentctl dsn --format EACH --member node2 --group 0": "10.78.0.2",
    "pgregentctl dsn --role EACH": "port=5432",
    "pgregentctl version --format EACH": "4.1", "pgregentctl version --format EACH node2 --group 0": "node2",
    f"pgregentctl --config-file {CONFIG} status": "Writes: +yes", f"pgregentctl --config-file {CONFIG} --insecure version main": "node3: Patroni",
    f"pgregentctl --config-file {CONFIG} --dcs-url raft://10.78.0.2:2222 list": "node3",
    "pgregent nodes --format EACH": "node3", f"pgregent nodes --config {CONFIG}": "node3",
    "pgregent token list --format EACH": "[0-9a-z]{8}", f"pgregent token list --config {CONFIG}": "Expires",
    "pgregent set --format EACH": VIP, f"pgregent set --config {CONFIG}": NAME,
    f"pgregent authority FILE --config {CONFIG}": "Wrote",
    "pgregent --version": "pgregent", "pgregent --version --format json": "pgregent",
    f"pgregent --validate-config --ignore-listen-port {CONFIG}": "", f"pgregent --validate-config --ignore-listen-port --print {CONFIG}": "scope",
    f"pgregent --explain-config {CONFIG}": "ttl += 60", f"pgregent --explain-config --format json --user {PG_USER} {CONFIG}": '"key": "ttl"',
    "pgregent --generate-sample-config": "scope",
    "pgregent --generate-config --dsn 'host=10.78.0.1 user=admin dbname=postgres password=" + PASSWORD + "'": "scope",
}
# A primary cluster has no such member.
NOT_THERE = {"standby-leader"}
# The actions and options that change something, or that belong to a command which does. --dir is for nodes that were made with it.
NODE = "--name --address --port --rest-port --raft-port --data-dir --wal-dir --memory --bin-dir --socket-dir --user --foreground --no-start " \
       "--config --dir"
CHANGES = {
    "pgregentctl ui": "--logout", "pgregentctl create-app": "--database --new-password --password-file --driver --proxy --format",
    "pgregentctl test-notify": "--group --format",
    "pgregentctl edit-config": "--group --force --quiet --set --pg --apply --replace --add-hba --remove-hba",
    "pgregentctl restart": "--group --force --role --any --pending --pg-version --scheduled --timeout --rolling --all --allow-fewer-standbys "
                           "--allow-slot-loss --step-timeout --terminate-transactions",
    "pgregentctl reload": "--group --force --role",
    "pgregentctl switchover": "--group --force --leader --candidate --allow-slot-loss --terminate-transactions --scheduled",
    "pgregentctl failover": "--group --force --candidate",
    "pgregentctl reinit": "--group --force --from-leader --from-remote --wait",
    "pgregentctl stop": "--force --timeout", "pgregentctl start": "--without-leader --timeout",
    "pgregentctl pause": "--group --wait", "pgregentctl resume": "--group --wait",
    "pgregentctl flush": "restart switchover --group --force --role",
    "pgregentctl backup": "now verify new-repository set-aside --type --force",
    "pgregentctl restore": "--force --to --timeline --check --undo --finish --copy --database --member --copy-back --remove-copy",
    "pgregentctl psql": "--copy",
    "pgregentctl pg-upgrade": "--force --terminate-transactions --to --check --keep --bin-dir --timeout --skip-trial "
                              "--archive-ready --keep-extensions --back --finish",
    "pgregentctl upgrade": "--all", "pgregentctl promote-cluster": "--group --force",
    "pgregentctl demote-cluster": "--group --force --host --port --restore-command --primary-slot-name --discard-commits",
    "pgregentctl remove": "--group --format",
    "pgregent": "--witness --recover-store --data-dir --runtime-dir",
    "pgregent init": NODE + " --cluster --adopt --restart --replace-certificate --vip --hostname --pooler --fast-failover --backup --standby-of "
                            "--from-backup --from-stanza --from-version --authority --to --timeline --expires --locale --notify",
    "pgregent join": NODE + " --witness", "pgregent token": "--expires --dir",
    "pgregent set": "--vip --hostname --certificate --pooler --no-pooler --backup --notify --memory --force --dir",
    "pgregent authority": "--dir", "pgregent nodes": "--dir",
    "pgregent move": "--address --foreground --no-start --config --dir", "pgregent leave": "--site --force --config --dir",
}


def split(line):
    """The program, its command or "", the words before the command, and those after it."""
    name, *words = shlex.split(line)
    at = next((i for i, word in enumerate(words) if word in commands_of(name)), len(words))
    return name, "".join(words[at:at + 1]), words[:at], words[at + 1:]


def test_each_command_and_option_is_classified():
    known = {place: set(words.split()) for place, words in CHANGES.items()}
    for line in READS:
        name, command, before, after = split(line)
        known.setdefault(name, set()).update(before)
        known.setdefault(f"{name} {command}".strip(), set()).update(after)
    missing = []
    for name in ("pgregent", "pgregentctl"):
        assert len(commands_of(name)) >= 8
        for command in ["", *commands_of(name)]:
            place = f"{name} {command}".strip()
            offered = [*options_of(name, command), *actions_of(name, command)]
            missing += [place] if place not in known else [f"{place} {word}" for word in offered if word not in known[place]]
    assert not missing, "add these to READS or to CHANGES"


def expand(line):
    words = shlex.split(line)
    if "EACH" not in words:
        return [words]
    at = words.index("EACH")
    values = options_of(*split(line)[:2])[words[at - 1]]
    assert values, line
    return [words[:at] + [value] + words[at + 1:] for value in values if value not in NOT_THERE]


def fault_of(m, user, words, pattern, scratch):
    """What is wrong with this run; None if nothing is."""
    become = [] if user == "root" else ["setpriv", "--reuid", user, "--regid", user, "--init-groups"]
    repeats = {"-W", "--watch", "--interval"} & set(words)
    argv = [scratch if word == "FILE" else word for word in words]
    if repeats:
        argv = ["sh", "-c", f"timeout 90 {shlex.join(argv)} | grep -E -m 2 {shlex.quote(pattern)}"]
    done = m.run(*become, *argv, stdin=PASSWORD + "\n")
    # For these two, 1 means a warning; Debian's own etcd and PgBouncer get one.
    good = done.returncode in ((0, 1) if {"status", "doctor"} & set(words) and not repeats else (0,))
    good = good and re.search(pattern, done.stdout) and not re.search(r"(?m)^Error|Permission denied|ERROR[,:]", done.stdout + done.stderr)
    good = good and (not repeats or len(done.stdout.splitlines()) == 2)
    if good and "json" in words:
        try:
            json.loads(done.stdout)
        except ValueError:
            good = False
    return None if good else f"{user}@{m.name}: {shlex.join(words)}: status {done.returncode}: {done.stdout[-400:]} {done.stderr[-400:]}"


def state_of(machines):
    first = machines[0]
    return (leader_key(first), first.ok("pgregentctl", "show-config"), first.ok("pgregent", "set"), first.ok("pgregent", "token", "list"),
            [(m.read(CONFIG), m.sql("SELECT pg_postmaster_start_time()"), m.ok("find", "/var/lib/pgregent/pgregent", "/var/lib/postgresql/",
                                                                               "-ignore_readdir_race", "!", "-user", PG_USER)) for m in machines])


@pytest.mark.root
def test_each_reading_command_on_the_recommended_cluster(work):
    for folder in ("repository", "scratch"):
        os.mkdir(f"{work}/{folder}")
        give_to_pg_user(f"{work}/{folder}")
    with machines_on_bridge(work, 3) as machines:
        first, second, third = machines
        for m in machines:
            install_authorities(m)
            m.write("/etc/hosts", f"127.0.0.1 localhost\n{m.address} {m.name}\n{VIP} {NAME}\n")
            m.write("/etc/recovery.sql", "SELECT pg_is_in_recovery()")
        token = first.init_cluster("--vip", VIP, "--hostname", NAME, "--pooler", "--backup", work + "/repository")
        create_application(wait_cluster([first]))
        first.sql(f"CREATE ROLE admin SUPERUSER LOGIN PASSWORD '{PASSWORD}'")
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
        for m in (second, third):
            m.join(token)
        assert wait_cluster(machines, "Quorum Standby", 180) is first
        wait_voters(first, machines, 180)
        wait_until(lambda: "Recoverable from" in first.run("pgregentctl", "backup", "list").stdout, 180, "the first backup", every=1)
        wait_until(lambda: re.search("Writes: +yes", first.run("pgregentctl", "status").stdout), 90, "the poolers serve", every=1)

        before = state_of(machines)
        runs = [(m, user, words, pattern) for line, pattern in READS.items() for words in expand(line)
                for m in (first, second) for user in ("root", PG_USER)]
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            faults = list(pool.map(lambda n: fault_of(*runs[n], f"{work}/scratch/{n}"), range(len(runs))))
        assert not any(faults), "\n".join(filter(None, faults))
        assert state_of(machines) == before

        # A condition of all members is printed once, and stays one for each member in JSON.
        first.ok("pgregentctl", "edit-config", "--force", "-p", "max_files_per_process=1001")
        wait_until(lambda: re.search(r"node1, node2, node3: .*max_files_per_process", second.run("pgregentctl", "status").stdout), 90,
                   lambda: second.run("pgregentctl", "status").stdout, every=1)
        conditions = json.loads(second.run("pgregentctl", "status", "--format", "json").stdout)["conditions"]
        assert sum("max_files_per_process" in c["message"] for c in conditions) == 3

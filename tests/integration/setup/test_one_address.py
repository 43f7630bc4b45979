"""The virtual IP, the pooler, the names and the shared settings of a cluster of pgregent init, as an application on a fourth host sees them."""
import json
import os
import re
import shutil

import psycopg2
import pytest

from basics.util import give_to_pg_user, wait_until
from features.one_address import VIP, AddressLog, Application, holders, install_authorities, printed_string, wait_holder, wait_renewal
from features.short_lease import wait_short_lease
from namespaces.machines import CONFIG, STATE, connect, create_application, machines_on_bridge, three_commands, wait_cluster, wait_ok
from namespaces.own_network import ip

pytestmark = pytest.mark.root
NETWORK_CAPABILITIES = 1 << 12 | 1 << 13


@pytest.fixture
def machines(work):
    with machines_on_bridge(work, 3) as all_three:
        for m in all_three:
            install_authorities(m)
        yield all_three


def conditions(m):
    return {(c["name"], c["member"]): c["message"] for c in json.loads(m.run("pgregentctl", "status", "--format", "json").stdout)["conditions"]}


def switch_over_at_once(machines, leader):
    successor = next(m for m in machines if m is not leader)
    assert "Successfully" in leader.ok("pgregentctl", "switchover", "--candidate", successor.name, "--force")
    return successor


def switch_over(machines, leader):
    wait_ok(leader)
    return switch_over_at_once(machines, leader)


def refusal(machines, **how):
    try:
        with connect(machines, target_session_attrs="any", **how):
            return ""
    except psycopg2.OperationalError as e:
        return str(e)


def with_network_capabilities(m, which):
    """The programs that have one of the two in that set, apart from the test's own."""
    found = re.findall(rf"Name:\t(.*)\n{which}:\t(\w+)", m.ok("sh", "-c", f"grep -shE '^(Name|{which}):' /proc/[0-9]*/status; true"))
    return {name for name, bits in found if int(bits, 16) & NETWORK_CAPABILITIES} - {"sh", "grep", "ip"}


def test_three_commands_with_all_options(machines):
    first, log = machines[0], AddressLog()
    for m in machines:
        log.watch(m)
    token = first.init_cluster("--vip", VIP, "--hostname", "db.example.org", "--pooler", "--memory", "1GB", "--wal-dir", "/var/lib/wal")
    assert "postgresql://USER@db.example.org:6432/" in first.printed() and "shared_buffers 256MB" in first.printed()
    machines[1].join(token, "--wal-dir", "/var/lib/log")
    machines[2].join(token)
    leader = wait_cluster(machines, "Quorum Standby")
    assert [m.sql("SHOW shared_buffers") for m in machines] == ["256MB", "128MB", "128MB"]
    assert [m.run("readlink", m.sql("SHOW data_directory") + "/pg_wal").stdout for m in machines] == ["/var/lib/wal\n", "/var/lib/log\n", ""]
    create_application(leader)
    wait_ok(leader)
    assert f"Virtual IP: {VIP} on node1 (eth0)" in leader.ok("pgregentctl", "status")
    old_pgbouncer = int(re.search(r"PgBouncer 1\.(\d+)", first.ok("pgbouncer", "--version"))[1]) < 21
    for output in (first.printed() + first.logged(), leader.run("pgregentctl", "doctor").stdout):
        assert ("cannot serve prepared statements" in output) == old_pgbouncer, output
    assert with_network_capabilities(first, "CapEff") == {"pgregent-vip"}
    assert with_network_capabilities(first, "CapPrm") == {"pgregent", "pgregent-vip"}

    pooled = {"hostaddr": VIP, "port": 6432}
    for name in (VIP, "db.example.org", "node1"):
        assert refusal(machines, host=name, **pooled) == ""
    assert "does not match" in refusal(machines, host="other.example.org", **pooled)
    assert "SSL required" in refusal(machines, host=VIP, sslmode="disable", **pooled)
    assert "FATAL" in refusal(machines, host=VIP, dbname="mistyped", **pooled)

    with Application(printed_string(leader)) as app:
        app.wait_commit()
        leader = switch_over(machines, leader)
        app.wait_commit()
        assert app.errors == [] and holders(machines) == [first]
        # The holder is a replica now, and then the leader.
        for lost in (first, leader):
            wait_cluster(machines, "Quorum Standby")
            wait_ok(leader)
            lost.power_off()
            app.wait_commit()
            lost.power_on()
            log.watch(lost)
            lost.start("pgregent", CONFIG)
    leader = wait_cluster(machines, "Quorum Standby")
    assert holders(machines) == [leader] and len({s[0] for s in log.spans}) >= 2 and log.overlaps() == []

    # Behind the pooler PostgreSQL sees only the nodes' addresses.
    patch = {"postgresql": {"pg_hba": ["host all app 10.78.0.254/32 reject"] + rules_of(leader)}}
    leader.ok("pgregentctl", "edit-config", "--force", "--apply", "-", stdin=json.dumps(patch))
    wait_until(lambda: "login rejected" in refusal(machines, host=VIP, **pooled), 30, lambda: refusal(machines, host=VIP, **pooled), every=0.5)


def rules_of(m):
    return re.findall(r"^ *- ((?:hostssl|local) .*)$", m.ok("pgregentctl", "show-config"), re.M)


def test_fifty_databases_leave_connections_free(machines):
    token = machines[0].init_cluster("--pooler")
    for m in machines[1:]:
        m.join(token)
    leader = wait_cluster(machines, "Quorum Standby")
    create_application(leader)
    names = [f"db{n}" for n in range(50)]
    leader.as_postgres("psql", "-Xq", "-h", "/run/postgresql", *(word for name in names for word in ("-c", f"CREATE DATABASE {name}")))
    for m in machines:
        wait_until(lambda: refusal(machines, host=m.address, port=6432, dbname=names[-1]) == "", 60, "the pooler knows the last database", every=0.5)
        for name in names:
            with connect(machines, host=m.address, port=6432, dbname=name) as conn:
                conn.cursor().execute("SELECT 1")
    assert 150 <= int(leader.sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'")) <= 180
    assert refusal([leader]) == ""


def test_each_part_is_added_to_a_running_cluster(machines, work):
    first, second, third = machines
    leader = three_commands(machines)
    create_application(leader)
    for words, reason in [(("--vip", "10.78.0.100/24"), "without a prefix length"), (("--vip", "10.99.0.1"), "no interface"),
                          (("--vip", "10.78.0.254"), "02:78:00:00:00:fe answers"), (("--vip", first.address), "in use"),
                          (("--vip", VIP, "vip.interface=eth9"), "no such interface"), (("--hostname", "a_b"), "host names"),
                          (("pooler.drain_timeout=3",), "also give --pooler"), (("--pooler", "pooler.drain_timout=3"), "drain_timeout"),
                          (("--pooler", "pooler.drain_timeout=999"), "1 to 60 s"), (("--backup", "/nowhere"), "postgres cannot write")]:
        done = first.run("pgregent", "set", *words)
        assert done.returncode == 1 and reason in done.stderr, (words, done.stderr)
    os.makedirs(work + "/repository/backup/main")
    give_to_pg_user(work + "/repository")
    open(work + "/repository/backup/main/backup.info", "w").close()
    assert "of another cluster" in first.run("pgregent", "set", "--backup", work + "/repository").stderr
    shutil.rmtree(work + "/repository/backup")
    assert "settings" not in first.registry()

    # A node that is down gets the settings when it returns.
    second.write("/etc/backup.yml", f"backup: {{repository: {work}/repository, cipher_pass: never-shown}}\n")
    third.power_off()
    done = second.run("pgregent", "set", "--vip", VIP, "--hostname", "db.example.org", "--backup", "/etc/backup.yml")
    assert done.returncode == 1 and "not applied after 20 s on: node3." in done.stderr and "restart --rolling" in done.stdout
    third.reboot()
    wait_cluster(machines, "Quorum Standby")
    wait_until(lambda: ("vip_not_listened_on", "node2") in conditions(first), 30, lambda: conditions(first), every=1)
    first.ok("pgregentctl", "restart", "main", "--rolling", "--force")
    leader = wait_cluster(machines, "Quorum Standby")
    wait_holder(machines, leader)
    wait_ok(leader)
    assert refusal(machines, host="db.example.org", hostaddr=VIP) == ""
    assert "never-shown" not in done.stdout + first.ok("pgregent", "set") + first.ok("pgregentctl", "show-config") + third.logged()
    assert "pgregent-backup" in third.sql("SHOW archive_command")

    # Without the pooler the address follows the leader.
    with Application(printed_string(leader)) as app:
        app.wait_commit()
        leader = switch_over(machines, leader)
        app.wait_commit(20)
    assert holders(machines) == [leader]

    assert "vip.follows=pooler" in first.ok("pgregent", "set", "--pooler", "pooler.drain_timeout=5")
    wait_until(lambda: refusal(machines, host=VIP, port=6432) == "", 60, lambda: refusal(machines, host=VIP, port=6432), every=0.5)
    third.write(CONFIG, third.read(CONFIG) + "pooler: {drain_timeout: 9}\nvip: {interface: eth0}\n")
    third.ok("pgregentctl", "reload", "main", "node3", "--force")
    wait_until(lambda: "pooler.drain_timeout" in conditions(first).get(("shared_setting_overridden", "node3"), ""), 30, "the condition", every=1)
    first.ok("pgregent", "set", "--vip", "none")
    wait_until(lambda: holders(machines) == [], 10, "the address is removed")

    # This file's section is incomplete without the shared one.
    done = first.run("pgregent", "set", "--no-pooler")
    assert done.returncode == 1 and "on: node3." in done.stderr and ("config_file_invalid", "node3") in conditions(first)


def verify_interval(m):
    return re.search(r"(?m)^backup.verify_interval += (\w+) +([^;]+)", m.ok("pgregent", "--explain-config", CONFIG)).groups()


def test_the_backup_of_init_is_changed_once(machines, work):
    os.makedirs(work + "/repository")
    give_to_pg_user(work + "/repository")
    first, second, third = machines
    token = first.init_cluster("--backup", work + "/repository")
    second.join(token)
    wait_cluster(machines[:2])
    assert "no longer applies" in first.ok("pgregent", "set", "backup.verify_interval=3d")
    third.join(token)
    wait_cluster(machines, "Quorum Standby")
    assert "verify_interval: 7d" in second.read(CONFIG) and "backup" not in third.read(CONFIG).replace("basebackup", "")
    for m in machines:
        assert verify_interval(m) == ("259200", "pgregent set")
    wait_ok(first)

    # PostgreSQL starts with archiving, although the node has lost its copy of the settings.
    os.remove(third.disk + STATE + "/shared.json")
    assert verify_interval(third) == ("259200", "pgregent set")
    wait_until(lambda: os.path.exists(third.disk + STATE + "/shared.json"), 30, "the file is written again")
    third.ok("pgregent", "leave", "--force")
    wait_until(lambda: "settings" not in third.registry() and not os.path.exists(third.disk + STATE + "/shared.json"), 30, "the settings are deleted")


@pytest.mark.parametrize("address", [VIP, "fd00:78::100"])
def test_the_address_never_outlives_its_lease(machines, address):
    """The agents run as the packaged unit runs them: as postgres, with two ambient capabilities."""
    unit = ["setpriv", "--reuid", "postgres", "--regid", "postgres", "--init-groups", "--inh-caps", "+net_admin,+net_raw",
            "--ambient-caps", "+net_admin,+net_raw", "pgregent", CONFIG]
    log, first = AddressLog(address), machines[0]
    ip("address", "add", "fd00:78::254/64", "dev", "switch", "nodad")
    for m in machines:
        m.ok("ip", "address", "add", f"fd00:78::{m.number}/64", "dev", "eth0", "nodad")
        log.watch(m)
        if m is first:
            token = re.search(r"pgr1\w+", m.ok("pgregent", "init", "--vip", address, "--no-start")).group()
        else:
            m.ok("pgregent", "join", token, "--no-start")
        m.ok("install", "-d", "-o", "postgres", "/run/pgregent")
        m.start(*unit)
    leader = wait_cluster(machines, "Quorum Standby")
    create_application(leader)
    wait_ok(leader)

    def helper():
        return leader.run("pgrep", "-x", "pgregent-vip").stdout.strip()

    with Application(printed_string(leader)) as app:
        app.wait_commit()
        # No helper's end, and no upgrade, takes the address away.
        for command in (("pkill", "-KILL", "-x", "pgregent-vip"), ("pkill", "-STOP", "-x", "pgregent-vip"),
                        ("pkill", "-KILL", "-x", "pgregent-worker"), ("pgregentctl", "upgrade")):
            wait_short_lease(leader, 2)
            before = helper()
            leader.ok(*command)
            wait_until(lambda: helper() not in ("", before), 30, f"a new pgregent-vip after {command}")
            wait_renewal(leader, address)
        assert app.errors == [] and len(log.spans) == 1
        assert with_network_capabilities(leader, "CapEff") == with_network_capabilities(leader, "CapAmb") == {"pgregent-vip"}

        # The machine keeps running, so only the kernel can remove the address.
        former = leader
        former.ok("pkill", "-KILL", "^pgregent")
        # PostgreSQL is killed when the agent's processes have finished exiting, and commits under its lease until then.
        wait_until(lambda: app.errors, 30, "the session on the former leader has ended")
        app.wait_commit()
        assert holders(machines, address) not in ([], [former])
        former.start(*unit)
        leader = wait_cluster(machines, "Quorum Standby")

        # Another machine has taken the address meanwhile.
        wait_ok(leader)
        ip("address", "add", address, "dev", "switch", *(["nodad"] if ":" in address else []))
        wait_until(lambda: ("vip_conflict", leader.name) in conditions(leader), 30, lambda: conditions(leader), every=1)
        leader = switch_over_at_once(machines, leader)
        wait_until(lambda: "02:78:00:00:00:fe" in conditions(leader).get(("vip_fails", leader.name), ""), 30, lambda: conditions(leader), every=1)
        assert holders(machines, address) == []
        ip("address", "delete", f"{address}/{128 if ':' in address else 32}", "dev", "switch")
        wait_holder(machines, leader, address)
        app.wait_commit()
    assert log.overlaps() == []


def test_missing_capabilities_are_named(machines):
    m = machines[0]
    m.ok("pgregent", "init", "--vip", VIP, "--no-start")
    m.ok("install", "-d", "-o", "postgres", "/run/pgregent")
    m.start("setpriv", "--reuid", "postgres", "--regid", "postgres", "--init-groups", "pgregent", CONFIG)
    wait_cluster([m])
    wait_until(lambda: {("vip_fails", "node1"), ("vip_not_served", "node1")} <= conditions(m).keys(), 30, lambda: conditions(m), every=1)
    assert "CAP_NET_ADMIN" in conditions(m)["vip_fails", "node1"] and "Writes:     yes" not in m.run("pgregentctl", "status").stdout

"""From the installed packages to a cluster and back, on a Debian with systemd whose own servers run."""
import json
import pathlib
import re
import subprocess

import pytest

from basics.util import ROOT, wait_until
from namespaces.booted import NETWORK, booted_machines
from namespaces.debian import build_package, forget_apt_sources, installed_major, start_main_cluster, start_servers

pytestmark = pytest.mark.root
MAJOR = installed_major()
CLUSTER = f"postgresql@{MAJOR}-main"
INIT = ("pgregent", "init", "--memory", "256MB")
VIP = NETWORK + ".10"
USES = [
    ("postgres", "CREATE DATABASE shop", "DROP DATABASE shop", "it has a database"),
    ("postgres", "CREATE TABLE t ()", "DROP TABLE t", "it has tables"),
    ("template1", "CREATE TABLE t ()", "DROP TABLE t", "it has tables"),
    ("postgres", "SELECT lo_create(7)", "SELECT lo_unlink(7)", "other objects"),
    ("postgres", "CREATE ROLE app", "DROP ROLE app", "it has a role"),
    ("postgres", "ALTER ROLE postgres PASSWORD 'x'", "ALTER ROLE postgres PASSWORD NULL", "a password"),
    ("postgres", "SELECT pg_create_physical_replication_slot('s')", "SELECT pg_drop_replication_slot('s')", "a replication slot"),
]


@pytest.fixture
def m(work):
    with booted_machines(work, {"node1": 11}, {}, {}) as machines:
        machine = machines["node1"]
        forget_apt_sources(machine)
        machine.ok("dpkg", "--install", pathlib.Path(build_package(machine.path("/root"), "1")).name)
        yield machine


def psql(database="postgres"):
    return "runuser", "-u", "postgres", "--", "psql", "-XAt", "-d", database


def running(m):
    return {unit for unit in (CLUSTER, "etcd", "pgbouncer") if m.run("systemctl", "is-active", unit).returncode == 0}


def refusal(m, *argv):
    done = m.run(*argv)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def uninstall(m, heading):
    """The only node of a cluster cannot leave it; test_ansible.py runs that command."""
    section = pathlib.Path(ROOT, "docs/reference/uninstall.md").read_text().split("## " + heading)[1].split("\n## ")[0]
    for command in re.findall(r"(?m)^    (?!pgregent leave)(.*)", section):
        m.ok("sh", "-c", "yes | " + command.replace("15", str(MAJOR)))


def test_status_knows_what_a_boot_would_lack(m):
    def lacks(text):
        wait_until(lambda: "no: node1 would not come back: " + text in m.run("pgregentctl", "status", "--format", "json").stdout, 60,
                   lambda: m.run("pgregentctl", "status").stdout, every=1)

    def lacks_nothing():
        def check():
            return json.loads(m.run("pgregentctl", "status", "--format", "json").stdout)["members"][0].get("start_check", {})
        wait_until(lambda: check().get("result") == "passed", 60, check, every=1)

    start_servers(m)
    m.ok("sh", "-ec", " ".join(INIT) + " --pooler; pgregentctl edit-config --force -s ttl=30 -s retry_timeout=10")
    lacks_nothing()
    m.ok("systemctl", "disable", "pgregent")
    lacks("the unit pgregent.service is not enabled")
    m.ok("systemctl", "enable", "pgregent")
    for program in ("/usr/bin/etcd", "/usr/sbin/pgbouncer", "/usr/bin/pgregent", "/usr/lib/pgregent/pgregent-store"):
        lacks_nothing()
        m.ok("mv", program, program + ".away")
        lacks("the program " + (program if "pgregent" in program else program.split("/")[-1]))
        m.ok("mv", program + ".away", program)
    lacks_nothing()


def test_status_finds_the_error_of_a_subscription_in_the_journal(m):
    m.ok("sh", "-ec", " ".join(INIT) + "; pgregentctl edit-config --force -s ttl=30 -s retry_timeout=10")
    m.ok("pg_createcluster", "--start", "--port", "5440", "-o", "ssl=off", "-o", "wal_level=logical", str(MAJOR), "old", "--", "--no-sync")
    table = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)"
    m.ok(*psql(), "-p", "5440", "-c", table, "-c", "CREATE PUBLICATION p FOR TABLE t")
    m.ok(*psql(), "-p", "5432", "-c", table, "-c", "CREATE SUBSCRIPTION move CONNECTION 'host=/run/postgresql port=5440' PUBLICATION p")

    def status():
        return " ".join(m.run("pgregentctl", "status").stdout.split())
    wait_until(lambda: "is stuck: duplicate key value violates" in status(), 90, lambda: status() + m.ok("journalctl", "-n", "30"), every=1)
    assert m.ok("stat", "--format", "%U %a", "/run/pgregent-journal.socket") == "postgres 600\n"
    m.ok(*psql(), "-p", "5432", "-c", "TRUNCATE t")
    wait_until(lambda: "move in database postgres: following, lag " in status(), 90, status, every=1)
    assert "pgregent-journal@" not in m.ok("journalctl", "--quiet")


def test_init_turns_unused_servers_off_and_the_manual_uninstalls(m):
    start_servers(m)
    assert "cannot write to the backup repository" in refusal(m, *INIT, "--backup", "/nowhere")
    assert running(m) == {CLUSTER, "etcd", "pgbouncer"}

    m.ok("sh", "-ec", f"""{" ".join(INIT)} --pooler --vip {VIP}
        pg_isready --host {VIP} --port 6432 --timeout 30
        {" ".join(psql())} -c 'CREATE TABLE t ()'
        pgregentctl edit-config --force -s ttl=30 -s retry_timeout=10""")
    assert not running(m)
    assert m.ok("pg_conftool", "/etc/postgresql-common/createcluster.conf", "show", "-bs", "create_main_cluster") == "off\n"
    assert "pgregent: postgres cannot write" in refusal(m, "pgregent", "set", "--backup", "/nowhere")

    m.ok("systemctl", "--no-block", "start", "reboot.target")
    m.boot_after_shutdown()
    wait_until(lambda: m.run(*psql(), "-c", "INSERT INTO t DEFAULT VALUES").returncode == 0, 120, "writes after the reboot", every=1)
    assert not running(m)
    m.ok("pgregentctl", "stop", "--force")
    assert "Waiting" not in m.ok(*INIT)

    uninstall(m, "Stop the node")
    uninstall(m, "Remove the package")
    assert m.path(f"/var/lib/postgresql/{MAJOR}/pgregent/PG_VERSION").exists() and m.path("/etc/pgregent/pgregent.yml").exists()
    uninstall(m, "Delete the data")
    assert m.ok("find", "/etc", "/run", "/var/lib/postgresql", "/usr/bin", "-name", "*pgregent*") == ""
    uninstall(m, "Use Debian's own servers again")
    assert running(m) == {CLUSTER, "etcd", "pgbouncer"}
    assert m.ok(*psql(), "-c", "SHOW cluster_name") == f"{MAJOR}/main\n"


def test_servers_in_use_keep_running(m):
    start_servers(m)
    for database, use, undo, reason in USES:
        m.ok(*psql(database), "-c", use)
        assert reason in refusal(m, *INIT)
        m.ok(*psql(database), "-c", undo)
    with subprocess.Popen(m.inside(*psql(), "-c", "SELECT 1", "-f", "-"), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        assert client.stdout.readline() == b"1\n"
        assert "it has a client" in refusal(m, *INIT)
        client.communicate(timeout=60)
    advice = refusal(m, *INIT, "--foreground").split("stop it with: ")[1]
    assert running(m) == {CLUSTER, "etcd", "pgbouncer"}
    m.ok("sh", "-c", advice)

    m.ok("etcdctl", "put", "key", "value")
    m.ok("sed", "-i", r"/^\[databases\]/a shop = host=localhost", "/etc/pgbouncer/pgbouncer.ini")
    assert "systemctl disable --now pgbouncer" in refusal(m, *INIT, "--pooler", "--vip", VIP)
    m.write(f"/etc/postgresql/{MAJOR}/main/start.conf", "auto\n")
    done = m.run(*INIT, "--no-start")
    assert done.returncode == 0 and "will take port 5432 at the next boot" in done.stderr
    assert running(m) == {"etcd", "pgbouncer"}


def test_a_cluster_that_gets_a_table_during_init_keeps_running(m):
    start_main_cluster(m)
    m.ok("mv", "/usr/bin/pg_lsclusters", "/usr/bin/pg_lsclusters.real")
    m.write("/usr/bin/pg_lsclusters", """#!/bin/sh
        [ ! -e /var/lib/postgresql/callers ] || psql -XAtqc 'CREATE TABLE t ()'
        id -un >>/var/lib/postgresql/callers
        exec pg_lsclusters.real "$@"
        """)
    m.ok("chmod", "755", "/usr/bin/pg_lsclusters")
    assert "it has tables" in refusal(m, *INIT)
    assert running(m) == {CLUSTER} and m.ok("cat", "/var/lib/postgresql/callers").split() == ["postgres"] * 2
    assert not m.path("/etc/pgregent/pgregent.yml").exists()


def test_init_fails_with_its_agent_and_can_be_repeated(m):
    start_main_cluster(m)
    m.write("/etc/default/etcd", "ETCD_NAME=mine\n")
    m.write("/etc/systemd/system/pgbouncer.service.d/mine.conf", "[Service]\nNice=1\n")
    m.ok("systemctl", "enable", "--now", "etcd", "pgbouncer")
    catalog = f"/usr/share/postgresql/{MAJOR}/postgres.bki"
    m.ok("mv", catalog, "/root/catalog")
    assert "the agent has exited" in refusal(m, *INIT, "--address", "127.0.0.1")
    assert running(m) == {"etcd", "pgbouncer"}

    m.ok("systemctl", "stop", "pgregent")
    m.ok("mv", "/root/catalog", catalog)
    assert "pgregent join pgr1" in m.ok(*INIT)
    m.ok(*psql(), "-c", "CREATE TABLE t ()")
    m.ok("pg_dropcluster", str(MAJOR), "main")
    m.ok(*psql(), "-c", "TABLE t")

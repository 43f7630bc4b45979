"""pgregent leave ends the sessions of all certificates of a node, and a node that runs keeps no secret of the cluster."""
import json
import os
import re
import shutil

import pytest

from namespaces.machines import PASSWORD, STATE, connect, create_application, machines_on_bridge, wait_cluster
from test_leave import has_access
from test_second_site import wait_standby_site
from basics.util import PG_USER, give_to_pg_user, wait_until

pytestmark = pytest.mark.root
PASSPHRASE = "passphrase-of-the-repository"
HELD = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep' AND application_name = 'held'"


def copy_keys(m, keys):
    """With one more certificate, of a name that the node's own do not have."""
    shutil.copytree(m.disk + STATE, keys, ignore=shutil.ignore_patterns("*.etcd"))
    (generation,) = json.loads(m.read(STATE + "/authorities.json"))["generations"].values()
    for suffix in ("crt", "key"):
        with open(f"{keys}/clients.{suffix}", "w") as f:
            f.write(generation["clients"][suffix])
    m.ok("openssl", "req", "-config", "/dev/null", "-new", "-x509", "-key", keys + "/pooler.key", "-subj", "/CN=pgregent/O=other",
         "-CA", keys + "/clients.crt", "-CAkey", keys + "/clients.key", "-out", keys + "/issued.crt")
    shutil.copy(keys + "/pooler.key", keys + "/issued.key")


def set_backup(m, work):
    os.mkdir(work + "/repository")
    give_to_pg_user(work + "/repository")
    m.write("/etc/backup.yml", f"backup: {{repository: {work}/repository, cipher_pass: {PASSPHRASE}}}\n")
    m.ok("pgregent", "set", "--backup", "/etc/backup.yml")


def files_with_secrets(m):
    return m.run("grep", "-rlsE", "-D", "skip", PASSPHRASE + "|PRIVATE KEY", "/etc", "/run", "/var/lib").stdout.split()


def test_leave_ends_every_session_and_secret(work):
    keys = work + "/keys"
    with machines_on_bridge(work, 3) as machines:
        first, second, third = machines
        token = first.init_cluster("--pooler")
        wait_cluster([first])
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
        create_application(first)
        for m in (second, third):
            m.join(token)
        assert wait_cluster(machines, "Quorum Standby") is first
        set_backup(first, work)
        wait_until(lambda: all(part in str(files_with_secrets(third)) for part in (".etcd/data/", "/pgbackrest.conf", "/shared.json")), 60,
                   lambda: files_with_secrets(third), every=0.5)

        copy_keys(third, keys)
        logins = (("pooler", "pgregent_pooler"), ("pooler", "app"), ("postgres-client", "postgres"), ("issued", "postgres"))
        agent = third.agent
        for m in (first, second):
            for name, role in logins:
                third.start("psql", f"host={m.address} dbname=postgres user={role} password={PASSWORD} application_name=held "
                                    f"sslcert={keys}/{name}.crt sslkey={keys}/{name}.key", "-c", "SELECT pg_sleep(600)")
            wait_until(lambda: m.sql(HELD) == str(len(logins)), 60, lambda: m.sql(HELD) + " sessions are open: " + third.logged()[-500:])

        with connect([second], port=6432) as application:
            application.cursor().execute("BEGIN; INSERT INTO t VALUES (1)")
            assert "The access of node3 has ended" in first.ok("pgregent", "leave", "node3", "--force")
            assert [m.sql(HELD) for m in (first, second)] == ["0", "0"]
            application.cursor().execute("COMMIT")
        assert agent.wait(60) == 0
        assert files_with_secrets(third) == [] and "PG_VERSION" in str(third.files())


def test_what_becomes_of_the_passphrase_is_said(work):
    def write_section(m, place, passphrase):
        os.makedirs(work + place, exist_ok=True)
        give_to_pg_user(work + place)
        m.write("/etc/backup.yml", f"backup: {{repository: {work}{place}, cipher_pass: {passphrase}}}\n")
        return "--backup", "/etc/backup.yml"

    with machines_on_bridge(work, 2) as machines:
        first, second = machines
        second.join(first.init_cluster(*write_section(first, "/repository", PASSPHRASE)))
        wait_until(lambda: first.run("pgregentctl", "backup", "now").returncode == 0, 120, first.logged, every=1)
        agent, written = second.agent, second.read("/etc/pgregent/pgregent.yml")
        assert "may still have the secrets of the backup repository" in first.ok("pgregent", "leave", "node2", "--force")
        assert agent.wait(60) == 0
        assert PASSPHRASE in written and files_with_secrets(second) == []
        assert second.read("/etc/pgregent/pgregent.yml").startswith(written.partition("\n# pgBackRest")[0])
        assert "/var/lib/postgresql" in second.run("pgregent", "leave").stderr

        assert "cipher_pass HAS CHANGED" in first.ok("pgregent", "set", *write_section(first, "/repository", "mistyped"))
        wait_until(lambda: "backup.cipher_pass is wrong" in first.run("pgregentctl", "backup", "list").stderr, 60, first.logged, every=1)
        first.ok("pgregent", "set", *write_section(first, "/repository", PASSPHRASE))
        write_section(first, "/elsewhere", PASSPHRASE)
        assert "uses the same backup.cipher_pass" in first.ok("pgregent", "set", "--backup", work + "/elsewhere")


def test_a_witness_has_full_access_until_it_leaves(work):
    with machines_on_bridge(work, 2) as (first, witness):
        token = first.init_cluster()
        wait_cluster([first])
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
        witness.join(token, "--witness")
        set_backup(first, work)
        wait_until(lambda: ".etcd/data/" in str(files_with_secrets(witness)), 60, lambda: files_with_secrets(witness), every=0.5)
        shutil.copytree(witness.disk + "/var/lib/pgregent/witness", work + "/keys", ignore=shutil.ignore_patterns("data"))
        assert has_access(witness, first, work + "/keys") == [True] * 3
        assert "This node has left" in witness.ok("pgregent", "leave", "--force")
        assert files_with_secrets(witness) == []


def test_a_second_site_reaches_the_databases_only(work):
    with machines_on_bridge(work, 2) as (first, second):
        token = first.init_cluster()
        wait_cluster([first])
        second.init_cluster("--standby-of", token)
        wait_standby_site([second])
        shutil.copytree(second.disk + STATE, work + "/keys", ignore=shutil.ignore_patterns("data"))
        assert has_access(second, first, work + "/keys") == [False, False, True]


def listed_places(text):
    return set(re.findall(r"(?m)^    (/.*) \(", text))


def test_leave_names_every_copy_of_the_data(work):
    row, wal, space = "a-row-that-must-not-be-forgotten", "/var/lib/wal/of node", "/var/lib/space"
    with machines_on_bridge(work, 2) as (first, second):
        for m in (first, second):
            m.ok("install", "-d", "-o", PG_USER, "/var/lib/wal", space, work + "/repository")
        token = first.init_cluster("--backup", work + "/repository")
        wait_cluster([first])
        first.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
        first.sql(f"CREATE TABLESPACE space LOCATION '{space}'")
        first.sql(f"CREATE TABLE here AS SELECT '{row}'::text; CREATE TABLE there TABLESPACE space AS TABLE here")
        second.join(token, "--wal-dir", wal)
        wait_cluster([first, second], bound=180)
        wait_until(lambda: first.run("pgregentctl", "backup", "now").returncode == 0, 120, first.logged, every=1)
        second.ok("pgregentctl", "restore", "--to", "latest", "--copy")
        first.sql("INSERT INTO here TABLE there")
        data = second.sql("SHOW data_directory")
        # A failed bootstrap and a major upgrade leave the first three. The last one is another cluster's.
        for path in data + ".failed.1", data + ".pg_upgrade/new", wal + ".failed", data + ".2":
            second.as_postgres("mkdir", "-p", path)
        expected = {data, data + ".restore", data + ".failed.1", data + ".pg_upgrade", wal, wal + ".failed", space}

        said = second.ok("pgregent", "leave", "--force")
        assert listed_places(said) == expected and work + "/repository" in said, said
        assert second.agent.wait(120) == 0
        assert listed_places(second.run("pgregent", "leave").stderr) == expected
        assert "*.restore" in first.ok("pgregent", "leave", "node2")
        wait_until(lambda: second.run("pgrep", "-x", "postgres").returncode == 1, 60, "no server runs on the node, also not the copy")
        holders = second.ok("grep", "-rlsF", "-D", "skip", row, "/etc", "/run", "/var/lib").splitlines()
        assert any(".restore/" in path for path in holders)
        assert [path for path in holders if not any(path.startswith(place + "/") for place in expected)] == []

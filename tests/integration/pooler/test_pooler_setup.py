"""The section pooler: logins, TLS, changes at a reload, and mistakes."""
import os
import shutil
import socket
import subprocess

import psycopg2
import pytest
import yaml

from features import poolers
from members.ctl_rig import Ctl
from basics.pki import pki  # noqa: F401
from features.poolers import BOUND, Load, ask, ask_once, connect, refusal
from basics.util import free_port, pg_bin, program, wait_until


@pytest.fixture
def prepare(work):
    clusters = []

    def of(n=1, **kw):
        clusters.append(poolers.new_cluster(work, n, **kw))
        return clusters[-1]
    yield of
    for cluster in clusters:
        cluster.stop()


def test_pooler_logins_go_through_a_restricted_role(prepare):
    cluster = poolers.started(prepare())
    member = cluster.members[0]
    port, role = member.write_port, {"user": "pgregent_pooler", "password": poolers.ROLE_PASSWORD}
    assert refusal(port) is None
    assert refusal(port, password="wrong") and refusal(port, user="nobody")
    assert refusal(port, user="postgres", password="super-pass") and refusal(port, user="replicator", password="repl-pass")
    assert refusal(port, user="pgbouncer", dbname="pgbouncer")
    assert member.sql("SELECT rolsuper, rolcreaterole, rolcreatedb, rolreplication FROM pg_roles WHERE rolname = 'pgregent_pooler'") == [(False,) * 4]
    assert ask_once(member.pg, "SELECT * FROM pg_pgregent.pooler_logins WHERE username IN ('postgres', 'replicator')", **role) == []
    for sql, words in (("SELECT * FROM pg_authid", role), ("SELECT * FROM pg_pgregent.pooler_logins", {})):
        with pytest.raises(psycopg2.errors.InsufficientPrivilege):
            ask_once(member.pg, sql, **words)
    member.sql("CREATE ROLE expired LOGIN PASSWORD 'app-pass' VALID UNTIL '2001-01-01'")
    assert refusal(port, user="expired")

    member.sql("CREATE DATABASE inherited")
    assert refusal(port, dbname="inherited") is None
    member.sql('CREATE DATABASE "Odd name" TEMPLATE template0 OWNER app')
    member.sql('REVOKE CONNECT ON DATABASE "Odd name" FROM PUBLIC')
    wait_until(lambda: refusal(port, dbname="Odd name") is None, BOUND, "a database from template0 gets the view", 0.2)

    member.section["allow_superusers"] = True
    member.reload()
    wait_until(lambda: refusal(port, user="postgres", password="super-pass") is None and refusal(port, dbname="Odd name") is None, BOUND, "", 0.2)
    assert "Poolers:" in (status := Ctl(cluster).run("status").stdout.decode()) and "write port %d to n0" % port in status
    directory = os.path.join(member.run, "it.n0")
    assert all(os.stat(os.path.join(directory, name)).st_mode & 0o077 == 0 for name in os.listdir(directory) if name.startswith("pgbouncer-"))
    assert "pooler's \"pass" not in member.proc.text() and "pooler''s" not in member.proc.text()

    # The lookup does not depend on search_path.
    (ini,) = [name for name in os.listdir(directory) if "write" in name and name.endswith(".ini")]
    with open(os.path.join(directory, ini)) as f:
        (query,) = [line.split(" = ", 1)[1] for line in f if line.startswith("auth_query")]
    member.sql("CREATE SCHEMA other; GRANT USAGE ON SCHEMA other TO PUBLIC; CREATE TABLE other.name ();"
               "CREATE OPERATOR other.= (LEFTARG = name, RIGHTARG = name, FUNCTION = namene)")
    found = ask_once(member.pg, query.replace("$1", "'app'"), options="-c search_path=other,pg_catalog", **role)
    assert [row[0] for row in found] == ["app"]


def test_pooler_has_tls_on_both_sides(prepare, pki, work):
    def install(name):
        for suffix in (".crt", ".key"):
            shutil.copy(os.path.join(pki, name + suffix), os.path.join(work, "server" + suffix))
        os.chmod(work + "/server.key", 0o600)

    def subject():
        out = subprocess.run(["openssl", "s_client", "-starttls", "postgres", "-connect", "127.0.0.1:%d" % member.write_port],
                             stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=BOUND).stdout
        return next((line.split("=")[-1].strip() for line in out.splitlines() if line.startswith("subject=")), None)
    install("server")
    login = {"password": poolers.ROLE_PASSWORD, "sslmode": "verify-full", "sslrootcert": pki + "/ca.crt"}
    cluster = prepare(section={"authentication": login},
                      parameters={"ssl": "on", "ssl_cert_file": work + "/server.crt", "ssl_key_file": work + "/server.key"})
    member = poolers.started(cluster).members[0]
    conn = connect(member.write_port, sslmode="verify-full", sslrootcert=pki + "/ca.crt")
    assert conn.info.ssl_in_use and ask(conn, "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()") == [(True,)]
    assert subject() == "server"
    with Load([member.write_port], 6, 10) as load:
        install("server2")
        member.section["parameters"]["client_tls_sslmode"] = "require"
        member.reload()
        wait_until(lambda: subject() == "server2", BOUND, "the renewed certificate", 0.2)
        load.wait_more()
    assert not load.errors() and ask(conn, "SELECT 1") == [(1,)]
    assert "SSL required" in refusal(member.write_port, sslmode="disable")
    login["sslrootcert"] = pki + "/other.crt"
    member.reload()
    assert "certificate verify failed" in wait_until(lambda: member.condition("pooler_without_server"), BOUND)["message"]


def test_pooler_mistakes_are_named_and_leave_postgres_alone(prepare):
    cluster = prepare(section={"program": "/nowhere/pgbouncer"})
    member = cluster.start().members[0]
    poolers.create_application(member)
    postmaster = member.postmaster()

    def wait_for(name, text):
        wait_until(lambda: text in (member.condition(name) or {}).get("message", ""), BOUND, lambda: member.report().get("conditions"))

    def wait_well():
        wait_until(lambda: refusal(member.write_port) is None and not any(c["name"].startswith("pooler") for c in member.report()["conditions"]),
                   BOUND, lambda: member.report().get("conditions"), 0.1)
    wait_for("pooler_down", 'pooler.program "/nowhere/pgbouncer" is not an executable file')
    del member.section["program"]
    with socket.create_server(("127.0.0.1", member.write_port)):
        member.reload()
        wait_for("pooler_down", "cannot listen on 127.0.0.1:%d: Address already in use" % member.write_port)
        member.section["parameters"] = {"pool_mode": "none"}
        member.reload()
    wait_for("pooler_down", "PgBouncer exited with status 1")
    member.section["parameters"] = {}
    member.reload()
    wait_well()

    pgbouncer, client = member.pgbouncer(), connect(member.write_port)
    member.section["parameters"] = {"default_pool_sise": 5, "max_client_conn": 1}
    member.reload()
    wait_for("pooler_parameters_refused", "the previous values stay in force")
    assert ask(client, "SELECT 1") == [(1,)] and refusal(member.write_port) is None
    member.section["parameters"] = {"listen_port": 1}
    member.reload()
    wait_for("config_file_invalid", "pooler.parameters.listen_port is not allowed")
    member.section["parameters"] = {"max_client_conn": 50}
    member.section["authentication"] = {"username": "another", "password": "another-pass"}
    member.reload()
    wait_until(lambda: member.sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'another'")[0][0] > 0, BOUND)
    wait_well()
    assert ask(client, "SELECT 1") == [(1,)] and member.pgbouncer() == pgbouncer

    member.write_port = free_port()
    member.section["listen"] = "127.0.0.1:%d" % member.write_port
    member.reload()
    wait_well()
    member.section = None
    member.reload()
    wait_until(lambda: member.pgbouncer() is None and member.pgbouncer("read") is None and member.report()["pooler"] is None, BOUND)
    assert member.post_when_free("/reload")[0] == 202 and member.postmaster() == postmaster


def test_pooler_names_a_leader_without_the_section(prepare):
    cluster = prepare(2)
    leader, replica = cluster.members
    section, leader.section = leader.section, None
    leader.save()
    cluster.start()
    condition = wait_until(lambda: replica.condition("pooler_login_refused"), BOUND)
    assert 'password authentication failed for user "pgregent_pooler"' in condition["message"] and replica.pgbouncer() is None
    assert leader.sql("SELECT count(*) FROM pg_namespace WHERE nspname = 'pg_pgregent'") == [(0,)] and leader.pgbouncer() is None
    leader.section = section
    leader.reload()
    poolers.wait_settled(cluster)


@pytest.mark.parametrize("change, message", [
    ({}, None),
    ({"listen": None}, "pooler.listen"),
    ({"listen": "127.0.0.1"}, "pooler.listen"),
    ({"listen": 6432}, "pooler.listen"),
    ({"authentication": {}}, "pooler.authentication.password"),
    ({"authentication": {"username": "postgres", "password": "x"}}, 'pooler.authentication.username "postgres"'),
    ({"authentication": {"password": "x\ny"}}, "pooler.authentication.password contains a control character"),
    ({"authentication": {"password": "x", "sslmode": "on"}}, "pooler.authentication.sslmode"),
    ({"drain_timeout": 0}, "pooler.drain_timeout"),
    ({"parameters": {"auth_query": "SELECT 1"}}, "pooler.parameters.auth_query is not allowed"),
    ({"parameters": {"pool_mode": "session\nauth_type = trust"}}, "pooler.parameters.pool_mode: a number, a Boolean or one line"),
    ({"parameters": {"a b": 1}}, 'pooler.parameters "a b"'),
    ({"program": "no-such-pgbouncer"}, 'pooler.program "no-such-pgbouncer" is not an executable file'),
])
def test_pooler_section_is_validated(work, change, message):
    ports = [free_port() for _ in range(4)]
    section = {"listen": "127.0.0.1:%d" % ports[0], "authentication": {"password": "secret-word"}, **change}
    users = {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}}
    with open(work + "/a.yml", "w") as f:
        yaml.safe_dump({"scope": "it", "name": "a", "restapi": {"listen": "127.0.0.1:%d" % ports[1], "connect_address": "192.0.2.1:8008"},
                        "raft": {"self_addr": "127.0.0.1:%d" % ports[2], "partner_addrs": []}, "pooler": section,
                        "postgresql": {"listen": "127.0.0.1:%d" % ports[3], "connect_address": "192.0.2.1:5432", "data_dir": work + "/data",
                                       "bin_dir": os.path.dirname(pg_bin("postgres")), "authentication": users}}, f)
    result = subprocess.run([program("pgregent"), "--validate-config", work + "/a.yml"], capture_output=True, text=True, timeout=BOUND)
    named = [line for line in result.stderr.splitlines() if "pooler" in line]
    assert (result.returncode != 0 and message in named[0]) if message else not named, result.stderr
    assert "secret-word" not in result.stderr

"""Rows of "Who can influence whom" in docs/reference/security.md: what roles, owners, local users and writers of the DCS can do."""
import contextlib
import json
import os
import subprocess

import psycopg2
import pytest

from features import poolers
from features.poolers import BOUND, ask, ask_once, connect, refusal
from members.cluster import Cluster
from members.ctl_rig import Ctl
from basics.util import descendants, program, wait_until

# Shadows each operator of these names, and two functions. The tests' own sessions have no application_name.
SHADOWS = """
CREATE FUNCTION public.note() RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog AS $$ BEGIN
    IF current_setting('application_name') <> '' THEN RAISE LOG 'code of the owner ran as %', session_user; END IF; END $$;
DO $$ DECLARE o record; BEGIN
    FOR o IN SELECT p.oid, oprname, oprleft::regtype l, oprright::regtype r, oprresult::regtype result FROM pg_operator p
        WHERE oprname IN ('=', '<>', '<', '>', '-', '*', '/', '||', '~~') AND ARRAY[oprleft, oprright]::regtype[] <@
        '{text, name, oid, bool, int4, int8, numeric, pg_lsn}' LOOP
        EXECUTE format('CREATE FUNCTION public.f%s(%s, %s) RETURNS %s LANGUAGE sql AS ''SELECT public.note(); SELECT $1 OPERATOR(pg_catalog.%s) $2'';'
                       'CREATE OPERATOR public.%5$s (LEFTARG = %2$s, RIGHTARG = %3$s, FUNCTION = public.f%1$s)',
                       o.oid, o.l, o.r, o.result, o.oprname);
    END LOOP; END $$;
CREATE FUNCTION public.current_setting(text) RETURNS text LANGUAGE sql AS 'SELECT public.note(); SELECT pg_catalog.current_setting($1)';
CREATE FUNCTION public.pg_is_in_recovery() RETURNS bool LANGUAGE sql AS 'SELECT public.note(); SELECT pg_catalog.pg_is_in_recovery()';
"""
RAN = "LOG:  code of the owner ran as "


@pytest.fixture
def clusters():
    made = []
    yield made
    for cluster in made:
        cluster.stop()


def test_the_owner_of_the_agents_database_runs_no_code_as_our_roles(work, clusters):
    clusters.append(c := Cluster(work, 2, ttl=30, retry_timeout=10))
    n0, n1 = c.members
    n0.start()
    wait_until(lambda: n0.is_primary() and c.store.get("initialize"), BOUND, "n0 leads")
    n0.sql("CREATE ROLE app LOGIN; ALTER DATABASE postgres OWNER TO app; GRANT CREATE ON SCHEMA public TO app")
    ask_once(n0.pg, SHADOWS + "ALTER DATABASE postgres SET search_path = public, pg_catalog")
    ask_once(n0.pg, "SELECT 1 = 1", application_name="control")
    wait_until(lambda: RAN + "app" in n0.proc.text(), BOUND, "the shadows work")

    n1.start()
    c.wait_followed(n0, BOUND)
    ctl = Ctl(c)
    for command in ("doctor", "status"):
        assert ctl.run(command).stdout
    generated = subprocess.run([program("pgregent"), "--generate-config", "--dsn", "host=127.0.0.1 port=%d user=postgres password=x" % n0.pg],
                               capture_output=True, text=True, timeout=BOUND)
    assert generated.returncode == 0 and "wal_retrieve_retry_interval" in generated.stdout, generated.stderr
    wait_until(lambda: b"Successfully" in ctl.run("switchover", "--candidate", "n1", "--force").stdout, BOUND, "the switchover", 0.5)
    c.wait_followed(n1, BOUND)
    assert {line.split(RAN)[1] for m in c.members for line in m.proc.text().splitlines() if RAN in line} == {"app"}


def test_the_settings_of_an_owner_do_not_reach_our_sessions(work, clusters):
    clusters.append(c := poolers.new_cluster(work, 1))
    member = poolers.started(c).members[0]
    member.sql("CREATE DATABASE own TEMPLATE template0 OWNER app ALLOW_CONNECTIONS false")
    settings = {"role": "app", "statement_timeout": 1, "idle_session_timeout": 1, "idle_in_transaction_session_timeout": 1, "lock_timeout": 1,
                "default_transaction_read_only": "on", "client_encoding": "SJIS", "standard_conforming_strings": "off", "exit_on_error": "on",
                "local_preload_libraries": "absent"}
    ask_once(member.pg, "".join("ALTER DATABASE own SET %s = '%s';" % pair for pair in settings.items()))
    member.sql("ALTER DATABASE own ALLOW_CONNECTIONS true")
    neutral = "-c role=none -c statement_timeout=0 -c idle_session_timeout=0 -c default_transaction_read_only=off -c client_encoding=UTF8"
    with contextlib.closing(connect(member.pg, user="postgres", dbname="own", options=neutral + " -c local_preload_libraries=")) as conn:
        ask(conn, "CREATE UNLOGGED TABLE public.cache ()")

    # The check of the databases counts that table, and the owner's role may not run that check.
    wait_until(lambda: "database own" in (member.condition("unlogged_tables") or {}).get("message", ""), 2 * BOUND,
               lambda: member.report()["conditions"], 2)
    assert not member.condition("pooler_setup_fails")
    ask_once(member.pg, "ALTER DATABASE own RESET ALL")
    assert refusal(member.write_port, dbname="own") is None


def test_an_ordinary_role_gets_nothing_from_the_agent(work, clusters):
    clusters.append(c := poolers.new_cluster(work, 1))
    member = poolers.started(c).members[0]
    member.sql("ALTER ROLE app CREATEDB")
    for sql in ("SELECT pg_read_binary_file('PG_VERSION')", "SELECT pg_ls_dir('.', true, true)", "SHOW primary_conninfo", "TABLE pg_authid",
                "TABLE pg_pgregent.pooler_logins", "SET ROLE rewind_user", "SET ROLE replicator", "SET ROLE pgregent_pooler",
                "ALTER ROLE pgregent_pooler PASSWORD 'mine'", "ALTER ROLE pgregent_pooler RESET search_path",
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'pgregent_pooler'"):
        with pytest.raises(psycopg2.errors.InsufficientPrivilege):
            ask_once(member.write_port, sql)
    assert refusal(member.write_port, dbname="pgbouncer")
    visible = json.dumps(ask_once(member.pg, "SELECT query FROM pg_stat_activity UNION ALL SELECT setting FROM pg_settings"))
    assert not [secret for secret in ("super-pass", "repl-pass", "rewind-pass", "pooler's", "pooler''s") if secret in visible]


def test_a_superuser_and_a_writer_of_the_dcs_act_as_the_agents_user(work, clusters):
    clusters.append(c := Cluster(work, 1, ttl=30, retry_timeout=10))
    member = c.start().members[0]
    member.sql("COPY (SELECT) TO PROGRAM 'touch %s/by-superuser'" % member.dir)
    with open(member.dir + "/callback", "w") as f:
        f.write("#!/bin/sh\ntouch %s/by-dcs\n" % member.dir)
        os.fchmod(f.fileno(), 0o755)
    Ctl(c).ok("edit-config", "--force", "-s", "postgresql.callbacks.on_reload=" + f.name, "-p", "work_mem=5MB")
    wait_until(lambda: os.path.exists(member.dir + "/by-dcs"), BOUND, "the callback runs")
    assert {os.stat(member.dir + name).st_uid for name in ("/by-superuser", "/by-dcs")} == {os.stat("/proc/%d" % member.postmaster()).st_uid}


@pytest.mark.root
def test_another_local_user_reads_no_secret_and_sends_no_command(work, clusters):
    clusters.append(c := poolers.new_cluster(work, 1))
    member = poolers.started(c).members[0]
    for path in (work, member.dir, member.run):
        os.chmod(path, 0o755)

    def as_nobody(*argv):
        """It starts in `work`, because the directory above is closed to it."""
        return subprocess.run(argv, cwd=work, user="nobody", group="nogroup", extra_groups=[], capture_output=True, text=True, timeout=BOUND)
    home, run = (os.path.relpath(path, work) for path in (member.dir, member.run))
    search = ("grep", "-rlsE", "-D", "skip", "super-pass|repl-pass|rewind-pass|pooler's", home, run)
    assert subprocess.run(search, cwd=work, capture_output=True).stdout and as_nobody(*search).stdout == ""
    assert "api.sock" in as_nobody("ls", run + "/it.n0").stdout
    assert as_nobody("sh", "-c", 'for f in "$0" "$0"/* "$0"/.s.*; do test -w "$f" && echo "$f"; done', run + "/it.n0").stdout == ""
    agent = [member.proc.pid, *descendants(member.proc.pid)]
    assert "super-pass" not in as_nobody("cat", *("/proc/%d/%s" % (pid, name) for pid in agent for name in ("cmdline", "environ"))).stdout

"""Configuration of the real processes: the log file and its format, reload, pending restart, the command line's modes."""
import json
import os
import re
import signal
import subprocess
import urllib.request

import pytest

from members.cluster import Cluster
from basics.util import as_pg_user, free_port, give_to_pg_user, pg_bin, program, run_pg, wait_until
from basics.run_pgregent import run


@pytest.fixture
def single(work):
    logs = os.path.join(work, "logs")
    os.mkdir(logs)
    give_to_pg_user(logs)
    c = Cluster(work, 1)
    m = c.members[0]
    with open(m.yml, "a") as f:
        f.write("log: {dir: '%s', type: json, format: [message, {levelname: level}, name], static_fields: {app: it},"
                " mode: 0640, loggers: {patroni.dcs: ERROR}}\n" % logs)
    try:
        c.start()
        yield c, m, logs
    finally:
        c.stop()


def lines(logs, name="patroni.log"):
    try:
        with open(os.path.join(logs, name)) as f:
            return [json.loads(line) for line in f if line.endswith("\n")]  # the last one may be half written
    except OSError:
        return []


def edit(m, old, new):
    with open(m.yml) as f:
        text = f.read()
    assert old in text
    with open(m.yml, "w") as f:
        f.write(text.replace(old, new))


def patroni(m):
    return json.loads(m.status()[1])


def test_log_file_and_reload(single):
    c, m, logs = single
    wait_until(lambda: any(x["name"] == "patroni.ha" for x in lines(logs)), 15, "decisions are in the log file")
    first = lines(logs)[0]
    assert list(first) == ["message", "level", "name", "app"] and first["app"] == "it"
    assert os.stat(logs + "/patroni.log").st_mode & 0o777 == 0o640

    # A worker that starts anew takes the file over.
    old = m.helper("worker")
    os.kill(old, signal.SIGKILL)
    wait_until(lambda: len([x for x in lines(logs) if x["message"] == "log file opened"]) >= 2, 15,
               "the next worker writes to the file")

    # A setting of PostgreSQL that a reload brings, one that waits for a restart, and a format that is refused.
    edit(m, "logging_collector: 'off'", "logging_collector: 'off'\n    work_mem: 7MB\n    max_files_per_process: 900")
    edit(m, "format: [message", "format: [lineno, message")
    m.proc.signal(signal.SIGHUP)
    wait_until(lambda: m.try_sql("SHOW work_mem") == [("7MB",)], 10, "work_mem is in force")
    wait_until(lambda: patroni(m).get("pending_restart"), 10, "a restart is pending")
    reason = patroni(m)["pending_restart_reason"]
    assert reason == {"max_files_per_process": {"old_value": "1000", "new_value": "900"}}
    wait_until(lambda: (c.store.json("members/n0") or {}).get("pending_restart"), 10, "the member key says so")
    assert c.store.json("members/n0")["pending_restart_reason"] == reason
    wait_until(lambda: "lineno" in lines(logs)[-1], 10, "the new format is in force")
    edit(m, "format: [lineno, message, {levelname: level}, name]", "format: '%(loud)s'")
    m.proc.signal(signal.SIGHUP)
    wait_until(lambda: any("log.format: %(loud)" in x["message"] for x in lines(logs)), 10, "the format is refused")
    assert m.status("/restart", "POST", {}, 40)[0] == 200
    wait_until(lambda: not patroni(m).get("pending_restart"), 10, "nothing is pending")
    assert m.sql("SHOW max_files_per_process") == [("900",)]


def test_setting_set_back(single):
    """A setting that is changed and changed back is no pending restart, and its old value is in the file again."""
    c, m, _ = single
    assert m.status("/config", "PATCH", {"postgresql": {"parameters": {"max_connections": 70}}})[0] == 200
    wait_until(lambda: patroni(m).get("pending_restart"), 10, "a restart is pending")
    assert patroni(m)["pending_restart_reason"] == {"max_connections": {"old_value": "60", "new_value": "70"}}
    assert m.status("/config", "PATCH", {"postgresql": {"parameters": {"max_connections": 60}}})[0] == 200
    wait_until(lambda: not patroni(m).get("pending_restart"), 10, "nothing is pending")

    def conf():
        with open(m.dir + "/data/postgresql.conf") as f:
            return f.read()
    wait_until(lambda: "max_connections = '60'" in conf(), 10, "the old value is in the file")


def test_long_rules(single):
    """Thousands of rules in the store are in force, and in the copy that a start without the store uses."""
    c, m, _ = single
    rules = ["local all all trust", "host all all 127.0.0.1/32 trust"] + ["host all u%d 10.0.0.0/8 md5" % i for i in range(2600)]
    config = c.store.json("config")
    config["postgresql"]["pg_hba"] = rules
    c.store.put("config", json.dumps(config))
    wait_until(lambda: m.try_sql("SELECT count(*) FROM pg_hba_file_rules") == [(2602,)], 10, "PostgreSQL has them")

    def copy():
        with open(m.dir + "/data/patroni.dynamic.json") as f:
            return json.load(f)["postgresql"].get("pg_hba")
    wait_until(lambda: copy() == rules, 10, "the copy has them")


def test_modes(single):
    c, m, _ = single
    # The member runs: its ports are in use, and it is reached through loopback.
    code, out, err = run("--validate-config", m.yml)
    assert code == 1 and out == ""
    assert "restapi.listen 127.0.0.1:%d didn't pass validation: Port %d is already in use." % (m.rest, m.rest) in err
    assert "restapi.connect_address 127.0.0.1:%d didn't pass validation: must not contain" % m.rest in err
    edit(m, "connect_address: 127.0.0.1", "connect_address: 10.0.0.1")
    # A low ttl is allowed while all members are pgregent.
    code, out, err = run("--validate-config", "-i", m.yml)
    assert code == 0 and out == "" and "bootstrap.dcs.ttl 6: warning: only while every member is pgregent" in err
    edit(m, '"ttl": 6', '"ttl": 2')
    assert "bootstrap.dcs.ttl 2 didn't pass validation: Wrong value" in run("--validate-config", m.yml)[2]
    edit(m, '"ttl": 2', '"ttl": 20')
    edit(m, '"retry_timeout": 2', '"retry_timeout": 3')
    assert run("--validate-config", "-i", m.yml) == (0, "", "")
    code, out, err = run("--validate-config", "-ip", m.yml, env={"PATRONI_SCOPE": "of the environment"})
    assert code == 0 and "scope: of the environment\n" in out and "super-pass" in out

    dsn = "host=127.0.0.1 port=%d user=postgres password=x dbname=postgres" % m.pg
    code, text, err = run("--generate-config", "--dsn", dsn)
    assert code == 0, err
    assert "scope: it\n" in text and "  data_dir: %s/data\n" % m.dir in text and "max_connections: '60'" in text
    assert "connect_address: " in text and "  bin_dir: %s\n" % os.path.dirname(pg_bin("postgres")) in text
    assert run("--generate-config", "--dsn", "no equals sign")[0] == 1
    code, text, err = run("--generate-sample-config", env={"PATRONI_ETCD3_HOSTS": "a:1,b:2"})
    assert code == 0 and "etcd3:\n  hosts:\n  - a:1\n  - b:2\n" in text
    assert run("--validate-config", "--generate-config")[0] == 2


def test_settings_and_files(work):
    """PostgreSQL says which settings it takes; rules may be a text, and thousands; an empty config_dir gets initdb's files; a first start calls
    on_start alone; a server that writes all statements down has none with a password."""
    c = Cluster(work, 1)
    m = c.members[0]
    etc, script = os.path.join(work, "etc"), os.path.join(work, "called.sh")
    os.mkdir(etc)
    give_to_pg_user(etc)
    with open(script, "w") as f:
        f.write('#!/bin/sh\necho "$@" >>%s/called\n' % m.dir)
    os.chmod(script, 0o755)
    edit(m, "  parameters:\n", """  config_dir: %s
  callbacks: {on_start: %s, on_reload: %s}
  pg_hba: |
    local all all trust
    host all postgres 127.0.0.1/32 trust
%s  parameters:
    log_statement: all
    log_min_duration_statement: 0
    log_min_duration_sample: 0
    log_statement_sample_rate: 1
    log_transaction_sample_rate: 1
    shared_preload_libraries: pg_stat_statements
    max_conections: 50
    shared_buffers: 64M
    Work_Mem: 0X10MB
    enable_sort: of
    search_path: [a, b]
    statement_timeout: 7.s
    archive_command: |
      true
    my.own: 'yes'
""" % (etc, script, script, "    host all somebody 10.0.0.0/8 scram-sha-256\n" * 3000))
    edit(m, "  initdb:\n", "  post_bootstrap: %s\n  initdb:\n  - wal-segsize: 4\n" % script)
    check = subprocess.run([program("pgregent"), "--validate-config", m.yml], stderr=subprocess.PIPE, text=True, timeout=60).stderr
    try:
        c.start()
        log = m.proc.text()
        for told in (log, check):
            assert "did you mean max_connections?" in told and "allowed: an integer, without a unit (in 8kB) or with a unit" in told
        assert log.count("did you mean max_connections?") == 1 and "statement_timeout" not in check
        # The server logs the agent's queries, and one of them names this setting.
        assert [line for line in log.splitlines() if "statement_timeout" in line and " LOG:  " not in line] == []
        assert m.sql("SELECT name, setting FROM pg_settings WHERE name IN ('work_mem', 'enable_sort', 'search_path',"
                     " 'statement_timeout', 'shared_buffers') ORDER BY name") == [
            ("enable_sort", "off"), ("search_path", "a, b"), ("shared_buffers", "16384"), ("statement_timeout", "7000"),
            ("work_mem", "16384")]
        m.sql("CREATE EXTENSION pg_stat_statements SCHEMA public")
        assert m.sql("SELECT 1 FROM pg_authid WHERE rolname = 'replicator' AND rolpassword IS NOT NULL") == [(1,)]
        assert "statement: " in log and "PASSWORD" not in log
        assert m.sql("SELECT query FROM public.pg_stat_statements WHERE query LIKE '%PASS' || 'WORD%'") == []
        assert m.sql("SHOW my.own") == [("yes",)] and m.sql("SHOW wal_segment_size") == [("4MB",)]
        with open(etc + "/pg_hba.conf") as f:
            assert f.read().split("\n")[2:4] == ["local all all trust", "host all postgres 127.0.0.1/32 trust"]

        # What waits for a restart is told as the files say it; a reload that is asked for during another one is not lost.
        m.sql("ALTER SYSTEM SET shared_buffers = '32MB'")
        m.proc.signal(signal.SIGHUP)
        wait_until(lambda: patroni(m).get("pending_restart_reason") ==
                   {"shared_buffers": {"old_value": "128MB", "new_value": "32MB"}}, 20, "the restart that is pending")
        with open(m.dir + "/called") as f:
            assert f.read().splitlines()[:2] == ["dbname=postgres user=postgres host=localhost port=%d" % m.pg, "on_start primary it"]
    finally:
        c.stop()


@pytest.mark.parametrize("whose", ["ours", "ours to its end", "ours by two workers", "its own"])
def test_custom_bootstrap(work, whose):
    """A cluster from a base backup and its archive: all of the archive is replayed, then it promotes itself; by recovery_conf,
    or by what the command left in the copy. Meanwhile nobody but us comes in. The old cluster had higher limits, which recovery
    needs; the new one has its own in the end. A worker that takes over in between goes on with the same settings."""
    src, archive, backup = (os.path.join(work, n) for n in ("src", "archive", "backup"))
    os.mkdir(archive)
    give_to_pg_user(archive)

    def tool(*args):
        subprocess.run([pg_bin(args[0]), *args[1:]], check=True, timeout=60, stdout=subprocess.DEVNULL,
                       stderr=subprocess.DEVNULL, **as_pg_user())
    tool("initdb", "-D", src, "-U", "postgres", "-A", "trust", "-N")
    with open(src + "/postgresql.conf", "a") as f:
        f.write("max_connections = 90\nmax_worker_processes = 11\n"
                "listen_addresses = ''\nunix_socket_directories = '%s'\narchive_mode = on\n"
                "archive_command = 'cp %%p %s/%%f'\n" % (src, archive))
    tool("pg_ctl", "-D", src, "-w", "-l", work + "/src.log", "start")
    try:
        psql = ["psql", "-h", src, "-U", "postgres", "-c"]
        tool(*psql, "CREATE TABLE t AS SELECT 1 AS n")
        tool("pg_basebackup", "-h", src, "-U", "postgres", "-D", backup, "-c", "fast", "-X", "none")
        tool(*psql, "INSERT INTO t VALUES (2)")
        # A limit that was raised after the backup: recovery comes to it halfway.
        tool(*psql, "ALTER SYSTEM SET max_connections = 95")
        tool("pg_ctl", "-D", src, "-w", "-l", work + "/src.log", "restart")
        tool(*psql, "SELECT pg_switch_wal()")
    finally:
        tool("pg_ctl", "-D", src, "-w", "-m", "fast", "stop")

    c = Cluster(work, 1)
    m = c.members[0]
    script = os.path.join(work, "copy.sh")
    with open(script, "w") as f:
        f.write('#!/bin/sh\necho "$@" >%s/args\ncp -a %s %s/data\necho "# of the copy" >>%s/data/pg_hba.conf\n'
                % (m.dir, backup, m.dir, m.dir))
        if whose == "its own":
            f.write("touch %s/data/recovery.signal\nrm %s/data/pg_ident.conf\n" % (m.dir, m.dir))
            f.write("echo \"restore_command = 'cp %s/%%f %%p'\" >>%s/data/postgresql.auto.conf\n" % (archive, m.dir))
            f.write("echo \"recovery_target_action = 'promote'\" >>%s/data/postgresql.auto.conf\n" % m.dir)
    os.chmod(script, 0o755)
    seen = os.path.join(work, "seen.sh")
    with open(seen, "w") as f:
        f.write('#!/bin/sh\ncat %s/data/pg_hba.conf >%s/hba\n' % (m.dir, m.dir))
    os.chmod(seen, 0o755)
    gate = m.dir + "/gate"
    two = whose == "ours by two workers"
    recovery = """    keep_existing_recovery_conf: true
""" if whose == "its own" else """    recovery_conf:
      restore_command: %scp %s/%%f %%p
      recovery_target_timeline: latest
""" % ("touch %s.shut; while test ! -e %s; do sleep 0.05; done; " % (gate, gate) if two else "", archive)
    if whose == "ours":
        recovery += "      recovery_target_action: promote\n"
    edit(m, "  initdb:", """  method: copy
  post_bootstrap: %s
  copy:
    command: %s
    speed: fast
%s  initdb:""" % (seen, script, recovery))
    try:
        if not two:
            c.start()
        else:
            m.start()
            wait_until(lambda: os.path.exists(gate + ".shut"), 20, "the archive is asked")
            os.kill(m.helper("worker"), signal.SIGKILL)
            wait_until(lambda: m.proc.text().count("postmaster running") == 2, 10, "another worker knows of the server")
            edit(m, "  parameters:\n", "  parameters:\n    work_mem: 5MB\n")
            m.proc.signal(signal.SIGHUP)
            wait_until(lambda: m.proc.text().partition("reload requested")[2].count("Lock owner") >= 2, 20, "the worker has had the reload")
            open(gate, "w").close()
            wait_until(lambda: c.store.get("initialize"), 30, "the new cluster is published")
            wait_until(lambda: m.try_sql("SHOW work_mem") == [("5MB",)], 20, "the reload is caught up")
        wait_until(lambda: m.try_sql("SELECT n FROM t ORDER BY n") == [(1,), (2,)], 10, "all of the archive is there")
        with open(m.dir + "/args") as f:
            assert f.read().split() == ["--scope=it", "--datadir=%s/data" % m.dir, "--speed=fast"]

        def clean():
            with open(m.dir + "/data/postgresql.conf") as f:
                conf = f.read()
            with open(m.dir + "/data/postgresql.auto.conf") as f:
                conf += f.read()
            return "recovery_target_action" not in conf
        wait_until(clean, 10, "the recovery settings have gone")
        assert not os.path.exists(m.dir + "/data/recovery.signal") and os.path.exists(m.dir + "/data/pg_ident.conf")
        with open(m.dir + "/hba") as f:
            during = f.read()
        assert "of the copy" not in during and "host\tall\tpostgres\t127.0.0.1/32\ttrust\n" in during

        def restored():
            try:
                with open(m.dir + "/data/pg_hba.conf") as f, open(m.dir + "/data/pg_hba.conf.backup") as g:
                    # bootstrap.pg_hba stands behind the copy's own rules.
                    return all("# of the copy\n\nhost replication replicator" in x.read() for x in (f, g))
            except FileNotFoundError:
                return False
        wait_until(restored, 10, "the copy's own rules are back")
        assert m.sql("SELECT rolname FROM pg_roles WHERE rolname = 'replicator'") == [("replicator",)]
        wait_until(lambda: m.try_sql("SELECT setting FROM pg_settings WHERE name IN ('hot_standby', 'max_connections',"
                                     " 'max_worker_processes') ORDER BY name") == [("on",), ("60",), ("8",)], 20,
                   "the new cluster has its own settings")
    finally:
        c.stop()


def test_one_log_file_for_all(work):
    """Plain lines of all processes stand in the file, also those that are written while there is no worker."""
    logs = os.path.join(work, "logs")
    os.mkdir(logs)
    give_to_pg_user(logs)
    c = Cluster(work, 1)
    m = c.members[0]
    with open(m.yml, "a") as f:
        f.write("\nlog: {dir: %s}\n" % logs)

    def has(*words):
        try:
            with open(logs + "/patroni.log") as f:
                return any(all(w in line for w in words) for line in f)
        except OSError:
            return False

    def count(what):
        with open(logs + "/patroni.log") as f:
            return f.read().count(what)
    try:
        c.start()
        wait_until(lambda: has("INFO: supervisor: ", "PostgreSQL started"), 10, "the supervisor's lines are in the file")
        worker, api, dm = (wait_until(lambda: m.helper(x), 10, x + " runs") for x in ("worker", "api", "deadman"))
        os.kill(worker, signal.SIGKILL)
        wait_until(lambda: has("supervisor: worker", str(worker)), 10, "the end of the worker is in the file")
        # Those that start later are told where the log is.
        wait_until(lambda: m.helper("worker") not in (None, worker) and has("n0", "no action"), 15, "a new worker decides")
        for how in (signal.SIGKILL, signal.SIGTERM):
            lines = count("INFO: listening host=")
            os.kill(api, how)
            wait_until(lambda: m.helper("api") not in (None, api), 10, "a new api runs")
            wait_until(lambda: count("INFO: listening host=") > lines, 10, "the new api's line is in the file")
            api = wait_until(lambda: m.helper("api"), 10, "it runs")
        os.kill(dm, signal.SIGKILL)
        wait_until(lambda: m.helper("deadman") not in (None, dm), 10, "a new dead-man runs")
        m.proc.signal(signal.SIGTERM)
        m.proc.wait(20)
        wait_until(lambda: has("INFO: deadman: "), 10, "the dead-man's lines are in the file")
    finally:
        c.stop()


def another_worker(m):
    """Until that one has decided something, REST shows what the one before it knew."""
    since = len(m.proc.text())
    os.kill(m.helper("worker"), signal.SIGKILL)
    wait_until(lambda: m.proc.text()[since:].partition("INFO: pgregent-worker")[2].count("no action") >= 2, 20, "another worker decides")


def test_worker_ends_between_files_and_signal(work):
    """The next one finds the files as they should be, and PostgreSQL has not read them."""
    c = Cluster(work, 1)
    m = c.members[0]
    conf = m.dir + "/data/postgresql.conf"
    edit(m, "  parameters:\n", "  parameters:\n    work_mem: 5MB\n")
    try:
        c.start()
        another_worker(m)
        edit(m, "work_mem: 5MB", "work_mem: 6MB")
        with open(conf) as f:
            text = f.read()
        with open(conf, "w") as f:
            f.write(text.replace("work_mem = '5MB'", "work_mem = '6MB'"))
        another_worker(m)
        wait_until(lambda: m.sql("SHOW work_mem") == [("6MB",)], 20, "the files are in force")
    finally:
        c.stop()


def agent_sessions(m):
    return dict(m.sql("SELECT application_name, pid FROM pg_stat_activity WHERE application_name IN ('Patroni restapi', 'Patroni heartbeat')"))


def test_a_new_member_keeps_its_sessions_at_a_change_of_the_configuration(make):
    """The options of a session depend on the major version, which an empty data directory does not have."""
    c = make(n=2)
    wait_until(lambda: all(len(agent_sessions(m)) == 2 for m in c.members), 20, "the sessions are open")
    before = [agent_sessions(m) for m in c.members]
    assert c.leader().status("/config", "PATCH", {"postgresql": {"parameters": {"work_mem": "7MB"}}})[0] == 200
    wait_until(lambda: all(m.sql("SHOW work_mem") == [("7MB",)] for m in c.members), 20, "the change is in effect")
    assert [agent_sessions(m) for m in c.members] == before


def test_another_port(work):
    """A new port is for the next start of PostgreSQL: until then the agent, also a new worker, reaches it and publishes it where it is."""
    c = Cluster(work, 1)
    m = c.members[0]
    port = free_port()

    def says(at):
        row = patroni(m)
        return row.get("state") == "running" and "xlog" in row and json.loads(c.store.get("members/n0"))["conn_url"].endswith(
            ":%d/postgres" % at)
    try:
        c.start()
        with open(m.yml) as f:
            text = f.read()
        with open(m.yml, "w") as f:
            f.write(re.sub(r"(listen|connect_address): (\S+):%d\n" % m.pg, r"\1: \2:%d\n" % port, text))
        m.proc.signal(signal.SIGHUP)
        wait_until(lambda: patroni(m).get("pending_restart"), 20, "a restart is pending")
        assert says(m.pg)
        wait_until(lambda: m.sql("SELECT setting FROM pg_file_settings WHERE name = 'port'")[-1] == (str(port),), 20, "the files have it")
        another_worker(m)
        wait_until(lambda: says(m.pg) and patroni(m).get("pending_restart"), 20, "it finds the server")
        assert m.post_when_free("/restart")[0] == 200
        wait_until(lambda: says(port), 20, "the new port is in use")
        first_port, m.pg = m.pg, port
        wait_until(lambda: "Patroni restapi" in agent_sessions(m), 20, "the session of the REST API follows")
        m.pg = first_port
        # Started by hand meanwhile, with another one again.
        assert m.status("/config", "PATCH", {"pause": True})[0] == 200
        wait_until(lambda: patroni(m).get("pause"), 20, "the cluster is paused")
        with open(m.yml, "w") as f:
            f.write(text)
        m.proc.signal(signal.SIGHUP)
        wait_until(lambda: patroni(m).get("pending_restart"), 20, "a restart is pending again")
        for what in ("stop", "start"):
            run_pg(["pg_ctl", "-D", m.dir + "/data", "-w", "-l", m.dir + "/hand.log", what])
        wait_until(lambda: says(m.pg), 20, "the agent finds it")
    finally:
        c.stop()


def test_wrong_file(work):
    """What is wrong in the file takes nothing else with it: REST is up beside a header that is a number, a worker that starts anew
    goes on beside a file that is no YAML, a reload keeps the addresses that the file has lost."""
    c = Cluster(work, 1)
    m = c.members[0]
    edit(m, "restapi:\n", "restapi:\n  http_extra_headers: {X-XSS-Protection: 0}\n  allowlist: 127.0.0.1\n  username: x\n")
    # An empty text is as good as none.
    edit(m, "  initdb:\n", "  post_bootstrap: ''\n  initdb:\n")
    edit(m, "  parameters:\n", "  config_dir: ''\n  database: ''\n  proxy_address: ''\n  parameters:\n")
    try:
        c.start()
        wait_until(lambda: m.status("/primary")[0] == 200, 10, "the REST API listens")
        with urllib.request.urlopen("http://127.0.0.1:%d/health" % m.rest, timeout=5) as r:
            assert r.headers["X-XSS-Protection"] == "0"
        assert "restapi.username (line 7) has no effect; did you mean restapi.authentication.username?" in m.proc.text()
        postmaster, worker = m.postmaster(), m.helper("worker")

        edit(m, "tags:", "broken: [\ntags:")
        os.kill(worker, signal.SIGKILL)
        wait_until(lambda: "keeping the current configuration" in m.proc.text(), 10, "the next worker says what is wrong")
        wait_until(lambda: m.status("/primary")[0] == 200 and m.helper("worker") not in (None, worker), 10, "it leads")
        # Only a worker that has read the DCS knows that the cluster exists.
        wait_until(lambda: "the leader with the lock" in m.proc.text().partition("incarnation=2")[2], 10, "its first HA cycle")

        edit(m, "broken: [\ntags:", "tags:")
        edit(m, "  listen: 127.0.0.1:%d" % m.rest, "  listen: nowhere")
        edit(m, "  listen: 127.0.0.1:%d" % m.pg, "  listen: []")
        edit(m, "logging_collector: 'off'", "logging_collector: 'off'\n    work_mem: 7MB")
        edit(m, '"max_connections": 60', '"max_connections": 70')
        m.proc.signal(signal.SIGHUP)
        wait_until(lambda: m.try_sql("SHOW work_mem") == [("7MB",)], 10, "the rest of the file is in force")
        assert "bootstrap.dcs has changed, which has no effect" in m.proc.text()
        assert "restapi.listen nowhere cannot be used; keeping the current value" in m.proc.text()
        assert m.status("/primary")[0] == 200 and m.postmaster() == postmaster
    finally:
        c.stop()

"""pgregent --explain-config: the values are those that PostgreSQL runs with, and each names its source."""
import os
import re
import signal
import subprocess

from basics.run_pgregent import run
from basics.util import free_port, program, wait_until

SECRET = "not-to-be-shown"


def parse(out):
    """key -> (value, source)"""
    rows = [re.fullmatch(r"(\S+) += (.*?)  +(\S.*)", line) for line in out.splitlines() if not line.startswith("#")]
    assert rows and all(rows), out
    return {m[1]: (m[2], m[3]) for m in rows}


def explain(path, env=None):
    code, out, err = run("--explain-config", path, env=env)
    assert code == 0 and not re.search(SECRET + "|(super|repl|rewind)-pass", out + err), out + err
    return out, parse(out)


def write(path, text):
    with open(path, "w") as f:
        f.write(text)


def test_a_running_member(make):
    c = make(n=1, ttl=20, loop_wait=15, retry_timeout=4, postgresql={
        "parameters": {"max_connections": 60, "work_mem": "5MB", "temp_buffers": "9MB", "lock_timeout": "7s", "statement_timeout": "1hour"},
        "parameters_primary": {"lock_timeout": "8s"}, "parameters_replica": {"lock_timeout": "9s"}})
    m = c.members[0]
    with open(m.yml) as f:
        text = f.read().replace("    logging_collector:", "    Work_Mem: 6MB\n    max_connections: 70\n    logging_collector:")
    write(m.yml, text)
    line = text.splitlines().index("    Work_Mem: 6MB") + 1
    for setting in ("temp_buffers = '10MB'", "max_wal_senders = 7", "application_name = 'it''s'"):
        m.sql("ALTER SYSTEM SET " + setting)
    m.proc.signal(signal.SIGHUP)
    wait_until(lambda: m.sql("SHOW work_mem") == [("6MB",)], 30, "the file is in effect")

    out, rows = explain(m.yml, {"PATRONI_LOG_LEVEL": "ERROR"})
    assert "# dynamic configuration: from the DCS" in out and "# role: primary, by the leader key" in out
    p = {key.split(".", 2)[2]: row for key, row in rows.items() if key.startswith("postgresql.parameters.")}
    assert len(p) > 15
    for name, (value, _) in p.items():
        assert value == "(not set)" or m.sql("SHOW " + name) == [(value,)], name
    assert p["work_mem"] == ("6MB", "%s:%d; overrides 5MB (dynamic configuration)" % (m.yml, line))
    assert p["max_connections"][1] == "dynamic configuration; ignores 70 (%s:%d): only the dynamic configuration may set it" % (m.yml, line + 1)
    assert re.fullmatch(r"ALTER SYSTEM, postgresql.auto.conf:\d; overrides 9MB \(dynamic configuration\)", p["temp_buffers"][1])
    assert p["max_wal_senders"][1].startswith("default; ignores 7 (ALTER SYSTEM") and p["application_name"][0] == "it's"
    assert p["lock_timeout"] == ("8s", "dynamic configuration, in parameters_primary; overrides 7s (dynamic configuration)")
    assert p["statement_timeout"][0] == "(not set)" and p["statement_timeout"][1].startswith("ignores 1hour (dynamic configuration): ")
    assert rows["loop_wait"][1] == "dynamic configuration; adjusted from 15: loop_wait + 2 * retry_timeout must not exceed ttl"
    assert "loop_wait=%s\n" % rows["loop_wait"][0] in m.proc.text()
    assert rows["log.level"] == ("ERROR", "variable PATRONI_LOG_LEVEL") and rows["failsafe_mode"] == ("false", "default")
    assert rows["postgresql.authentication.superuser.password"][0] == "***"

    # As the user that runs the tests, which is root where the agent runs as another user.
    own = subprocess.run([program("pgregent"), "--explain-config", m.yml], env=dict(os.environ, PATRONI_LOG_LEVEL="ERROR"), timeout=60,
                         stdout=subprocess.PIPE, check=True)
    assert own.stdout.decode() == out

    m.proc.signal(signal.SIGTERM)
    m.proc.wait(60)
    c.store.stop()

    def files():
        return {os.path.join(d, f): os.stat(os.path.join(d, f)).st_mtime_ns for d, _, names in os.walk(m.dir) for f in names}
    before = files()
    out, rows = explain(m.yml)
    assert "# could not read the DCS" in out and "from patroni.dynamic.json" in out and files() == before
    assert rows["postgresql.parameters.work_mem"][1].endswith("overrides 5MB (patroni.dynamic.json)")


def test_files_and_variables_without_a_cluster(work):
    d = work + "/conf"
    os.mkdir(d)
    write(d + "/a.yml", """scope: shop
name: first
ttl: 40
restapi: {listen: '127.0.0.1:8008', authentication: {username: u, password: %(secret)s}}
etcd3: {url: 'http://u:%(secret)s@127.0.0.1:%(port)d'}
bootstrap:
  dcs:
    master_start_timeout: 7
    member_slots_ttl: 10min
    synchronous_mode: on
    postgresql:
      callbacks: {on_start: a}
postgresql:
  listen: 127.0.0.1:5432
  data_dir: %(work)s/none
  authentication: {replication: {username: r}, superuser: {username: s}}
  callbacks: {on_stop: b}
  pg_hba: [host all all all ldap ldapbindpasswd=%(secret)s]
  parameters:
    archive_command: AWS_SECRET_ACCESS_KEY=%(secret)s push --password %(secret)s
    synchronous_standby_names: x
log: {level: DEBUG, file_num: 9}
tags: {nofailover: true}
""" % {"secret": SECRET, "port": free_port(), "work": work})
    write(d + "/b.yml", "name: second\nlog: {file_num: null, levle: 1}\n")
    out, rows = explain(d, {"PATRONI_NAME": "third", "PATRONI_ETCD3_PASSWORD": SECRET, "PATRONI_SUPERUSER_PASSWORD": SECRET})
    a, b = d + "/a.yml", d + "/b.yml"
    assert "from bootstrap.dcs" in out
    assert rows["name"] == ("third", "variable PATRONI_NAME; overrides second (%s:1); overrides first (%s:2)" % (b, a))
    assert rows["ttl"] == ("30", "default; ignores 40 (%s:3): only the dynamic configuration may set it" % a)
    assert rows["primary_start_timeout"] == ("7", a + ":8, as master_start_timeout")
    assert rows["tags.failover_priority"] == ("0", "derived from tags.nofailover")
    assert rows["member_slots_ttl"] == ("10min", a + ":9")
    assert rows["log.file_num"] == ("4", "default; unset by null (%s:2); overrides 9 (%s:22)" % (b, a))
    assert rows["log.levle"] == ("(not set)", "ignores 1 (%s:2): no such setting" % b)
    assert rows["etcd3.password"] == ("(not set)", "ignores *** (variable PATRONI_ETCD3_PASSWORD): no other variable of its section is set")
    assert "replaces the whole section" in rows["postgresql.callbacks.on_start"][1] and rows["postgresql.callbacks.on_stop"][0] == "b"
    assert rows["postgresql.pg_hba.0"][0] == "host all all all ldap ldapbindpasswd=***"
    assert rows["postgresql.parameters.synchronous_standby_names"] == ("(set by the agent)", "synchronous_mode; overrides x (%s:21)" % a)

    write(b, "scope: null\nbootstrap: {dcs: {ttl: 900, loop_wait: 0}}\n")
    code, out, err = run("--explain-config", d)
    assert code == 1 and "the agent would not start: scope is not defined" in err and parse(out)["name"][0] == "first"
    assert parse(out)["ttl"][1].startswith(b + ":2; adjusted from 900: the maximum is 300")
    assert parse(out)["loop_wait"] == ("1", b + ":2; adjusted from 0: the minimum is 1")

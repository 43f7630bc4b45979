"""Input that is too large or wrong: the command that takes it says so, and nothing outdated is shown."""
import concurrent.futures
import http.client
import json
import os
import pty
import signal
import subprocess

from dcs_servers import stores
from members.cluster import Cluster
from members.ctl_rig import Ctl
from basics.run_pgregent import run
from basics.util import program, wait_until

LIMIT = 262144
RULES = ["local all all trust", "host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"]


def on_node(m, *args, **kw):
    r = Ctl(m.cluster).run(*args, store=False, env={"RUNTIME_DIRECTORY": m.run}, **kw)
    return r.returncode, r.stdout.decode(), r.stderr.decode()


def size(config):
    return len(json.dumps(config, separators=(",", ":")))


def warnings_of(m, method, body):
    c = http.client.HTTPConnection("127.0.0.1", m.rest, timeout=30)
    try:
        c.request(method, "/config", json.dumps(body))
        r = c.getresponse()
        assert r.status == 200 and json.loads(r.read()) == m.cluster.store.json("config")
        return r.headers.get_all("Pgregent-Warning") or []
    finally:
        c.close()


def put_large(c, key, value):
    """The value is too long for a command line."""
    subprocess.run(["etcdctl", "--endpoints", c.store.url, "put", "/service/it/" + key], input=json.dumps(value).encode(),
                   env=dict(os.environ, ETCDCTL_API="3"), check=True, stdout=subprocess.DEVNULL, timeout=30)


def check_limit(c, m):
    first = c.store.json("config")
    rules = RULES + ["host all user%05d 10.0.0.0/8 scram-sha-256" % i for i in range(5000)]
    code, out, err = on_node(m, "edit-config", "--apply", "-", "--force", text=json.dumps({"postgresql": {"pg_hba": rules}}))
    assert (code, err) == (0, "") and "+  - host all user04999" in out and out.endswith("Configuration changed\n")
    wait_until(lambda: m.try_sql("SELECT count(*) FROM pg_hba_file_rules") == [(len(rules),)], 30, "PostgreSQL has the rules")

    full = dict(c.store.json("config"), filler="")
    full["filler"] = "x" * (LIMIT - size(full))
    assert m.status("/config", "PUT", full, timeout=30)[0] == 200 and c.store.json("config") == full
    wait_until(lambda: json.loads(m.status("/config")[1]) == full, 30, "GET /config shows it")
    refusal = "would have %d bytes as JSON, at most %d are allowed" % (LIMIT + 6, LIMIT)
    status, text = m.status("/config", "PATCH", {"a": 1})
    assert status == 413 and refusal in text
    for way in ((), ("-c", m.yml)):
        code, out, err = on_node(m, *way, "edit-config", "-s", "a=1", "--force")
        assert (code, out) == (1, "") and refusal in err
    assert c.store.json("config") == full
    assert "Success" in on_node(m, "pause", "--wait")[1] and "Success" in on_node(m, "resume", "--wait")[1]
    assert "more than the limit" not in m.proc.text()
    assert m.status("/config", "PUT", first)[0] == 200


def check_configuration_of_another_program(c, m):
    first = c.store.json("config")
    put_large(c, "config", dict(first, filler="y" * 2 * LIMIT))
    wait_until(lambda: "yyy" in on_node(m, "show-config")[1], 30, "the large configuration is shown")
    assert "more than the limit of %d" % LIMIT in on_node(m, "show-config")[2]
    assert m.proc.text().count("more than the limit of %d" % LIMIT) == 1
    assert m.status("/config", "PATCH", {"a": 1})[0] == 413
    assert "Success" in on_node(m, "pause", "--wait")[1] and "Success" in on_node(m, "resume", "--wait")[1]

    put_large(c, "config", dict(first, filler="z" * 4 * LIMIT))
    unreadable = "larger than 1048576 bytes and cannot be read"
    wait_until(lambda: unreadable in m.status("/config")[1], 30, "GET /config says why it has none")
    for way in ((), ("-c", m.yml)):
        code, out, err = on_node(m, *way, "show-config")
        assert (code, out) == (1, "") and unreadable in err
    assert unreadable in on_node(m, "pause")[2]
    assert unreadable in m.status("/config", "PATCH", {"a": 1})[1] and unreadable in m.proc.text() and m.is_primary()
    assert m.status("/config", "PUT", first)[0] == 200
    wait_until(lambda: m.status("/config")[0] == 200, 30, "the configuration is readable again")


def check_warnings(c, m):
    first = c.store.json("config")
    assert warnings_of(m, "PATCH", {"maximum_lag_on_failover": 5, "postgresql": {"parameters": {"work_mem": "8MB", "wal_level": None}}}) == []
    wrong = {"parameters": {"work_mem": "8mb", "max_wal_senders": 1, "a\r\nb": "\u00e9"}}
    got = warnings_of(m, "PATCH", {"ttl": "30s", "postgresql": wrong})
    for text in ("ttl 30s: a whole number without a unit is allowed; it has no effect", "work_mem 8mb has no effect",
                 "max_wal_senders=1 failed validation", "a\\x0d\\nb ??"):
        assert any(text in line for line in got), (text, got)
    assert len(warnings_of(m, "PUT", dict(first, postgresql={"parameters": {"wrong%d" % i: 1 for i in range(50)}}))) == 8
    assert warnings_of(m, "PUT", first) == []
    wait_until(lambda: json.loads(m.status("/config")[1]) == first, 30, "GET /config shows it")
    _, _, err = on_node(m, "edit-config", "-s", "postgresql.pg_hba=[host all all 10.0.0.0 md5]", "-s", "ttl=030", text="n\n")
    assert "Warning: ttl is 24, because" in err and "Warning: postgresql.pg_hba.0 " in err and "such as 10.0.0.0/32" in err
    assert "Warning: postgresql.pg_hba does not admit the replication role" in err
    for slot, invalid in (("a-b={type: physical}", True), ("a={type: logical, database: d}", True), ("a={type: physical}", False)):
        _, _, err = on_node(m, "edit-config", "-s", "slots." + slot, text="n\n")
        assert ("Warning: slots.%s is invalid" % slot.split("=")[0] in err) == invalid, err


def check_many_members(c, m):
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda i: c.store.put("members/x%03d" % i, '{"state": "stopped"}'), range(130)))
    wait_until(lambda: json.loads(m.status("/cluster")[1]).get("members_omitted") == 3, 30, "GET /cluster counts the others")
    assert "128 members of cluster it were read, and 3 more are left out" in on_node(m, "list")[2]
    assert m.proc.text().count("more than 128 member keys") == 1


def test_large_and_wrong_dynamic_configuration(work):
    c = Cluster(work, n=1, store=stores.new(work, "etcd3"), ttl=20, retry_timeout=5)
    try:
        m = c.start().members[0]
        check_warnings(c, m)
        check_limit(c, m)
        check_configuration_of_another_program(c, m)
        check_many_members(c, m)
    finally:
        c.stop()


def edit(m, old, new):
    with open(m.yml) as f:
        text = f.read()
    assert old in text
    with open(m.yml, "w") as f:
        f.write(text.replace(old, new))


def history_on_a_terminal(m):
    master, slave = pty.openpty()
    try:
        subprocess.run([program("pgregentctl"), "-c", m.yml, "history"], stdout=slave, check=True, timeout=60)
        return os.read(master, 65536).decode()
    finally:
        os.close(master)
        os.close(slave)


def test_nofailover_on_the_only_replica(make):
    """The command that the refusal names brings a leader. On the way: a wrong rule at a reload, and the header of `list`."""
    c = make(n=2)
    n0, n1 = c.members
    edit(n1, "tags: {}", "tags: {nofailover: true}")
    edit(n1, "  basebackup:", "  pg_hba_primary: %s\n  pg_hba_standby_leader: [host all all all scram-sha256]\n  basebackup:" % json.dumps(RULES))
    n1.proc.signal(signal.SIGHUP)
    wait_until(lambda: "nofailover" in on_node(n1, "list")[1], 30, "the tag is published")
    assert "did you mean scram-sha-256?" in n1.proc.text()
    code, _, err = run("--validate-config", "-i", n1.yml)
    assert code == 1 and 'invalid authentication method "scram-sha256"; did you mean scram-sha-256? (line ' in err
    assert "n1 is excluded by its tag nofailover" in on_node(n0, "switchover", "--force")[2]

    n0.proc.signal(signal.SIGTERM)
    n0.proc.wait(60)
    wait_until(lambda: c.store.get("leader") is None and "| n0 " not in on_node(n1, "list")[1], 30, "the keys of n0 are gone", 0.2)
    code, _, err = on_node(n1, "failover", "--candidate", "n1", "--force")
    assert code == 1 and err.startswith("Error: No candidates found to failover to\n") and "Remove tags.nofailover" in err
    edit(n1, "tags: {nofailover: true}", "tags: {}")
    cure = next(line for line in err.splitlines() if line.startswith("n1 ")).split("then run: pgregentctl ")[1]
    assert on_node(n1, *cure.split())[0] == 0
    wait_until(n1.is_primary, 60, "n1 leads")

    usual = "no recovery target specified; "
    wait_until(lambda: usual in on_node(n1, "history")[1], 30, "the history has the promotion")
    shown = history_on_a_terminal(n1)
    assert usual not in shown and c.store.json("history")[0][2][len(usual):] in shown

    os.rename(n0.dir + "/data", n0.dir + "/former")
    edit(n0, "  basebackup:", "  create_replica_methods: [never]\n  never: {command: 'false'}\n  basebackup:")
    n0.start()
    wait_until(lambda: on_node(n0, "list")[0] == 0, 30, "the agent without a data directory answers")
    assert "Cluster: it (%s)" % c.store.get("initialize") in on_node(n0, "list")[1]


def test_rules_are_judged_as_postgresql_judges_them(make):
    m = make(n=1).members[0]
    hba = ["host all all 10.0.0.0/8 md5", "host all all 10.0.0.0 255.0.0.0 md5", "host all all ::1/128 trust # a, comment",
           "host a, b u,v all md5", 'host "a b" "c#d" example.org scram-sha-256', "host all all .example.org ident map=x",
           "hostnossl all +g samenet reject", "local all all peer", "host all all fe80::1%lo/64 md5", "host all all 10/8 md5",
           'host all all all ldap ldapserver=a ldapprefix="cn=a, b"', "host all all all pam", "hosts all all all md5",
           "Host all all all md5", "host,local all all all md5", "host", "host all", "host all all", "host all all md5",
           "host all all 10.0.0.0 md5", "host all all 10.0.0.0/33 md5", "host all all 10.0.0.0/ md5", "host all all ::1/129 md5",
           "host all all 10.0.0.256/8 md5", "host all all ::1 255.0.0.0 md5", "host all all 10.0.0.0/8,10.1.0.0/16 md5",
           "host all all all MD5", "host all all all scram-sha256", "host all all all md5,trust", "host all all all peer",
           "local all all gss", "host all all all cert", "local all all 127.0.0.1/32 trust", "local all all", "host all all all md5 trust",
           "host all all all sspi", "host all all 10.0.0.0/8 255.0.0.0 md5"]
    with open(m.dir + "/data/pg_hba.conf", "w") as f:
        f.write("\n".join(hba) + "\n")
    rejected = {n - 1 for n, in m.sql("SELECT line_number FROM pg_hba_file_rules WHERE error IS NOT NULL OR type IS NULL")}
    assert rejected == set(range(12, len(hba)))
    for part in (range(0, 25), range(25, len(hba))):
        with open(m.dir + "/rules.yml", "w") as f:
            json.dump({"postgresql": {"pg_hba": [hba[i] for i in part]}}, f)
        err = run("--validate-config", m.dir + "/rules.yml")[2]
        assert {i for i in part if "postgresql.pg_hba.%d " % (i - part[0]) in err} == rejected & set(part), err

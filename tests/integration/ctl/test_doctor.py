"""pgregentctl doctor and report on real clusters. The tests share one cluster, and each removes the fault that it has provoked."""
import concurrent.futures
import contextlib
import datetime
import glob
import json
import os
import pathlib
import shutil
import signal
import socket
import stat
import subprocess
import tempfile

import pytest

from members.cluster import Cluster, Member
from members.ctl_rig import Ctl
from doubles.mocks import Mock
from basics.pki import openssl
from dcs_servers import stores
from dcs_servers.store_raft import PASSWORD as RAFT_PASSWORD, Votes
from basics.util import give_to_pg_user, remove_tree, wait_until

HBA = ["local all all trust", "host all postgres 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 md5", "host all all 127.0.0.1/32 md5"]
REST_PASSWORD = "rest-s3cret"
PASSWORDS = ["super-pass", "repl-pass", "rewind-pass", REST_PASSWORD]
BOUND = 60


class Private(Member):
    """Its file is closed to other users, and its REST API needs a login."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name, extra="log: {dir: %s}\n" % os.path.join(cluster.base, name))
        with open(self.yml) as f:
            text = f.read()
        with open(self.yml, "w") as f:
            f.write(text.replace("restapi:\n", "restapi:\n  authentication: {username: admin, password: %s}\n" % REST_PASSWORD)
                    .replace("logging_collector: 'off'", "logging_collector: 'on'"))
        give_to_pg_user(self.yml)
        os.chmod(self.yml, 0o600)


@pytest.fixture(scope="module")
def cluster(work_base):
    base = tempfile.mkdtemp(prefix="t", dir=work_base)
    os.chmod(base, 0o755)
    give_to_pg_user(base)
    c = Cluster(base, member=Private, ttl=60, retry_timeout=20, postgresql={"use_pg_rewind": True, "pg_hba": HBA})
    try:
        c.start().wait_followed(c.members[0], BOUND)
        yield c
    finally:
        c.stop()
        remove_tree(base)


def on_node(cluster, member, *args, env=None):
    return Ctl(cluster).run(*args, store=False, env=dict(env or {}, RUNTIME_DIRECTORY=member.run))


def doctor(cluster, member=None, config=None):
    """Through the member's socket, or with a file. The exit status must agree with the findings."""
    args = ("doctor", "-f", "json")
    r = on_node(cluster, member, *args) if member else Ctl(cluster).run("-c", config or cluster.members[0].yml, *args, store=False)
    assert r.returncode in (0, 1), r.stderr
    doc = json.loads(r.stdout)
    assert r.returncode == any(f["level"] != "note" for f in doc["findings"])
    assert all(f["what"] and f["why"] and f["fix"] for f in doc["findings"])
    return doc


def wait_for(cluster, holds, **how):
    docs = []
    wait_until(lambda: docs.append(doctor(cluster, **how)) or holds(docs[-1]), BOUND, lambda: json.dumps(docs[-1], indent=1), every=0.3)
    return docs[-1]


def finds(cluster, *wanted, **how):
    """Each of wanted is (name, member, a part of what was found)."""
    return wait_for(cluster, lambda doc: all(any((f["name"], f["member"]) == (name, member) and text in f["what"] for f in doc["findings"])
                                             for name, member, text in wanted), **how)


def names(doc):
    return {f["name"] for f in doc["findings"]}


def skipped(doc):
    return {(row["member"], row["check"]) for row in doc["not_checked"]}


def healthy(cluster, **how):
    return wait_for(cluster, lambda doc: all(f["level"] == "note" for f in doc["findings"]) and
                    {check for _, check in skipped(doc)} <= {"watchdog", "files, certificates and memory", "the cgroup's memory limit"}, **how)


@contextlib.contextmanager
def dynamic(cluster, change, back):
    def apply(patch):
        Ctl(cluster).ok("edit-config", "--force", "--apply", "-", text=json.dumps(patch))
    apply(change)
    try:
        yield
    finally:
        apply(back)


@contextlib.contextmanager
def edited(member, old, new):
    with open(member.yml) as f:
        before = f.read()
    assert old in before

    def write(text):
        with open(member.yml, "w") as f:
            f.write(text)
        member.proc.signal(signal.SIGHUP)
    write(before.replace(old, new))
    try:
        yield
    finally:
        write(before)


def certificate(directory, name, days):
    crt, key = os.path.join(directory, name + ".crt"), os.path.join(directory, name + ".key")
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", str(days), "-subj", "/CN=" + name,
            "-keyout", key, "-out", crt)
    for path in (crt, key):
        give_to_pg_user(path)
    os.chmod(key, 0o600)
    return crt, key


def test_a_healthy_cluster_has_no_warning(cluster):
    for how, node in (({}, "n0"), ({"member": cluster.members[1]}, "n1")):
        doc = healthy(cluster, **how)
        assert doc["node"] == node and doc["scope"] == "it"
        assert {m for m, check in skipped(doc) if check.startswith("files")} == {"n0", "n1", "n2"} - {node}
        without = {f["member"] for f in doc["findings"] if f["name"] == "no_watchdog"}
        assert {m for m, check in skipped(doc) if check == "watchdog"} | without >= {"n1", "n2"}
    text = on_node(cluster, cluster.members[1], "doctor").stdout.decode()
    assert "Not checked:" in text and "Files were checked on this node (n1) only." in text, text
    assert Ctl(cluster).run("doctor", "no-such-cluster").returncode == 3


def test_the_route_is_guarded_and_serves_requests_that_overlap(cluster, work):
    n0 = cluster.members[0]
    assert n0.status("/pgregent/checks", "POST", timeout=BOUND)[0] == 401
    assert n0.status("/pgregent/checks", timeout=BOUND)[0] == 404
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        assert [doc["node"] for doc in pool.map(lambda _: healthy(cluster), range(3))] == ["n0"] * 3
    with open(work + "/ctl.yml", "w") as f:
        json.dump({"scope": "it", cluster.store.kind: cluster.store.section("n0")}, f)
    doc = wait_for(cluster, lambda doc: {row["member"] for row in doc["not_checked"] if "status 401" in row["reason"]} == {"n0", "n1", "n2"},
                   config=work + "/ctl.yml")
    assert doc["node"] is None


def test_logins_that_would_fail_after_a_failover(cluster):
    n0, n1, n2 = cluster.members
    rules = json.dumps(["host replication all 127.0.0.1/32 reject"] + HBA)
    with edited(n1, "  basebackup:\n", "  pg_hba: %s\n  basebackup:\n" % rules), edited(n2, "rewind-pass", "wrong-pass"):
        doc = finds(cluster, ("hba_locks_out", "n0", "replication login to n1"), ("hba_locks_out", "n2", "replication login to n1"),
                    ("login_refused", "n2", "rewind login to n0"))
        assert not [f for f in doc["findings"] if f["member"] == "n1" and f["name"] in ("hba_locks_out", "login_refused")]
    n0.sql("REVOKE EXECUTE ON FUNCTION pg_read_binary_file(text) FROM rewind_user")
    try:
        finds(cluster, ("rewind_not_permitted", "n1", "on n0"))
    finally:
        n0.sql("GRANT EXECUTE ON FUNCTION pg_read_binary_file(text) TO rewind_user")
    with edited(n1, "  basebackup:\n", "  pg_hba: %s\n  basebackup:\n" % json.dumps(HBA + ["host all all 127.0.0.1/32 nonsense"])):
        finds(cluster, ("hba_not_applied", "n1", "nonsense"))
    healthy(cluster)


def test_closed_ports_clocks_versions_and_a_patroni_member(cluster):
    """Two more members exist as keys: one is a mock with a wrong clock, and the other looks like Patroni on ports where nothing listens."""
    def answer(method, path, body):
        now = (datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(minutes=10)).isoformat(timespec="microseconds")
        return 200, {"name": "ahead", "scope": "it", "time": now, "received": now, "conditions": [], "findings": [], "server_version": 90624}
    mock = Mock(answer)
    patroni = Mock(lambda *_: (200, {"state": "running", "patroni": {"version": "4.1.0"}}))
    with socket.socket() as closed, socket.socket() as silent:
        closed.bind(("127.0.0.1", 0))
        silent.bind(("127.0.0.1", 0))
        silent.listen()

        def key(api, port, **more):
            return json.dumps(dict(more, api_url=api + "/patroni", conn_url="postgres://127.0.0.1:%d/postgres" % port, state="running",
                                   role="replica", tags={"nofailover": True}))
        nowhere = closed.getsockname()[1]
        keys = {"ahead": key(mock.url, silent.getsockname()[1], pgregent="0.0.1"), "old": key(patroni.url, nowhere, version="4.1.0"),
                "gone": key("http://127.0.0.1:%d" % nowhere, nowhere, pgregent="0.0.1")}
        try:
            for name, value in keys.items():
                cluster.store.put("members/" + name, value)
            doc = finds(cluster, ("rest_unreachable", "n1", "REST API of gone"), ("postgres_unreachable", "n2", "on old at port %d" % nowhere),
                        ("postgres_unreachable", "n0", "timed out"), ("clock_skew", None, "the clock of ahead is at least"),
                        ("postgres_major_differs", None, "ahead 9.6.24"), ("agent_version_differs", None, "old patroni 4.1.0"),
                        ("member_unreachable", "gone", ""))
            reasons = {row["member"]: row["reason"] for row in doc["not_checked"] if row["check"].startswith("its settings")}
            assert "Patroni" in reasons["old"] and "does not respond" in reasons["gone"]
            assert not patroni.paths("POST")
        finally:
            for name in keys:
                cluster.store.delete("members/" + name)
            for m in (mock, patroni):
                m.server.shutdown()
                m.server.server_close()
    wait_for(cluster, lambda doc: not names(doc) & {"clock_skew", "postgres_unreachable", "rest_unreachable"})


def test_files_and_certificates(cluster):
    n1 = cluster.members[1]
    public = tempfile.mkdtemp(prefix="pgregent-doctor.", dir="/tmp")
    try:
        os.chmod(public, 0o755)
        soon, key = certificate(public, "soon", 3)
        late, _ = certificate(public, "late", 90)
        config = shutil.copy(n1.yml, public + "/n1.yml")
        with open(config, "a") as f:
            f.write("ctl: %s\n" % json.dumps({"certfile": soon, "keyfile": key, "cacert": late}))
        for path, mode in ((config, 0o666), (key, 0o644), (n1.dir + "/data", 0o755)):
            os.chmod(path, mode)
        doc = finds(cluster, ("secret_file_readable", "n1", "n1.yml has mode 0666"), ("configuration_writable", "n1", "n1.yml"),
                    ("secret_file_readable", "n1", "ctl.keyfile"), ("certificate_expires", "n1", "ctl.certfile " + soon),
                    ("data_directory_permissions", "n1", "0755"), config=config)
        assert "late.crt" not in json.dumps(doc)
        os.chmod(public, 0o700)
        assert not names(doctor(cluster, config=config)) & {"secret_file_readable", "configuration_writable"}
    finally:
        os.chmod(n1.dir + "/data", 0o700)
        shutil.rmtree(public)
    _, key = certificate(n1.dir + "/data", "server", 3)
    with edited(n1, "    logging_collector:", "    ssl: 'on'\n    logging_collector:"):
        finds(cluster, ("certificate_expires", "n1", "ssl_cert_file"), member=n1)
        os.chmod(key, 0o640 | stat.S_IROTH)
        finds(cluster, ("key_file_permissions", "n1", "ssl_key_file"), member=n1)
        os.chmod(key, 0o600)


def test_settings_that_defeat_failover(cluster):
    n0, n1, n2 = cluster.members
    parameters = {"fsync": "off", "full_page_writes": "off", "work_mem": "1TB"}
    with dynamic(cluster, {"maximum_lag_on_failover": 0, "postgresql": {"use_slots": False, "use_pg_rewind": False, "parameters": parameters}},
                 {"maximum_lag_on_failover": 1048576, "postgresql": {"use_slots": None, "use_pg_rewind": True, "parameters": None}}):
        finds(cluster, ("maximum_lag_zero", None, ""), ("wal_not_kept", "n1", ""), ("rewind_off", "n2", ""), ("not_crash_safe", "n0", "fsync"),
              ("not_crash_safe", "n2", "full_page_writes"), ("memory_overcommitted", "n0", "work_mem"))
    with edited(n1, "tags: {}", "tags: {nofailover: true, nosync: true}"), edited(n2, "tags: {}", "tags: {failover_priority: 0}"), \
            dynamic(cluster, {"synchronous_mode": True, "synchronous_mode_strict": True,
                              "postgresql": {"parameters": {"synchronous_commit": "local"}}},
                    {"synchronous_mode": None, "synchronous_mode_strict": None, "postgresql": {"parameters": None}}):
        finds(cluster, ("all_replicas_nofailover", None, ""), ("strict_mode_too_few_members", None, "only one"),
              ("synchronous_commit_off", "n0", "local"))
    with dynamic(cluster, {"pause": True}, {"pause": None}), \
            edited(n2, "tags: {}", "tags: {}\nwatchdog: {mode: required, device: %s/no-device}" % n2.dir):
        doc = finds(cluster, ("paused", None, ""), ("watchdog_required_missing", "n2", "no-device does not exist"), member=n2)
        assert "maintenance_mode" not in names(doc)
        assert {"maintenance_mode", "watchdog_unusable"} <= {f["condition"] for f in doc["findings"]}
        text = on_node(cluster, n2, "doctor").stdout.decode()
        assert text.count("[maintenance_mode]") == text.count("[watchdog_unusable]") == 1 and "[paused]" not in text
        assert on_node(cluster, n2, "why", "paused").stdout.startswith(b"maintenance_mode: a condition of level info")
        assert b"use_pg_rewind" in on_node(cluster, n2, "why", "rewind_off").stdout
        os.close(os.open(n2.dir + "/no-device", os.O_CREAT, 0o400))
        finds(cluster, ("watchdog_required_missing", "n2", "no-device is not writable"))


def unpacked(path):
    directory = tempfile.mkdtemp(dir=os.path.dirname(path))
    subprocess.run(["tar", "-xf", path, "-C", directory], check=True, timeout=BOUND)
    files = {}
    for name in glob.glob(directory + "/pgregent-report/*"):
        with open(name, errors="replace") as f:
            files[os.path.basename(name)] = f.read()
    return files


def test_the_report_has_everything_but_the_secrets(cluster, work):
    n0 = cluster.members[0]
    secrets = PASSWORDS + ["in-sql-1", "in-sql-2", "in-sql-3", "in-conninfo", "in-command", "in-url"]
    log = glob.glob(n0.dir + "/data/log/*")[0]
    with open(log, "a") as f:
        f.write("the beginning\n" + "filler \0\n" * 150000)
    for statement in ("ALTER ROLE nobody PASSWORD 'in-sql-1'", "DO $$BEGIN EXECUTE 'ALTER ROLE nobody password ''in-sql-2'''; END$$",
                      "ALTER ROLE nobody PASSWORD\n$x$in-sql-3$x$", "SELECT nothing('host=h password=in-conninfo')",
                      "SELECT nothing('%s')" % " ".join(PASSWORDS)):
        assert n0.try_sql(statement) is None

    def logged():
        with open(log, errors="replace") as f:
            return REST_PASSWORD in f.read()
    wait_until(logged, BOUND, "the statements are in PostgreSQL's log")
    command = "AWS_SECRET_ACCESS_KEY=in-command push https://user:in-url@example.invalid/ %p"
    with dynamic(cluster, {"postgresql": {"parameters": {"archive_command": command}}}, {"postgresql": {"parameters": None}}):
        cluster.wait_listed(n0, lambda row: "archive_command" in n0.status("/config")[1], BOUND)
        runs = [Ctl(cluster).run("report", "-o", work + "/0.tar"), on_node(cluster, n0, "report", "-o", work + "/1.tar")]
    for i, r in enumerate(runs):
        path = "%s/%d.tar" % (work, i)
        assert r.returncode == 0 and b"query text" in r.stdout, r.stderr
        assert stat.S_IMODE(os.stat(path).st_mode) == 0o600
        files = unpacked(path)
        assert set(files) == {"MANIFEST", "status.json", "events.json", "doctor.json", "dynamic-config.json", "node-config.json",
                              "versions.txt", "agent.log", "postgresql.log"}
        assert [(name, s) for name, text in files.items() for s in secrets if s in text] == []
        assert all(name in files["MANIFEST"] for name in set(files) - {"MANIFEST"})
        assert json.loads(files["status.json"])["leader"] == "n0" and json.loads(files["node-config.json"])["name"] == "n0"
        assert json.loads(files["events.json"]) and "push https://user:***@" in files["dynamic-config.json"]
        assert "ALTER ROLE nobody PASSWORD ***" in files["postgresql.log"] and "the beginning" not in files["postgresql.log"]
        assert "rule=" in files["agent.log"]
    before = sorted(os.listdir(work)), os.stat(work + "/0.tar")
    for target, why in ((work + "/0.tar", b"already exists"), (work + "/no/such.tar", b"No such file")):
        r = Ctl(cluster).run("report", "-o", target)
        assert r.returncode == 1 and why in r.stderr
    assert before == (sorted(os.listdir(work)), os.stat(work + "/0.tar"))


def test_round_trips(cluster):
    everyone = {m.name for m in cluster.members}
    pairs = {name: everyone - {name} for name in everyone}
    trips = wait_for(cluster, lambda doc: {name: set(row) for name, row in doc["round_trips_us"].items()} == pairs)["round_trips_us"]
    assert all(time_us > 0 for row in trips.values() for time_us in row.values())
    assert b" ms to n1" in on_node(cluster, cluster.members[0], "doctor").stdout.split(b"Round trips:")[1]


def test_repeated_fences_bring_a_longer_ttl(work):
    c = Cluster(work, n=1, store=stores.new(work, "etcd3"), ttl=8)
    try:
        (n0,) = c.start().members
        # Without the DCS the worker demotes the primary, and without the worker the supervisor kills it.
        for frozen in (lambda: [c.store.proc.proc.pid], lambda: [c.store.proc.proc.pid, n0.helper("worker")]):
            assert "repeated_fences" not in names(doctor(c))
            postmaster, pids = n0.postmaster(), frozen()
            for pid in pids:
                os.kill(pid, signal.SIGSTOP)
            wait_until(lambda: not os.path.exists(f"/proc/{postmaster}"), BOUND, "the primary stops")
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)
            c.wait_leader(BOUND)
            # The worker saves its events only after a change of role, and the next round stops it.
            wait_until(lambda: '"demoting"' in pathlib.Path(n0.run, "it.n0/events.json").read_text(), BOUND, "the events are saved")
        advice = ("repeated_fences", None, "2 times in the last 24 hours with ttl 8; the recommended ttl is 16")
        finds(c, advice)
        Ctl(c).ok("edit-config", "--force", "-s", "member_slots_ttl=600")
        wait_until(lambda: "member_slots_ttl" in n0.status("/pgregent/events")[1], BOUND, "the change is recorded")
        finds(c, advice)
        Ctl(c).ok("edit-config", "--force", "-s", "ttl=16")
        wait_for(c, lambda doc: "repeated_fences" not in names(doc))
    finally:
        c.stop()


def test_embedded_etcd_and_an_outage_of_everything(work):
    c = Cluster(work, n=2, store=Votes(work, ("n0", "n1")), ttl=15, retry_timeout=5)
    try:
        n0, n1 = c.start().members
        wait_for(c, lambda doc: "embedded_etcd_too_few_nodes" in names(doc) and "embedded_etcd_unreachable" not in names(doc) and
                 not [check for _, check in skipped(doc) if "etcd" in check or check.startswith("its settings")], member=n0)
        c.store.proc.signal(signal.SIGSTOP, "n1")
        port = c.store.votes["n1"]
        finds(c, ("embedded_etcd_unreachable", "n0", ":%d:" % port), ("embedded_etcd_unreachable", "n0", ":%d:" % (port + 100)), member=n0)
    finally:
        # Without a quorum an orderly shutdown would wait for the DCS.
        for m in c.members:
            if m.proc is not None:
                m.kill_all()
        c.store.proc.kill()
        c.stop()
    with open(n0.yml, "a") as f:
        f.write("retry_timeout: 1\n")
    os.chmod(n0.dir + "/data", 0o755)
    os.mkdir(work + "/bin")
    with open(work + "/bin/journalctl", "w") as f:
        f.write("#!/bin/sh\necho from the journal: %s\n" % RAFT_PASSWORD)
    os.chmod(work + "/bin/journalctl", 0o755)
    r = Ctl(c).run("report", "-o", work + "/down.tar", env={"PATH": work + "/bin"})
    assert r.returncode == 0, r.stderr
    files = unpacked(work + "/down.tar")
    assert {"cluster_unreachable", "data_directory_permissions"} <= names(json.loads(files["doctor.json"]))
    assert files["journal.log"] == "from the journal: ***\n" and json.loads(files["dynamic-config.json"])["retry_timeout"] == 5
    assert "status.json" in files["MANIFEST"].split("Not collected:")[1]
    assert not [name for name, text in files.items() if RAFT_PASSWORD in text]

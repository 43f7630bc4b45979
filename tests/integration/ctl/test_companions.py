"""Patroni's companion programs, called as its configuration files call them: patroni_barman, patroni_wale_restore, patroni_aws. All servers
are mocks on loopback, wal-e is a script of the test's own."""
import json
import os
import shutil
import ssl
import subprocess
import time
import urllib.parse

import pytest

from members.cluster import Cluster, Member
from doubles.mocks import Mock, signed_rightly
from basics.util import as_pg_user, free_port, program, run_pg, wait_until

SECRET = "SecretSecret/Secret+Secret"
# As the agent calls every method that has no no_params.
AGENT = ("--scope=it", "--role=replica", "--connstring=host=127.0.0.1 port=1", "--keep_data=True", "--no_leader=1")


def run(work, name, *args, env=None):
    """Under its name, with an environment that holds nothing of ours. The exit code and all that was said."""
    link = os.path.join(work, name)
    if not os.path.lexists(link):
        os.symlink(program("pgregentctl"), link)
    r = subprocess.run([link, *args], env={"PATH": f"{work}/bin:/usr/bin:/bin", "HOME": work, **(env or {})}, capture_output=True, text=True,
                       timeout=30)
    assert SECRET not in r.stdout + r.stderr
    assert "Sanitizer" not in r.stderr, r.stderr
    return r.returncode, r.stdout + r.stderr


@pytest.fixture
def mock():
    made = []

    def of(answer, **kw):
        made.append(Mock(answer, **kw))
        return made[-1]
    yield of
    for m in made:
        m.close()


class Barman:
    """pg-backup-api. What `orders` and `looks` hold is answered one after the other, the last one for good."""

    def __init__(self, orders=((202, {"operation_id": "20261222T1"}),), looks=((200, {"status": "DONE"}),), status=(200, "OK")):
        self.orders, self.looks, self.status = list(orders), list(looks), status

    def __call__(self, method, path, body):
        if path == "/status":
            return (self.status[0], json.dumps(self.status[1])) if self.status else None
        answers = self.orders if method == "POST" else self.looks
        return answers.pop(0) if len(answers) > 1 else answers[0]


def barman(work, url, *args, env=None):
    return run(work, "patroni_barman", "--api-url", url, "--retry-wait=0", "--max-retries=3", *args, env=env)


def recover(work, url, *args):
    return barman(work, url, "recover", "--barman-server=my server", "--ssh-command=ssh postgres@here", f"--datadir={work}/data",
                  "--loop-wait=0", *AGENT, *args)


def test_barman_recover(work, mock):
    m = mock(Barman(looks=[(200, {"status": "IN_PROGRESS"}), (503, "<html>"), (200, {"status": "DONE"})]))
    code, said = recover(work, m.url)
    assert code == 0, said
    assert m.paths("POST") == ["/servers/my%20server/operations"] and m.paths("GET")[-1] == "/servers/my%20server/operations/20261222T1"
    order = next(json.loads(body) for method, _, body, _ in m.seen if method == "POST")
    assert order == {"type": "recovery", "backup_id": "latest", "remote_ssh_command": "ssh postgres@here",
                     "destination_directory": f"{work}/data"}
    # The address may have a path, lead elsewhere, and hold a login, which is nobody's business.
    login = "me:" + urllib.parse.quote(SECRET, safe="")
    away = mock(lambda method, path, body: (301, "", [("Location", m.url + path.replace("/api", ""))]))
    code, said = recover(work, f"http://{login}@127.0.0.1:{away.port}/api/", "--backup-id", "first-full")
    assert code == 0 and json.loads(m.seen[-2][2])["backup_id"] == "first-full", said
    assert recover(work, f"http://me:{SECRET}@127.0.0.1:{away.port}/api/")[0] == 254


def test_barman_recover_fails(work, mock):
    failed = mock(Barman(looks=[(200, {"status": "FAILED"})]))
    assert recover(work, failed.url)[0] == 1
    for orders in ([(404, {"error": "Server 'x' does not exist"})], [(200, ["operation_id"])],
                   [(200, {"operation_id": {}})]):
        m = mock(Barman(orders=orders))
        code, said = recover(work, m.url)
        assert code == 2 and len(m.paths("POST")) == 3 and said.count("\n") == 4, said
        assert "exist" in said or orders[0][0] == 200
    # An order that may have arrived is not given twice: what is no JSON comes from somebody in between.
    for orders in ([None], [(200, "x" * 3000000)], [(200, "no JSON")], [(504, "<html>Gateway Time-out</html>")]):
        m = mock(Barman(orders=orders))
        assert recover(work, m.url)[0] == 2 and len(m.paths("POST")) == 1
    for looks in ([(200, {"status": "FINISHED?"})], [(200, {"status": 2})], [None]):
        m = mock(Barman(looks=looks))
        assert recover(work, m.url)[0] == 2 and len(m.paths("GET")) == 4


def test_barman_not_ready(work, mock):
    for status in ((200, "starting"), (500, {"error": "broken"}), (200, 1), None):
        m = mock(Barman(status=status))
        code, said = recover(work, m.url)
        assert code == 254 and not m.paths("POST") and said.count("\n") == 1, said
    code, said = recover(work, f"http://127.0.0.1:{free_port()}")
    assert code == 254 and said.count("\n") == 1, said


def test_barman_command_line(work, mock):
    m = mock(Barman())
    code, said = barman(work, m.url)
    assert code == 255 and "config-switch" in said
    for args in (["recover"], ["restore"], ["recover", "--barman-server=x", "--ssh-command"], ["config-switch", "--barman-server=x"]):
        code, said = barman(work, m.url, *args)
        assert code == 2 and said.count("\n") == 1 and "patroni_barman: error: " in said, said
    assert run(work, "patroni_barman", "recover")[0] == 2
    assert run(work, "patroni_barman", "--api-url=127.0.0.1:1", "recover")[0] == 2
    assert run(work, "patroni_barman", "--api-url=x", "--max-retries=many", "recover")[0] == 2
    assert run(work, "patroni_barman", "--help")[0] == 0 and barman(work, m.url, "recover", "--help")[0] == 0
    assert not m.seen


def switch(work, url, role, *args):
    return barman(work, url, "config-switch", "--barman-server", "main", *args, "on_role_change", role, "it")


def test_barman_config_switch(work, mock):
    m = mock(Barman())
    for when, role, wanted in (("promoted", "primary", 0), ("promoted", "promoted", 0), ("promoted", "replica", 1), ("demoted", "replica", 0),
                               ("demoted", "demoted", 0), ("demoted", "standby_leader", 1), ("always", "standby_leader", 0)):
        code, said = switch(work, m.url, role, "--barman-model=m1", "--switch-when", when)
        assert code == wanted, (when, role, said)
    orders = [json.loads(body) for method, _, body, _ in m.seen if method == "POST"]
    assert orders == 5 * [{"type": "config_switch", "model_name": "m1"}]
    log = os.path.join(work, "barman.log")
    code, said = barman(work, m.url, "--log-file", log, "config-switch", "--barman-server=main", "--reset", "--switch-when=always",
                        "on_role_change", "replica", "it")
    assert code == 0 and said == "" and json.loads(m.seen[-2][2]) == {"type": "config_switch", "reset": True}
    with open(log) as f:
        assert f.readline()[23:29] == " INFO:"
    always = "--switch-when=always"
    assert switch(work, m.url, "primary", "--barman-model=", always)[0] == 4
    for args in (["--barman-model=m1", "--reset", always], [always], ["--reset"], ["--reset", "--switch-when=never"]):
        assert switch(work, m.url, "primary", *args)[0] == 2
    assert switch(work, m.url, "master", "--reset", always)[0] == 2
    assert switch(work, mock(Barman(looks=[(200, {"status": "FAILED"})])).url, "primary", "--reset", always)[0] == 2
    assert switch(work, mock(Barman(orders=[(400, {})])).url, "primary", "--reset", always)[0] == 3


def test_barman_with_certificates(work, mock):
    for name in ("server", "client"):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2",
                        "-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", f"{work}/{name}.key",
                        "-out", f"{work}/{name}.crt"], check=True, capture_output=True, timeout=30)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f"{work}/server.crt", f"{work}/server.key")
    context.load_verify_locations(f"{work}/client.crt")
    context.verify_mode = ssl.CERT_REQUIRED
    m = mock(Barman(), context=context)
    call = ["config-switch", "--barman-server=x", "--reset", "--switch-when=always", "on_role_change", "primary", "it"]
    own = [f"--cert-file={work}/client.crt", f"--key-file={work}/client.key"]
    trust = {"SSL_CERT_FILE": f"{work}/server.crt"}
    assert barman(work, m.url, *own, *call, env=trust)[0] == 0
    assert barman(work, m.url, *call, env=trust)[0] == 254
    assert barman(work, m.url, *own, *call)[0] == 254


METHOD = """  create_replica_methods: [barman]
  barman: {{command: '{link} --api-url {url} recover', barman-server: main, ssh-command: ssh here, loop-wait: 0}}
  callbacks:
    on_role_change: >
      {link} --api-url {url} config-switch --barman-server main --barman-model from-{name} --switch-when promoted
"""


def test_barman_called_by_the_agent(work, mock):
    """A replica comes from the Barman host, which follows the leader from then on."""
    link = os.path.join(work, "patroni_barman")
    os.symlink(program("pgregentctl"), link)

    class Host(Barman):
        def __call__(self, method, path, body):
            order = json.loads(body or "{}")
            if order.get("type") == "recovery":
                run_pg(["pg_basebackup", "-D", order["destination_directory"], "-X", "stream", "-c", "fast", "-h", "127.0.0.1", "-p",
                        str(c.members[0].pg), "-U", "replicator"])
            return super().__call__(method, path, body)
    m = mock(Host())

    class FromBarman(Member):
        def __init__(self, cluster, name):
            super().__init__(cluster, name)
            with open(self.yml) as f:
                text = f.read()
            with open(self.yml, "w") as f:
                f.write(text.replace("  basebackup:\n", METHOD.format(link=link, url=m.url, name=name) + "  basebackup:\n"))
    c = Cluster(work, 2, member=FromBarman)
    try:
        c.start()
        n1 = c.members[1]
        assert n1.copies() == 0 and m.paths("POST") == ["/servers/main/operations"]
        c.wait_followed(c.members[0])
        assert c.members[0].status("/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 30)[0] == 200
        wait_until(lambda: len(m.paths("POST")) == 2, 15, "Barman is told of the new leader")
        assert json.loads([body for method, _, body, _ in m.seen if method == "POST"][1]) == {"type": "config_switch", "model_name": "from-n1"}
    finally:
        c.stop()


ENVDIR = """#!/bin/sh
dir=$1; shift
for f in "$dir"/*; do export "$(basename "$f")=$(cat "$f")"; done
exec "$@"
"""
WALE = """#!/bin/sh
echo "$WALE_S3_PREFIX $*" >> {work}/calls
case "$*" in *backup-list*) cat {work}/list; exit $(cat {work}/list.code);; esac
cp -a {work}/backup/. {work}/restored/
[ -e {work}/killed ] && kill -9 $$
exit $(cat {work}/fetch.code)
"""
TITLES = "name\tlast_modified\texpanded_size_bytes\twal_segment_backup_start\twal_segment_offset_backup_start\twal_segment_backup_stop\n"


class Wale:
    """A wal-e whose latest backup has this size and begins at this position."""

    def __init__(self, work):
        self.work = work
        for name in ("bin", "env", "restored", "backup"):
            os.mkdir(f"{work}/{name}")
        os.symlink("/somewhere/else", f"{work}/backup/pg_wal")
        for name, text in (("bin/envdir", ENVDIR), ("bin/wal-e", WALE.format(work=work))):
            self.write(name, text)
            os.chmod(f"{work}/{name}", 0o755)
        self.write("env/WALE_S3_PREFIX", "s3://bucket")
        self.set()

    def write(self, name, text):
        with open(f"{self.work}/{name}", "w") as f:
            f.write(text)

    def set(self, size=100 << 20, lsn=0, rows=1, list_code=0, fetch_code=0, titles=TITLES):
        row = f"base\t2026-12-22T10:00:00.000Z\t{size}\t00000001{lsn >> 32:08X}{lsn >> 24 & 255:08X}\t{lsn & 0xffffff:08d}\t0\n"
        self.write("list", titles + rows * row)
        self.write("list.code", str(list_code))
        self.write("fetch.code", str(fetch_code))
        self.write("calls", "")

    def restore(self, *args, connstring="", retries=0):
        return run(self.work, "patroni_wale_restore", "--scope=it", "--role=replica", f"--datadir={self.work}/restored", f"--envdir={self.work}/env",
                   f"--connstring={connstring}", f"--retries={retries}", *args)

    def calls(self):
        with open(f"{self.work}/calls") as f:
            return f.read().splitlines()


def test_wale_restore(work):
    w = Wale(work)
    code, said = w.restore("--use_iam=1")
    assert code == 0, said
    assert w.calls() == ["s3://bucket --aws-instance-profile backup-list --detail LATEST",
                         f"s3://bucket --aws-instance-profile backup-fetch {work}/restored LATEST"]
    # The backup came with a link to a place that this host does not have.
    assert os.path.isdir(f"{work}/restored/pg_wal") and not os.path.islink(f"{work}/restored/pg_wal")
    # Its own exit codes are handed on, 1 means to try again.
    for fetch_code, times in ((3, 1), (1, 2)):
        w.set(fetch_code=fetch_code)
        assert w.restore(retries=1)[0] == fetch_code and len(w.calls()) == 2 * times
    w.set()
    w.write("killed", "")
    assert w.restore()[0] == 256 - 9


def test_wale_bad_lists(work):
    w = Wale(work)
    for code, bad in ((1, {"list_code": 7}), (2, {"rows": 0}), (2, {"rows": 2}), (2, {"size": "big"}), (2, {"rows": 20000}),
                      (1, {"titles": TITLES.replace("expanded", "other")}), (2, {"titles": "", "rows": 0})):
        w.set(**bad)
        got, said = w.restore()
        assert got == code and said.count("\n") == 1 and len(w.calls()) == 1, (bad, said)
    w.set()
    for args in (["--envdir=/nowhere"], ["--no_leader=True"], ["--retries=-1"], ["--keep_data=1"], ["word"]):
        got, said = w.restore(*args)
        assert got == 2 and said.count("\n") == 1, said
    assert run(work, "patroni_wale_restore", "--scope=it")[0] == 2
    os.unlink(f"{work}/bin/envdir")
    if not shutil.which("envdir", path="/usr/bin:/bin"):
        assert w.restore()[0] == 2
    assert w.calls() == []


def test_wale_weighs_the_wal(work, postgres):
    w = Wale(work)
    server = subprocess.Popen(postgres.argv(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, **as_pg_user())
    try:
        postgres.wait_up()
        high, low = postgres.sql("select pg_current_wal_lsn()").split("/")
        now = (int(high, 16) << 32) + int(low, 16)
        to = f"host=127.0.0.1 port={postgres.port} user=postgres dbname=postgres"
        w.set(lsn=now - 100000)
        code, said = w.restore(connstring=to)
        assert code == 0 and "is_percentage_thresh_ok=True" in said, said
        # Some 100 KB of WAL: more than 30 percent of a small backup, or than no megabyte.
        w.set(lsn=now - 100000, size=300000)
        code, said = w.restore(connstring=to)
        assert code == 2 and "is_size_thresh_ok=True, is_percentage_thresh_ok=False" in said, said
        assert w.restore("--threshold_backup_size_percentage=100", connstring=to)[0] == 0
        assert w.restore("--threshold_backup_size_percentage=100", "--threshold_megabytes=0", connstring=to)[0] == 2
    finally:
        server.terminate()
        server.wait(20)
    code, said = w.restore(connstring=to, retries=1)
    assert code == 2 and said.count("could not get the leader's LSN") == 2, said
    assert w.restore("--no_leader=1", connstring=to)[0] == 0


class Aws:
    """The metadata service of an instance with a role, and EC2: version 1 has no tokens."""

    def __init__(self, mock, version=2, volumes=("vol-1", "vol-2"), refusals=0):
        self.version, self.volumes, self.refusals, self.tags = version, volumes, refusals, []
        self.document = {"instanceId": "i-012", "region": "eu-west-1"}
        self.role = {"AccessKeyId": "ASIAKEY", "SecretAccessKey": SECRET, "Token": "session=="}
        self.metadata, self.ec2 = mock(self.tell), mock(self.call)

    def tell(self, method, path, body):
        headers = self.metadata.seen[-1][3]
        if path == "/latest/api/token":
            asked = method == "PUT" and headers["X-aws-ec2-metadata-token-ttl-seconds"] == "21600"
            return (200, "t0ken==") if self.version == 2 and asked else (404, "")
        if self.version == 2 and headers["X-aws-ec2-metadata-token"] != "t0ken==":
            return 401, ""
        role = "/latest/meta-data/iam/security-credentials/"
        return {"/latest/dynamic/instance-identity/document": (200, self.document), role: (200, "my-role"),
                role + "my-role": (200, self.role)}.get(path, (404, ""))

    def call(self, method, path, body):
        headers = self.ec2.seen[-1][3]
        form = dict(urllib.parse.parse_qsl(body))
        if not signed_rightly(method, path, body, headers, self.role["AccessKeyId"], SECRET):
            return 403, "<Response><Errors><Error><Code>SignatureDoesNotMatch</Code></Error></Errors></Response>"
        assert headers["X-Amz-Security-Token"] == self.role["Token"] and form["Version"] == "2016-11-15"
        if self.refusals:
            self.refusals -= 1
            return 503, "<Response><Errors><Error><Code>RequestLimitExceeded</Code></Error></Errors></Response>"
        if form["Action"] == "DescribeVolumes":
            assert (form["Filter.1.Name"], form["Filter.1.Value.1"]) == ("attachment.instance-id", "i-012")
            items = "".join(f"<item><volumeId>{v}</volumeId><attachmentSet><item><volumeId>{v}</volumeId></item></attachmentSet></item>"
                            for v in self.volumes)
            return 200, f"<DescribeVolumesResponse><volumeSet>{items}</volumeSet></DescribeVolumesResponse>"
        assert form["Action"] == "CreateTags"
        count = sum(k.startswith("ResourceId.") for k in form)
        self.tags.append(([form[f"ResourceId.{i + 1}"] for i in range(count)],
                          {form[f"Tag.{i}.Key"]: form[f"Tag.{i}.Value"] for i in range(1, 4) if f"Tag.{i}.Key" in form}))
        return 200, "<CreateTagsResponse><return>true</return></CreateTagsResponse>"


def aws(work, a, *args, **env):
    """Never without both addresses, and never with credentials but those of the mock."""
    own = {"AWS_EC2_METADATA_SERVICE_ENDPOINT": a.metadata.url, "AWS_ENDPOINT_URL_EC2": a.ec2.url,
           "AWS_SHARED_CREDENTIALS_FILE": f"{work}/none", **env}
    assert all(own[k].startswith("http://127.0.0.1:") for k in ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_ENDPOINT_URL_EC2"))
    return run(work, "patroni_aws", *args, env=own)


def test_aws_tags(work, mock):
    call = ("on_role_change", "primary", "my cluster")
    tags = [(["i-012"], {"Role": "primary"}),
            (["vol-1", "vol-2"], {"Name": "spilo_my cluster", "Role": "primary", "Instance": "i-012"})]
    for version in (1, 2):
        a = Aws(mock, version=version, refusals=2)
        code, said = aws(work, a, *call)
        assert code == 0 and a.tags == tags, said
        assert said.count("RequestLimitExceeded") == 1
    a = Aws(mock, volumes=())
    assert aws(work, a, "on_start", "replica", "x") == (0, "") and a.tags == [(["i-012"], {"Role": "replica"})]
    # Credentials of the environment, and of a file, go before those of the role.
    a.role.update(AccessKeyId="AKIAENV", Token=None)
    a.tags.clear()
    assert aws(work, a, *call, AWS_ACCESS_KEY_ID="AKIAENV", AWS_SECRET_ACCESS_KEY=SECRET)[0] == 0 and len(a.tags) == 1
    with open(f"{work}/credentials", "w") as f:
        f.write(f"[default]\naws_access_key_id = other\n[p1]\naws_access_key_id = AKIAENV\naws_secret_access_key = {SECRET}\n")
    assert aws(work, a, *call, AWS_SHARED_CREDENTIALS_FILE=f"{work}/credentials", AWS_PROFILE="p1")[0] == 0 and len(a.tags) == 2
    with open(f"{work}/credentials", "w", encoding="utf-16") as f:
        f.write(f"[default]\r\naws_access_key_id = AKIAENV \r\naws_secret_access_key = {SECRET}\r\n")
    a.metadata.seen.clear()
    assert aws(work, a, *call, AWS_SHARED_CREDENTIALS_FILE=f"{work}/credentials")[0] == 0 and len(a.tags) == 3
    assert "security-credentials" not in str(a.metadata.seen)


def test_aws_not_there(work, mock):
    call = ("on_role_change", "primary", "it")
    a = Aws(mock)
    for args in ((), call[:2], ("on_reload", "primary", "it")):
        code, said = aws(work, a, *args)
        assert code == 1 and said.startswith("Usage: "), said
    assert not a.metadata.seen
    # Away from AWS it is no error for whoever called.
    nobody = f"http://127.0.0.1:{free_port()}"
    code, said = aws(work, a, *call, AWS_EC2_METADATA_SERVICE_ENDPOINT=nobody)
    assert code == 0 and said.count("\n") == 1, said
    for document in ("boo", [], {"instanceId": 1, "region": "eu"}, {"instanceId": "i-1", "region": "evil.example/"}, "x" * 3000000):
        a.document = document
        code, said = aws(work, a, *call)
        assert code == 0 and said.count("\n") == 1, said
    assert not a.ec2.seen
    a = Aws(mock)
    code, said = aws(work, a, *call, AWS_ENDPOINT_URL_EC2=nobody)
    assert code == 1 and said.count("\n") == 2, said
    a.role = {"Code": "Failed"}
    code, said = aws(work, a, *call)
    assert code == 1 and said.count("\n") == 1 and not a.ec2.seen, said


def test_aws_insists(work, mock):
    """While EC2 refuses it goes on, also after what looks final; the agent may end it at any time."""
    a = Aws(mock, refusals=1000)
    link = f"{work}/patroni_aws"
    os.symlink(program("pgregentctl"), link)
    env = {"HOME": work, "AWS_EC2_METADATA_SERVICE_ENDPOINT": a.metadata.url, "AWS_ENDPOINT_URL_EC2": a.ec2.url}
    p = subprocess.Popen([link, "on_start", "primary", "it"], env=env, stderr=subprocess.DEVNULL)
    try:
        wait_until(lambda: len(a.ec2.seen) >= 3, 10, "it calls again")
        assert p.poll() is None
        started = time.monotonic()
        p.terminate()
        p.wait(5)
        assert time.monotonic() - started < 1
    finally:
        p.kill()

"""What the user postgres writes into a node's files or settings makes root neither run a program nor write or reveal a file."""
import json
import os
import re
import subprocess
import tarfile

import pytest

from basics.util import pg_bin, wait_until
from namespaces.machines import CONFIG, STATE, machines_on_bridge

pytestmark = pytest.mark.root
HOME = "/var/lib/postgresql"


@pytest.fixture
def node(work):
    with machines_on_bridge(work, 1) as (m,):
        m.ok("sh", "-c", "umask 077; echo secret of root >/etc/only-root")
        yield m


def plant(m, name, real):
    """A program of postgres that notes the real and effective user of each run."""
    m.as_postgres("sh", "-ec", f"mkdir -p {HOME}/bin; touch {HOME}/ran; rm -f {HOME}/bin/{name}; cat >{HOME}/bin/{name} <<'END'\n"
                  f"#!/bin/sh -p\nid -run >>{HOME}/ran; id -un >>{HOME}/ran\nexec {real} \"$@\"\nEND\nchmod +x {HOME}/bin/{name}")


def users_of_runs(m):
    users = set(m.read(HOME + "/ran").split())
    m.write(HOME + "/ran", "")
    return users


def edit(m, pattern, replacement, path=CONFIG):
    text, count = re.subn(pattern, replacement, m.read(path), count=1)
    assert count == 1, pattern
    m.write(path, text)


def start(m, extra=""):
    edit(m, r"ttl: 8\b", "ttl: 60")
    edit(m, r"\Z", extra)
    m.start("pgregent", CONFIG)
    wait_until(lambda: m.members().get(m.name) == ("Leader", "running"), 120, m.logged, every=0.5)


def test_checks_of_the_configuration_run_its_programs_as_postgres(node):
    node.ok("pgregent", "init", "--no-start", "--vip", "10.78.0.100", "--hostname", "db.example.org")
    node.as_postgres("sh", "-ec", f"mkdir {HOME}/bin; ln -s {pg_bin('')}/* {HOME}/bin")
    plant(node, "postgres", pg_bin("postgres"))
    edit(node, r"bin_dir: .*", f"bin_dir: {HOME}/bin")
    node.ok("install", "-m", "600", CONFIG, "/etc/copy-of-root.yml")
    for path in CONFIG, "/etc/copy-of-root.yml":
        for option in "--validate-config", "--explain-config":
            node.ok("pgregent", option, path)
            assert users_of_runs(node) == {"postgres"}, (option, path)
    refused = node.run("pgregent", "--validate-config", "--user", "root", CONFIG)
    assert refused.returncode == 1 and "--user root" in refused.stderr


def test_a_state_directory_of_root_is_refused(node):
    """Root takes the owner of that directory for the agent's user, and postgres names the directory."""
    node.ok("pgregent", "init", "--no-start")
    node.ok("sh", "-ec", f"cp -r {STATE} /var/lib/of-root; touch /var/lib/of-root/left")
    before = node.files()
    node.as_postgres("ln", "-s", "/var/lib/of-root", HOME + "/link")
    for named in "/var/lib/of-root", HOME + "/link":
        edit(node, r"(?ms)^(raft:.*?data_dir: )\S+", r"\1" + named)
        done = node.run("pgregent", "nodes")
        assert done.returncode == 1 and "must belong to the agent's user" in done.stderr, done
    assert set(before) <= set(node.files())


def test_init_follows_no_link_of_postgres(node):
    node.as_postgres("ln", "-s", "/etc", HOME + "/link")
    done = node.run("pgregent", "init", "--no-start", "--data-dir", HOME + "/link/new")
    assert done.returncode == 1 and "could not create" in done.stderr, done
    assert not os.path.exists(node.disk + "/etc/new")
    node.ok("mkdir", HOME + "/of-root")
    node.ok("pgregent", "init", "--no-start", "--data-dir", HOME + "/of-root/new")
    assert node.ok("stat", "-c", "%U", HOME + "/of-root/new") == "postgres\n"


def test_a_running_agent_and_its_commands(node):
    node.ok("pgregent", "init", "--no-start", "--pooler")
    start(node, "watchdog: {device: /etc/only-root, driver: testing}\n")
    wait_until(lambda: "/etc/only-root is not a watchdog device" in node.logged(), 30, node.logged)
    assert node.read("/etc/only-root") == "secret of root\n"

    plant(node, "pgbouncer", node.ok("sh", "-c", "PATH=$PATH:/usr/sbin; command -v pgbouncer").strip())
    node.as_postgres("pgregent", "set", f"pooler.program={HOME}/bin/pgbouncer")
    node.ok("pgregent", "set", "pooler.parameters.default_pool_size=8")
    assert users_of_runs(node) == {"postgres"}

    data = node.sql("SHOW data_directory")
    node.as_postgres("sh", "-c", f"echo stderr /etc/only-root >{data}/current_logfiles")
    node.ok("sh", "-ec", "mkdir /var/lib/report; cd /var/lib/report; pgregentctl report")
    (name,) = os.listdir(node.disk + "/var/lib/report")
    with tarfile.open(f"{node.disk}/var/lib/report/{name}") as report:
        text = b"".join(report.extractfile(f).read() for f in report if f.isfile())
    assert b"secret of root" not in text and b"/etc/only-root: Permission denied" in text


def test_the_locale_does_not_depend_on_the_pooler(node):
    """init asks PgBouncer for its version with LC_ALL=C, which initdb must not inherit."""
    node.env["LANG"] = "C.UTF-8"
    node.init_cluster("--pooler")
    wait_until(lambda: node.members().get(node.name) == ("Leader", "running"), 120, node.logged, every=0.5)
    assert json.loads(node.sql("SELECT json_build_array(datcollate, datctype) FROM pg_database WHERE datname = 'postgres'")) == ["C.UTF-8"] * 2


LIBRARY = """#include <stdio.h>
__attribute__((constructor)) static void note(void) { fputs("loaded\\n", fopen("%s/ran", "a")); fflush(NULL); }""" % HOME
KEPT = "/run/pgregent/main.node1/configuration.json"


def test_root_loads_no_library_that_postgres_names(node):
    """libpq takes an sslkey with a colon for an engine of OpenSSL. Even as postgres, that code would have root's terminal."""
    node.ok("pgregent", "init", "--no-start")
    start(node)
    subprocess.run(["cc", "-shared", "-fPIC", "-xc", "-o", node.disk + HOME + "/note.so", "-"], input=LIBRARY, text=True, check=True)
    node.as_postgres("touch", HOME + "/ran")
    tree = json.loads(node.ok("cat", KEPT))
    tree["raft"]["site"] = {"name": "b", "slot": "b", "standby_cluster": {"host": node.address, "port": "5432"}}
    tree["postgresql"]["use_unix_socket"] = False
    for login in tree["postgresql"]["authentication"].values():
        login["sslkey"] = HOME + "/note.so:key"
    node.ok("sh", "-c", f"cat >{KEPT}", stdin=json.dumps(tree))
    for words in ["demote-cluster"], ["psql", "-c", "SELECT 1"], ["query", "-c", "SELECT 1"], ["create-app", "shop"]:
        done = node.run("pgregentctl", *words, stdin="n\n")
        assert node.read(HOME + "/ran") == "", words
        assert done.returncode == 1 and "has a colon" in done.stderr, done


def test_root_uses_no_key_and_shows_no_certificate_that_only_root_may_read(node):
    node.ok("pgregent", "init", "--no-start", "--hostname", "db.example.org")
    start(node)

    def hide(path):
        """The same content, but only root can read it."""
        hidden = "/etc/only-root-" + os.path.basename(path)
        node.ok("install", "-m", "600", path, hidden)
        return hidden

    def works(*argv):
        return node.run(*argv).returncode == 0

    reload = "pgregentctl", "-c", CONFIG, "reload", "node1", "--force"
    assert works(*reload) and works("pgregentctl", "generate", "ca") and works("pgregent", "token")
    before = node.read(CONFIG)
    edit(node, r"(?ms)^(ctl:.*?keyfile: )\S+", r"\1" + hide(STATE + "/rest.key"))
    assert not works(*reload)
    node.write(CONFIG, before)

    for name, command in (("postgres-ca.crt", ("pgregentctl", "generate", "ca")), ("shared.json", ("pgregentctl", "-c", CONFIG, "list")),
                          (f"{node.address}_2222.etcd/client.key", ("pgregent", "token"))):
        path = f"{STATE}/{name}"
        node.as_postgres("sh", "-ec", f"cp -p {path} {path}.kept; ln -sf {hide(path)} {path}")
        # pgregent-store soon replaces a key that it cannot read, and then the command may succeed.
        assert not (works(*command) and os.path.islink(node.disk + path)), name
        node.as_postgres("mv", path + ".kept", path)


def write_own(m, path, text):
    m.write(path, text)
    os.chmod(m.disk + path, 0o600)


def test_root_keeps_its_own_configuration_keys_and_login(node):
    """As with Patroni: a file of root names the DCS and keys that only root can read, and libpq finds root's ~/.pgpass."""
    node.ok("pgregent", "init", "--no-start")
    start(node)
    node.sql("CREATE ROLE root LOGIN PASSWORD 'p'")
    own, etcd = "/var/lib/of-root", f"{STATE}/{node.address}_2222.etcd"
    node.ok("sh", "-ec", f"umask 077; mkdir -p {own}/.config/patroni; cd {own}; cp {etcd}/client.* {etcd}/ca.crt {STATE}/rest* .")
    node.ok("ln", "-s", own, "/etc/own")
    text = json.dumps({"scope": "main", "ctl": {"cacert": own + "/rest-ca.crt", "certfile": own + "/rest.crt", "keyfile": "/etc/own/rest.key"},
                       "etcd3": {"host": node.address + ":2322", "protocol": "https", "cacert": own + "/ca.crt", "cert": own + "/client.crt",
                                 "key": own + "/client.key"}})
    write_own(node, own + "/.config/patroni/patronictl.yaml", text)
    write_own(node, own + "/.pgpass", "*:*:*:root:p\n")
    home = {"HOME": own}
    assert "node1" in node.ok("pgregentctl", "reload", "main", "--force", env=home)
    assert node.ok("pgregentctl", "query", "-d", "postgres", "-c", "SELECT current_user", env=home).split() == ["current_user", "root"]
    assert "42" in node.ok("bash", "-c", "pgregentctl query -f <(echo SELECT 42); echo SELECT 1 | pgregentctl query -f /dev/stdin")

    # Root in a container may lack the capabilities to change its IDs, or to pass over a file's mode.
    assert "node1" in node.ok("setpriv", "--bounding-set=-setuid,-setgid", "pgregentctl", "list", env=home)
    assert "node1" in node.ok("setpriv", "--bounding-set=-dac_override,-dac_read_search", "pgregentctl", "list")

    # The same text gets no key of root if postgres could have written it, also as one file of a directory.
    node.ok("mkdir", "/etc/conf.d")
    write_own(node, "/etc/conf.d/a.yml", text)
    assert "node1" in node.ok("pgregentctl", "-c", "/etc/conf.d", "list")
    for change in "chmod 666 /etc/conf.d/a.yml", "chmod 644 /etc/conf.d/a.yml; chown postgres /etc/conf.d/a.yml":
        node.ok("sh", "-ec", change)
        for path in "/etc/conf.d", "/etc/conf.d/a.yml":
            assert node.run("pgregentctl", "-c", path, "list", env={"PATRONI_RETRY_TIMEOUT": "1"}).returncode == 1, (change, path)

    # A link of postgres leads neither an input nor an output to a place of root.
    node.as_postgres("sh", "-ec", f"cd {HOME}; ln -s /etc/only-root input; ln -s {own} output")
    node.ok("ln", "-s", HOME + "/input", "/etc/link-of-root")
    for words in (["pgregentctl", "query", "-f", HOME + "/input"], ["pgregentctl", "query", "-f", "/etc/link-of-root"],
                  ["pgregentctl", "edit-config", "--force", "--apply", HOME + "/input"], ["pgregentctl", "-c", HOME + "/input", "list"],
                  ["pgregent", "set", "--certificate", HOME + "/input"], ["pgregentctl", "report", "-o", HOME + "/output/new"],
                  ["pgregent", "authority", HOME + "/output/new"], ["pgregent", "--generate-sample-config", HOME + "/input"]):
        done = node.run(*words)
        assert done.returncode != 0 and "because that user can change " + HOME in done.stderr and "secret" not in done.stdout + done.stderr, done
    assert node.read("/etc/only-root") == "secret of root\n" and not os.path.exists(f"{node.disk}{own}/new")


def test_root_finds_an_agent_of_another_user(node):
    node.write("/etc/passwd", node.read("/etc/passwd") + "other:x:4242:4242::/var/lib/other:/bin/sh\n")
    node.ok("pgregent", "init", "--no-start", "--user", "other", "--data-dir", "/var/lib/other/data", "--socket-dir", "/var/lib/other/run",
            "--hostname", "db.example.org")
    edit(node, r"ttl: 8\b", "ttl: 60")
    node.start("pgregent", "--user", "other", CONFIG)
    wait_until(lambda: node.members().get(node.name) == ("Leader", "running"), 120, node.logged, every=0.5)
    node.ok("install", "-m", "600", CONFIG, "/etc/copy-of-root.yml")
    assert node.ok("pgregentctl", "psql", "--", "-Atc", "\\! id -un") == "other\n"
    for path in CONFIG, "/etc/copy-of-root.yml":
        assert "db.example.org" in node.ok("pgregentctl", "-c", path, "connect") and "node1" in node.ok("pgregent", "nodes", "--config", path)
        assert "db.example.org" in node.ok("pgregent", "--explain-config", path)
    assert "already" in node.ok("pgregent", "init", "--no-start")

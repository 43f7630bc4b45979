"""Mistakes in a configuration that would cost data if they passed in silence."""
import re
import signal
import urllib.request

import pytest

from members.ctl_rig import Ctl
from failures.faults import pg_start
from basics.run_pgregent import run
from basics.util import wait_until

OPEN = "accepts changes from other hosts without authentication"


def reload_with(m, pattern, replacement):
    with open(m.yml) as f:
        text, count = re.subn(pattern, replacement, f.read(), count=1)
    assert count == 1
    with open(m.yml, "w") as f:
        f.write(text)
    m.proc.signal(signal.SIGHUP)


def test_a_copied_connect_address_and_an_unknown_synchronous_mode(make):
    c = make(n=2)
    n0, n1 = c.members
    ctl = Ctl(c)
    reload_with(n1, "connect_address: 127.0.0.1:%d" % n1.rest, "connect_address: 127.0.0.1:%d" % n0.rest)
    wait_until(lambda: "n1: restapi.connect_address is the same as that of member n0" in ctl.ok("list"), 20, "list names the pair")
    assert "WARNING: restapi.connect_address is the same as that of member n0" in n1.proc.text()
    started = pg_start(n0)
    for command in ("restart", "reinit"):
        r = ctl.run(command, "it", "n1", "--force")
        assert r.returncode == 1 and b"member n0 responds at its address" in r.stdout and b"Success" not in r.stdout
    assert pg_start(n0) == started

    r = ctl.run("edit-config", "--force", "-s", "synchronous_mode=strict")
    assert b"synchronous_mode_strict" in r.stdout + r.stderr
    wait_until(lambda: "it is treated as off, so replication is asynchronous" in n0.proc.text(), 20, "the leader warns")


def test_a_reinit_that_cannot_copy_deletes_nothing(make):
    c = make(n=2)
    n0, n1 = c.members
    postmaster = n1.postmaster()

    def refused(why):
        code, text = n1.status("/reinitialize", "POST", {}, 30)
        assert code == 503 and why in text and "the data directory is untouched" in text, text
    reload_with(n0, "connect_address: 127.0.0.1:%d" % n0.pg, "connect_address: 127.0.0.1:%d" % n1.pg)
    c.wait_listed(n1, lambda row: row["port"] == n1.pg)
    refused("postgresql.connect_address is the same as this member's")
    reload_with(n1, "  bin_dir:", "  bin_name: {pg_basebackup: not-installed}\n  bin_dir:")
    wait_until(lambda: "not-installed is not installed" in n1.status("/reinitialize", "POST", {}, 30)[1], 20, "the program is missed")
    assert n1.postmaster() == postmaster


@pytest.mark.etcd3
def test_a_namesake_in_another_cluster_is_left_alone(make):
    c = make(n=2)
    n1 = c.members[1]
    c.store.ctl("put", "/service/staging/members/n1", c.store.get("members/n1"))
    postmaster = n1.postmaster()
    r = Ctl(c).run("restart", "staging", "n1", "--force")
    assert r.returncode == 1 and b"member n1 of cluster it responds at its address" in r.stdout, r
    assert n1.postmaster() == postmaster


def test_strict_mode_alone_is_pointed_out(make):
    c = make(n=1)
    ctl = Ctl(c)
    warning = b"has no effect without synchronous_mode"
    r = ctl.run("edit-config", "--force", "-s", "synchronous_mode_strict=true")
    assert warning in r.stdout + r.stderr
    ctl.ok("edit-config", "--force", "-s", "synchronous_mode=true", "-s", "synchronous_mode_strict=false")
    r = ctl.run("edit-config", "--force", "-s", "synchronous_mode_strict=true")
    assert r.returncode == 0 and warning not in r.stdout + r.stderr
    patch = urllib.request.Request("http://127.0.0.1:%d/config" % c.members[0].rest, b'{"synchronous_mode_strict": true}', method="PATCH")
    with urllib.request.urlopen(patch, timeout=30) as response:
        assert "Pgregent-Warning" not in response.headers


@pytest.mark.parametrize("section, warns", [
    ("listen: '0.0.0.0:8008'", True),
    ("listen: '[::]:8008'", True),
    ("listen: '0.0.0.0:8008', verify_client: required", True),
    ("listen: '127.0.0.2:8008'", False),
    ("listen: '[::1]:8008'", False),
    ("listen: '0.0.0.0:8008', authentication: {username: a, password: b}", False),
    ("listen: '0.0.0.0:8008', allowlist: [127.0.0.1]", False),
])
def test_validation_warns_of_an_open_rest_api(work, section, warns):
    with open(work + "/c.yml", "w") as f:
        f.write("restapi: {%s}\n" % section)
    _, out, err = run("--validate-config", "--ignore-listen-port", work + "/c.yml")
    assert (OPEN in out + err) == warns, out + err

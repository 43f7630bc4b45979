"""status says yes and OK only with evidence: of a node's next start, of commits that return, and of replicas that stream."""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import time

import pytest

from basics.pki import dated_certificate, pki  # noqa: F401
from basics.util import free_port, give_to_pg_user, pg_bin, run_pg, wait_until
from members.incidents import BOUND, POLL_S, aside, connect, edit_file, frozen, pid_of, power_off, reconfigure, settings, start, stop

without_systemd = pytest.mark.skipif(os.path.exists("/run/systemd/system"), reason="with systemd, Reboot needs an agent that is a service")


def has_huge_pages():
    return any(path.read_text() != "0\n" for path in pathlib.Path("/sys/kernel/mm/hugepages").glob("*/nr_*hugepages"))


def reboot(op):
    return op.status()["health"]["reboot"]


def may_reboot(op):
    wait_until(lambda: reboot(op)["ok"], BOUND, lambda: reboot(op), POLL_S)


def refuses_reboot(op, cause):
    """The first answer after the change must be no. On a busy machine the cause may follow later."""
    assert not reboot(op)["ok"]
    wait_until(lambda: re.match(cause, reboot(op)["text"]), BOUND, lambda: reboot(op), POLL_S)


@contextlib.contextmanager
def changed(path, text, mode="a"):
    with open(path) as f:
        before = f.read()
    with open(path, mode) as f:
        f.write(text)
    yield
    with open(path, "w") as f:
        f.write(before)


@without_systemd
def test_no_reboot_of_a_node_that_would_not_come_back(make, pki, work):  # noqa: F811
    key, certificate = (shutil.copy(pki + "/server" + suffix, work) for suffix in (".key", ".crt"))
    os.chmod(key, 0o600)
    c, op = start(make, 2, postgresql=settings({"ssl": "on", "ssl_key_file": key, "ssl_cert_file": certificate}))
    n1 = c.members[1]
    data = n1.dir + "/data/"
    faults = [
        (n1.yml, "log:\n\tlevel: INFO\n", "the agent's configuration file is invalid"),
        (data + "pg_hba.conf", "host all all 10.0.0.0/8 md5 map=x\n", "pg_hba.conf has an error in line"),
        (data + "postgresql.auto.conf", "max_files_per_process = 1\n", "PostgreSQL does not accept the setting max_files_per_process"),
        (data + "postgresql.auto.conf", "shared_preload_libraries = 'plpgsql, absent'\n", "the library absent of"),
        (data + "postgresql.auto.conf", "shared_buffers = '7TB'\n", "shared_buffers is larger than"),
        (data + "postgresql.auto.conf", "hba_file = '/absent'\n", "the file of hba_file is missing"),
        (data + "postgresql.auto.conf", "ssl_ca_file = 'absent'\n", "the file of ssl_ca_file is missing"),
        (data + "postgresql.auto.conf", f"ssl_cert_file = '{pki}/ca.crt'\n", "ssl_cert_file and ssl_key_file cannot be used"),
    ]
    if int(n1.sql("SHOW server_version_num")[0][0]) >= 150000:
        faults.append((data + "pg_ident.conf", "map only\n", "pg_ident.conf has an error in line"))
    for path, text, cause in faults:
        may_reboot(op)
        with changed(path, text):
            refuses_reboot(op, "no: n1 would not come back: " + cause)
            assert op.status()["health"]["level"] == "warning"

    may_reboot(op)
    with changed(data + "pg_hba.conf", "# no rule\n", "w"):
        refuses_reboot(op, "no: n1 would not come back: pg_hba.conf has no rule")

    may_reboot(op)
    program = n1.dir + "/postgres"
    n1.put("postgres", f'#!/bin/sh\necho "$@" >>{n1.dir}/calls\nexec {pg_bin("postgres")} "$@"\n')
    os.chmod(program, 0o755)
    edit_file(n1, "  bin_dir: " + os.path.dirname(pg_bin("postgres")), "  bin_dir: " + n1.dir)
    refuses_reboot(op, "no: n1 may not come back: its configuration file has changes .* reload")
    op.ok("reload", "--force", "it", "n1")
    may_reboot(op)

    # The check runs programs only when a file has changed, however often it is asked.
    def checks():
        with open(n1.dir + "/calls") as f:
            return f.read().count("-C shared_buffers")

    def idles():
        before, until = checks(), time.monotonic() + 7 * c.dcs["loop_wait"]
        while time.monotonic() < until:
            reboot(op)
        return checks() == before > 0
    wait_until(idles, BOUND, "the check is not repeated")
    os.unlink(program)
    op.finds("would_not_start", n1, f"the program {program} is missing", "Install")
    refuses_reboot(op, "no: n1 would not come back: the program")
    reconfigure(n1, "  bin_dir: " + n1.dir, "  bin_dir: " + os.path.dirname(pg_bin("postgres")))
    may_reboot(op)

    # Without a reload, and without anybody asking.
    with changed(n1.yml, "log:\n\tlevel: INFO\n"):
        wait_until(lambda: "config_file_invalid" in c.store.get("members/n1"), BOUND, "the member key has the condition")
        assert "would_start" not in c.store.json("members/n1")
    op.all_clear()


@without_systemd
def test_no_reboot_after_chmod_of_the_data_directory(make):
    c, op = start(make, 2)
    data = c.members[1].dir + "/data"
    may_reboot(op)
    subprocess.run(["chmod", "-R", "go+rX", data], check=True, timeout=30)
    refuses_reboot(op, "no: n1 would not come back: the data directory has mode 0755")
    subprocess.run(["chmod", "-R", "go=", data], check=True, timeout=30)
    may_reboot(op)


@without_systemd
@pytest.mark.skipif(has_huge_pages(), reason="this machine has huge pages")
def test_no_reboot_without_the_huge_pages_that_are_required(make):
    c, op = start(make, 2)
    may_reboot(op)
    with changed(c.members[1].dir + "/data/postgresql.auto.conf", "huge_pages = 'yes'\n"):
        refuses_reboot(op, "no: n1 would not come back: huge_pages is on")
    may_reboot(op)


def test_no_failover_is_promised_to_a_standby_that_takes_no_connection(make):
    c, op = start(make, 3)
    n0, _, n2 = c.members
    op.all_clear()
    right, closed = (f"connect_address: 127.0.0.1:{port}" for port in (n2.pg, free_port()))
    reconfigure(n2, right, closed)
    op.finds("cannot_reach_standby", n0, "n2 could not serve as the leader: .*Connection refused", "firewall of n2")
    health = op.status()["health"]
    assert health["failover"]["text"] == "unknown: the leader race could be won by n2; see the condition cannot_reach_standby"
    assert not health["reboot"]["ok"]
    refused = op.run("switchover", "--candidate", "n2", "--force")
    assert refused.returncode == 1 and b"n2 takes no connection from the leader" in refused.stdout
    assert op.status()["leader"] == "n0"
    reconfigure(n2, closed, right)
    op.all_clear()
    assert "Successfully" in op.ok("switchover", "--candidate", "n2", "--force")


@pytest.mark.parametrize("end", [stop, power_off])
def test_a_standby_that_takes_no_connection_lets_others_lead_first(make, end):
    """Only the leader can notice the closed port, and it is gone when the race begins."""
    c, op = start(make, 2)
    n0, n1 = c.members
    op.all_clear()
    reconfigure(n1, f"connect_address: 127.0.0.1:{n1.pg}", f"connect_address: 127.0.0.1:{free_port()}")
    op.finds("cannot_reach_standby", n0, "n1 could not serve as the leader: .*Connection refused", "firewall of n1")
    wait_until(lambda: "the leader cannot connect to this member" in n1.proc.text(), BOUND, "n1 learns of it")
    end(n0)
    assert c.wait_leader(BOUND, but=n0) is n1
    assert "delaying the leader race by 3 seconds: the last leader could not connect to this member" in n1.proc.text()


def test_a_certificate_is_named_before_it_expires(make, work):
    def issue(days_ago, days_left):
        pem = dated_certificate(work, days_ago, days_left)
        give_to_pg_user(pem)
        os.rename(pem, work + "/db.pem")

    issue(355, 10)
    c, op = start(make, 1, postgresql=settings({"ssl": "on", "ssl_key_file": work + "/db.pem", "ssl_cert_file": work + "/db.pem"}))
    op.finds("certificate_expires", c.members[0], "ssl_cert_file expires on 2", "Renew")
    issue(20, 10)
    op.gone("certificate_expires")
    issue(30, -1)
    op.finds("certificate_expires", c.members[0], "ssl_cert_file expired on 2", "Renew")


@without_systemd
def test_neither_writes_nor_reboot_is_yes_while_a_commit_waits(make):
    c, op = start(make, 3, synchronous_mode="quorum")
    n0, n1, n2 = c.members
    may_reboot(op)
    waits = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ '^CREATE' AND clock_timestamp() - query_start > '1.5 s'"
    with frozen(pid_of(n1, "walreceiver")), frozen(pid_of(n2, "walreceiver")):
        commit = aside(connect(n0).cursor().execute, "CREATE TABLE waits ()")
        wait_until(lambda: n0.sql(waits), BOUND, "the commit waits")
        health = op.status()["health"]
        assert not health["writes"]["ok"] and "commits wait" in health["writes"]["text"] and not health["reboot"]["ok"], health
    commit.join(BOUND)
    may_reboot(op)


def test_a_replica_whose_port_another_server_has_taken_is_not_ok(make):
    c, op = start(make, 3)
    n2 = c.members[2]
    other = n2.dir + "/other"
    os.mkdir(other, 0o700)
    give_to_pg_user(other)
    run_pg(["initdb", "-N", "-U", "postgres", "-A", "trust", other])
    stop(n2)
    run_pg(["pg_ctl", "-D", other, "-l", other + ".log", "-o", f"-p {n2.pg} -k {n2.dir} -c shared_buffers=8MB", "start"])
    try:
        n2.start()
        wait_until(lambda: "port_in_use" in (c.store.get("members/n2") or ""), BOUND, "the agent finds the other server")
        for _ in range(10):
            status = op.status()
            assert status["health"]["level"] == "warning" and [f for f in status["conditions"] if f["member"] == "n2"], status
    finally:
        run_pg(["pg_ctl", "-D", other, "-m", "immediate", "stop"])
    op.all_clear()

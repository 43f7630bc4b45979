"""Whatever tells clients that a member is the primary does so only when that member accepts writes."""
import os
import signal
from concurrent.futures import ThreadPoolExecutor

from members.cluster import Member
from basics.util import pg_bin, wait_until


class SlowPromotion(Member):
    """The promotion waits in recovery_end_command until the file "go" exists. on_role_change records whether the server is in recovery."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        scripts = {"hold": "touch {d}/held; until [ -e {d}/go ]; do sleep 0.05; done",
                   "record": "echo $2 $({psql} -XAt -h 127.0.0.1 -p {port} -U postgres -c 'SELECT pg_is_in_recovery()') >>{d}/calls"}
        for script, text in scripts.items():
            with open(os.path.join(self.dir, script), "w") as f:
                f.write("#!/bin/sh\n" + text.format(d=self.dir, psql=pg_bin("psql"), port=self.pg) + "\n")
                os.fchmod(f.fileno(), 0o755)
        with open(self.yml) as f:
            text = f.read()
        with open(self.yml, "w") as f:
            f.write(text.replace("  basebackup:", "  recovery_conf: {{recovery_end_command: {d}/hold}}\n"
                                 "  callbacks: {{on_role_change: {d}/record}}\n  basebackup:".format(d=self.dir)))

    def calls(self):
        if not os.path.exists(self.dir + "/calls"):
            return []
        with open(self.dir + "/calls") as f:
            return f.read().splitlines()


def test_health_check_response_and_callback_wait_for_the_promotion(make):
    c = make(n=2, member=SlowPromotion, ttl=40, loop_wait=1, retry_timeout=10)
    n0, n1 = c.members
    c.wait_followed(n0)
    with ThreadPoolExecutor(1) as pool:
        switchover = pool.submit(n0.status, "/switchover", "POST", {"leader": "n0", "candidate": "n1"}, 60)
        try:
            wait_until(lambda: os.path.exists(n1.dir + "/held"), 20, "the promotion is held")
            c.wait_listed(n0, lambda row: (row["role"] == "leader") == (row["name"] == "n1"))
            assert [n1.status(path)[0] for path in ("/leader", "/primary", "/read-write")] == [200, 503, 503]
            assert n0.status("/primary")[0] == 503
            assert not switchover.done() and n1.calls() == []
        finally:
            open(n1.dir + "/go", "w").close()
        assert switchover.result() == (200, 'Successfully switched over to "n1"')
    n1.sql("INSERT INTO probe VALUES (1, 'first')")
    assert n1.status("/primary")[0] == 200
    assert wait_until(n1.calls, 20, "on_role_change has run") == ["primary f"]


class SlowCrashRecovery(Member):
    """Crash recovery in single-user mode waits until the file "go" exists."""

    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        real, own = os.path.dirname(pg_bin("postgres")), self.dir + "/bin"
        os.mkdir(own)
        for program in set(os.listdir(real)) - {"postgres"}:
            os.symlink(f"{real}/{program}", f"{own}/{program}")
        with open(own + "/postgres", "w") as f:
            f.write(f'#!/bin/sh\ncase "$*" in *--single*) touch {self.dir}/held; until [ -e {self.dir}/go ]; do sleep 0.05; done; esac\n'
                    f'exec {real}/postgres "$@"\n')
            os.fchmod(f.fileno(), 0o755)
        with open(self.yml) as f:
            text = f.read()
        with open(self.yml, "w") as f:
            f.write(text.replace("bin_dir: " + real, "bin_dir: " + own))


def test_a_rebooted_leader_is_no_primary_during_crash_recovery(make):
    (n0,) = make(n=1, member=SlowCrashRecovery, ttl=60, loop_wait=1, retry_timeout=10).members
    n0.kill_all()
    n0.proc.wait()
    n0.start()
    try:
        wait_until(lambda: os.path.exists(n0.dir + "/held") and n0.status("/leader")[0] == 200, 30, "it has the key, and crash recovery is held")
        assert [n0.status(path)[0] for path in ("/primary", "/read-write", "/read-only")] == [503] * 3
    finally:
        open(n0.dir + "/go", "w").close()
    wait_until(lambda: n0.status("/primary")[0] == 200, 30, "it is primary again")
    assert n0.is_primary()


def test_a_leader_whose_postmaster_died_during_a_dcs_outage_is_no_primary(make):
    """The lease is still in effect, and no HA cycle changes the state while the DCS is unreachable."""
    c = make(n=1, ttl=120, loop_wait=1, retry_timeout=2)
    (n0,) = c.members
    c.store.proc.kill()
    wait_until(lambda: "DCS is not accessible" in n0.proc.text(), 60, "the agent has noticed the outage")
    assert n0.status("/primary")[0] == 200
    os.kill(n0.postmaster(), signal.SIGKILL)
    wait_until(lambda: n0.status("/primary")[0] == 503, 15, "/primary fails")
    assert n0.status("/leader")[0] == 200

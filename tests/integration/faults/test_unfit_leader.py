"""A leader whose PostgreSQL runs, and that new clients cannot use, steps down for a standby that they can use (V17)."""
import contextlib
import os
import resource

import pytest

from members.incidents import BOUND, FastMember, connect, edit_file, start
from basics.util import wait_until


def lose_write_permission(member):
    os.chmod(member.dir + "/data", 0o500)


def lose_a_catalog(member):
    """Sessions that are open have read this file already."""
    ((oid,),) = member.sql("SELECT oid FROM pg_database WHERE datname = 'postgres'")
    os.chmod("%s/data/base/%d/pg_filenode.map" % (member.dir, oid), 0)


@pytest.mark.parametrize("fault, condition, cause", [(lose_write_permission, "leader_cannot_write", "a volume of PostgreSQL takes no new file"),
                                                     (lose_a_catalog, "leader_sessions_fail", "new sessions fail")], ids=["volume", "sessions"])
def test_an_idle_leader_steps_down(make, fault, condition, cause):
    c, op = start(make, 2, primary_outage_timeout=10, service_check_interval=5)
    n0, n1 = c.members
    n0.sql("CREATE TABLE t AS SELECT generate_series(1, 100) n")
    fault(n0)
    try:
        op.finds(condition, n0, "Permission denied", "primary_outage_timeout (10 s)")
        assert "Writes:     no: n0" in op.last
        wait_until(n1.is_primary, BOUND, "n1 takes over")
    finally:
        os.chmod(n0.dir + "/data", 0o700)
    assert cause in n0.proc.text() and "rule=X196" in n0.proc.text()
    assert n1.sql("SELECT count(*) FROM t") == [(100,)]


class BySocket(FastMember):
    def __init__(self, cluster, name):
        super().__init__(cluster, name)
        edit_file(self, "  basebackup:\n", "  use_unix_socket: true\n  basebackup:\n")


def lower(member, limit, value):
    resource.prlimit(member.postmaster(), limit, (value, resource.prlimit(member.postmaster(), limit)[1]))


def lose_processes(member):
    lower(member, resource.RLIMIT_NPROC, 1)


def lose_descriptors(member):
    """accept() fails, so a client gets no response at all."""
    lower(member, resource.RLIMIT_NOFILE, min(set(range(1000)) - {int(fd) for fd in os.listdir("/proc/%d/fd" % member.postmaster())}))


def lose_the_socket(member):
    member.remove(".s.PGSQL.%d" % member.pg)


@pytest.mark.parametrize("fault, error", [(lose_processes, "could not fork"), (lose_descriptors, "no response at all"),
                                          (lose_the_socket, "No such file")], ids=["fork", "descriptors", "socket"])
def test_a_leader_that_starts_no_backend_steps_down(make, fault, error):
    c, op = start(make, 2, member=BySocket, primary_outage_timeout=10, service_check_interval=5)
    n0, n1 = c.members
    n0.sql("CREATE TABLE t AS SELECT generate_series(1, 100) n")
    op.all_clear()
    fault(n0)
    wait_until(n1.is_primary, BOUND, "n1 takes over")
    assert error in next(line for line in n0.proc.text().splitlines() if "condition=leader_sessions_fail" in line)
    assert "new sessions fail, for" in n0.proc.text() and n1.sql("SELECT count(*) FROM t") == [(100,)]
    wait_until(n0.streams_from_somebody, BOUND, "n0 follows")


def test_a_standby_whose_shared_memory_was_removed_is_restarted(make):
    c, op = start(make, 2, service_check_interval=5)
    n0, n1 = c.members
    if int(n1.sql("SHOW server_version_num")[0][0]) < 150000:
        pytest.skip("before version 15 a new session needs no dynamic shared memory")
    n0.sql("SELECT 1; " + "".join(f"CREATE TABLE t{i} ();" for i in range(1500)))
    c.wait_followed(n0)
    wait_until(lambda: n1.try_sql("SELECT count(*) FROM t1499"), BOUND, "n1 has the tables")
    # The statistics of so many tables outgrow the main segment.
    n1.sql("".join(f"SELECT FROM t{i};" for i in range(1500)) + "SELECT 1")
    with contextlib.closing(connect(n1)) as session, open(f"/proc/{session.get_backend_pid()}/maps") as maps:
        segments = {line.split()[-1] for line in maps if "/dev/shm/PostgreSQL." in line}
    before = n1.postmaster()
    for path in segments:
        os.unlink(path)
    wait_until(lambda: n1.try_sql("SELECT 1") is None, BOUND, "sessions fail")
    wait_until(lambda: n1.try_sql("SELECT 1"), BOUND, "sessions work again")
    assert n1.postmaster() != before and "its shared memory was removed" in n1.proc.text()
    op.all_clear()


def test_logins_that_wait_for_a_lock_are_no_fault_of_the_machine(make):
    c, op = start(make, 2, primary_outage_timeout=10, service_check_interval=5)
    n0 = c.members[0]
    with contextlib.closing(connect(n0)) as session:
        session.cursor().execute("BEGIN; LOCK pg_db_role_setting")
        op.finds("leader_sessions_fail", n0, "the login has not finished", "waits for a lock")
        assert "service_checks" not in c.store.json("members/n0")
    op.all_clear()
    assert c.leader() is n0

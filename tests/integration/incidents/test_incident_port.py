"""Another server has the port of a member's PostgreSQL, as Debian's own cluster does when somebody starts it."""
import contextlib
import os
import socket
import subprocess

import pytest

from basics.util import pg_bin, wait_until
from members.incidents import BOUND, Operator, edit_file, start, stop


@contextlib.contextmanager
def other_postgres(m, listen):
    """A primary on the member's port, which admits everybody."""
    data = m.dir + "/other"
    subprocess.run([pg_bin("initdb"), "-N", "-A", "trust", "-U", "postgres", data], check=True, capture_output=True)
    server = subprocess.Popen([pg_bin("postgres"), "-D", data, "-p", str(m.pg), "-h", listen, "-k", m.dir if listen == "" else "",
                               "-c", "shared_buffers=1MB", "-c", "log_statement=all"], stderr=open(data + ".log", "w"))
    try:
        wait_until(lambda: "ready to accept" in open(data + ".log").read(), BOUND, "the other server runs")
        yield data + ".log"
    finally:
        server.send_signal(2)
        server.wait(BOUND)


@contextlib.contextmanager
def other_program(m, listen):
    with socket.create_server((listen, m.pg)):
        yield os.devnull


@pytest.mark.parametrize("other, listen, where", [(other_postgres, "127.0.0.1", "127.0.0.1"), (other_postgres, "", ".s.PGSQL"),
                                                  (other_program, "127.0.0.1", "127.0.0.1")])
def test_another_server_on_the_port_of_a_replica(make, other, listen, where):
    c, op = start(make, 2)
    n1 = c.members[1]
    stop(n1)
    edit_file(n1, "listen: 127.0.0.1:", "listen: 127.0.0.1,127.0.0.2:")
    with other(n1, listen) as log:
        n1.start()
        op.finds("port_in_use", n1, "port %d .*%s" % (n1.pg, where), "Stop that server on n1")
        assert "statement" not in open(log).read() and "Demoting" not in n1.proc.text()
    wait_until(n1.streams_from_somebody, BOUND, "the replica streams")
    op.gone("port_in_use")


def assert_refused(r, told):
    assert r.returncode == 1 and "Another server responds" in r.stderr.decode() and told in r.stderr.decode(), r


def test_another_server_on_one_of_two_addresses(make):
    """PostgreSQL starts with the address that is left. The agent reaches it on its socket, and clients reach the other server."""
    c, op = start(make, 2)
    n1 = c.members[1]
    stop(n1)
    edit_file(n1, "listen: 127.0.0.1:%d" % n1.pg, "use_unix_socket: true\n  listen: 127.0.0.1,127.0.0.2:%d" % n1.pg)
    with other_postgres(n1, "127.0.0.1") as log:
        n1.start()
        finding = op.finds("port_in_use", n1, "port %d .*127.0.0.1" % n1.pg, "Stop that server on n1")
        for who, told in ((Operator(c, n1), "data directory is " + n1.dir + "/other"), (op, "system identifier is")):
            assert_refused(who.run("query", "--member", "n1", "-U", "postgres", "-c", "CREATE TABLE misplaced ()"), told)
        assert_refused(op.run("psql", "--member", "n1", "-c", "CREATE TABLE misplaced ()"), "system identifier is")
        assert "misplaced" not in open(log).read()
    finding.run("pgregentctl restart it n1")
    wait_until(n1.streams_from_somebody, BOUND, "the replica streams")
    op.all_clear()

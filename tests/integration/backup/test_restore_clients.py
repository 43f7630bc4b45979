"""A restore and an undo disconnect the clients of all poolers, so that none goes on with what it knew of the other data."""
import psycopg2
import pytest

from features.backup_rig import BOUND
from features.poolers import ask, ask_once, connect, create_application, new_cluster, refusal, wait_settled
from basics.util import wait_until


def test_the_clients_of_all_poolers_are_disconnected(backups, work):
    b = backups(cluster=new_cluster(work, n=2)).start()
    create_application(b.c.leader())
    b.back_up()
    target = b.insert(1)
    b.insert(2)

    def clients():
        wait_settled(b.c)
        ports = [port for m in b.c.members for port in (m.write_port, m.read_port)]
        wait_until(lambda: all(refusal(port) is None for port in ports), BOUND, "all ports serve")
        made = [connect(port) for port in ports]
        assert all(ask(conn, "SELECT 1") for conn in made)
        return made

    connected = clients()
    assert "The restore is possible" in b.ctl("restore", "--to", target, "--check")
    assert all(ask(conn, "SELECT 1") for conn in connected)
    for command, rows in ((("--to", target), [1]), (("--undo",), [1, 2])):
        b.ctl("restore", *command, "--force")
        for conn in connected:
            with pytest.raises(psycopg2.OperationalError):
                ask(conn, "SELECT 1")
        b.wait_rows(rows)
        connected = clients()

    # Nothing else ends them.
    b.ctl("switchover", "--candidate", "n1", "--force")
    wait_settled(b.c)
    ask(connected[0], "INSERT INTO written VALUES (1)")
    assert ask_once(b.c.members[1].write_port, "SELECT id FROM written") == [(1,)]

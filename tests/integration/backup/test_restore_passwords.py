"""A restore brings back the passwords of its target time, but the agent's own roles keep those of the members' files."""
import psycopg2

from features.backup_rig import BOUND
from members.incidents import reconfigure

AGENT_ROLES = {"postgres": "super-pass", "replicator": "repl-pass", "rewind_user": "rewind-pass"}


def logs_in(m, role, password):
    try:
        psycopg2.connect(host="127.0.0.1", port=m.pg, user=role, password=password, dbname="template1", connect_timeout=BOUND).close()
        return True
    except psycopg2.OperationalError as e:
        assert "password authentication failed" in str(e)
        return False


def require_passwords(m):
    with open(m.dir + "/data/pg_hba.conf", "r+") as f:
        rules = f.read()
        f.seek(0)
        f.write("host replication replicator 127.0.0.1/32 md5\nhost template1 all 127.0.0.1/32 md5\n" + rules)
    m.sql("SELECT pg_reload_conf()")


def rotate(b, old, new):
    for role, password in AGENT_ROLES.items():
        b.c.leader().sql(f"ALTER ROLE {role} PASSWORD '{password}{new}'")
        for m in b.c.members:
            reconfigure(m, f"password: {password}{old}}}", f"password: {password}{new}}}")


def test_replicas_stream_after_a_restore_to_before_a_rotation(backups):
    b = backups().start()
    for m in b.c.members:
        require_passwords(m)
    b.c.leader().sql("CREATE ROLE shop LOGIN PASSWORD 'first'")
    b.c.leader().sql("SET password_encryption = md5; ALTER ROLE rewind_user PASSWORD 'rewind-pass'")
    b.insert(1)
    b.back_up()
    before = b.insert(2)
    b.insert(3)
    b.c.leader().sql("ALTER ROLE shop PASSWORD 'second'")
    rotate(b, "", "-2")

    b.ctl("restore", "--to", before, "--force")
    leader = b.wait_rows([1, 2])
    for role, password in AGENT_ROLES.items():
        assert logs_in(leader, role, password + "-2") and not logs_in(leader, role, password), role
    assert logs_in(leader, "shop", "first")
    assert leader.sql("SELECT left(rolpassword, 3) FROM pg_authid WHERE rolname IN ('replicator', 'rewind_user') ORDER BY rolname") == [
        ("SCR",), ("md5",)]

    rotate(b, "-2", "-3")
    b.ctl("restore", "--undo", "--force")
    leader = b.wait_rows([1, 2, 3])
    assert all(logs_in(leader, role, password + "-3") for role, password in AGENT_ROLES.items())
    assert logs_in(leader, "shop", "second")

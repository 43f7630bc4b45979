"""A former leader that cannot log in to its successor says so, and is rewound once it can."""
from basics.util import wait_until
from features.backup_rig import BOUND, kill_node


def test_a_refused_rewind_role_is_not_taken_for_damage(backups):
    b = backups().start()
    old, new = b.c.members
    b.insert(1)
    b.back_up()
    old.sql("ALTER ROLE rewind_user NOLOGIN")
    wait_until(lambda: new.sql("SELECT rolcanlogin FROM pg_roles WHERE rolname = 'rewind_user'") == [(False,)], BOUND, "the role is locked")
    kill_node(old)
    b.c.store.delete("leader")
    b.c.store.delete("members/" + old.name)
    b.c.wait_leader(BOUND, but=old)
    # PostgreSQL looks for the checkpoint of its crash recovery in the successor's segments, once the archive has them.
    for value in 2, 3, 4:
        b.insert(value)
        segment = new.sql("SELECT pg_walfile_name(pg_switch_wal())")[0][0]
    wait_until(lambda: (new.sql("SELECT last_archived_wal FROM pg_stat_archiver")[0][0] or "") >= segment, BOUND, segment + " is archived")
    old.start()
    b.operator.finds("start_fails", old, 'may need pg_rewind, .*: role "rewind_user" is not permitted to log in', "Correct what")
    assert "data is damaged" not in old.proc.text()
    new.sql("ALTER ROLE rewind_user LOGIN")
    assert b.wait_rows([1, 2, 3, 4]) is new
    assert "pg_rewind succeeded" in old.proc.text()

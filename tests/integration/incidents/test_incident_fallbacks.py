"""A mistake that weakens a guarantee is a warning in `status`, not only a line in the log."""
from members.incidents import reconfigure, start


def test_a_default_in_place_of_a_guarantee_is_reported(make):
    c, op = start(make, 1)
    n0, = c.members
    op.edit("-s", "synchronous_mode=qourum")
    op.finds("guarantee_weakened", n0, "synchronous_mode is qourum, which is not allowed, so a failover can lose commits", "edit-config")
    op.edit("-s", "synchronous_mode=null", "-s", "postgresql.pg_hba=[{host all all all reject}]")
    op.finds("guarantee_weakened", n0, "postgresql.pg_hba is invalid, so the previous rules stay in effect", "edit-config")
    op.edit("-s", "postgresql.pg_hba=null")
    op.gone("guarantee_weakened")

    reconfigure(n0, "tags:", "watchdog: {mode: requierd}\ntags:")
    op.finds("guarantee_weakened", n0, "watchdog.mode is requierd", "pgregentctl reload")
    reconfigure(n0, "requierd", "automatic, device: " + n0.dir + "/absent")
    op.finds("guarantee_weakened", n0, "leads without a watchdog: .*No such file", "pgregentctl reload")
    reconfigure(n0, "automatic", "off")
    op.gone("guarantee_weakened")

    op.edit("-s", "retry_timeout=20", "-p", "fsync=off")
    op.finds("guarantee_weakened", n0, "retry_timeout is 20, .* so 14 s apply", "edit-config")
    op.finds("not_crash_safe", n0, "fsync is off", "ignore_conditions").run("pgregentctl edit-config it -p fsync=on")
    op.edit("-s", "retry_timeout=10")
    op.gone("guarantee_weakened", "not_crash_safe")

    if n0.sql("SHOW server_version_num")[0][0] < "160000":
        reconfigure(n0, "password: repl-pass", "password: repl-pass, require_auth: scram-sha-256")
        op.finds("guarantee_weakened", n0, "replication.require_auth needs PostgreSQL and libpq 16", "pgregentctl reload")

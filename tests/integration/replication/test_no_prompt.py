"""No program that the agent runs asks for a password."""
from members.cluster import Cluster
from basics.util import wait_until


def test_a_base_backup_without_a_password_fails_with_the_reason(work):
    c = Cluster(work, 2, postgresql={"pg_hba": ["local all all trust", "host all postgres 127.0.0.1/32 trust",
                                                "host all all 127.0.0.1/32 md5", "host replication all 127.0.0.1/32 md5"]})
    n0, n1 = c.members
    with open(n1.yml) as f:
        text = f.read()
    with open(n1.yml, "w") as f:
        f.write(text.replace(", password: repl-pass", "").replace(", password: rewind-pass", ""))
    try:
        n0.start()
        c.wait_leader(60)
        n1.start()
        wait_until(lambda: "replica method basebackup failed" in n1.proc.text() or "Password" in n1.proc.text(), 60, "the base backup ends")
        assert "Password" not in n1.proc.text() and "no password supplied" in n1.proc.text()
    finally:
        c.stop()

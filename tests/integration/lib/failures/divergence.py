"""A former primary that needs pg_rewind."""
import signal


def diverge(cluster):
    """n0 writes a table that nobody else gets, and stays down. Returns the new leader. The cluster needs last_leader_timeout 0."""
    n0, others = cluster.members[0], cluster.members[1:]
    cluster.wait_followed(n0)
    for m in others:
        m.proc.signal(signal.SIGTERM)
    for m in others:
        m.proc.wait(60)
    n0.sql("CREATE TABLE lost()")
    n0.proc.signal(signal.SIGTERM)
    n0.proc.wait(60)
    for m in others:
        m.start()
    return cluster.wait_leader(60, but=n0)

"""The PostgreSQL processes of a member."""
from basics.util import descendants


def server_of(m):
    """All processes of its PostgreSQL."""
    pm = m.postmaster()
    return {pm} | descendants(pm)

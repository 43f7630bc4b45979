"""What the tests of disk space and WAL retention share."""
import re

MB = 1 << 20
SEGMENT = 16 * MB


def metric(m, name, slot=None):
    """The value of a metric without further labels, or of one slot; None if it is absent."""
    label = ',slot="%s"' % slot if slot else ""
    found = re.search(r'^%s\{scope="it",name="%s"%s\} (\d+)$' % (name, m.name, label), m.status("/metrics")[1], re.M)
    return int(found.group(1)) if found else None


def write_segment(m):
    """One more segment of WAL, with little work. False if the server refused it."""
    return m.try_sql("SELECT pg_logical_emit_message(false, 'x', 'x'::text); SELECT pg_switch_wal()") is not None


def set_config(c, **values):
    assert c.leader().status("/config", "PATCH", values, 30)[0] == 200

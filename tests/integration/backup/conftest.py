import pytest

from features.backup_rig import Backups


@pytest.fixture
def backups(work):
    """backups(n=, section=, and dynamic keys) makes a cluster that is not started yet; it is stopped at the end."""
    made = []

    def of(base=work, **kw):
        made.append(Backups(base, **kw))
        return made[-1]
    yield of
    for b in made:
        b.c.stop()

import pytest

from features.pg_upgrade_rig import Upgrade


@pytest.fixture
def upgrade(work):
    """upgrade(to=, n=, and dynamic keys) makes a cluster that is not started yet; it is stopped at the end."""
    made = []

    def of(**kw):
        made.append(Upgrade(work, **kw))
        return made[-1]
    yield of
    for u in made:
        u.c.stop()

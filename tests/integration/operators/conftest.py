import pytest

from namespaces import pods


@pytest.fixture(scope="module")
def api_server():
    with pods.api_server() as server:
        yield server


@pytest.fixture
def namespace(api_server, work):
    """Makes the one namespace of a test, whose pods have the given rights."""
    made = []

    def make(rights):
        made.append(pods.Namespace(api_server, work, rights))
        return made[0]
    yield make
    for space in made:
        space.close()

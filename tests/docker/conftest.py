import os
import sys

import pytest

import rig

sys.path.append(os.path.join(rig.REPO, "tests", "integration", "lib"))  # pace.py


def pytest_collection_modifyitems(items):
    assert os.environ.get("PGREGENT_DOCKER_DIR_IN_USE"), "make docker-test starts the engine that these tests need"


@pytest.fixture(scope="session")
def store():
    """A network with one etcd; the variables that a member needs."""
    rig.docker("network", "create", "tests")
    box = rig.Box("store", image="pgregent-etcd", command=[
        "--advertise-client-urls=http://store:2379", "--initial-advertise-peer-urls=http://store:2380",
        "--initial-cluster=default=http://store:2380"])
    locale = os.environ.get("PGREGENT_IMAGE_LOCALE")  # an image that lacks the usual one
    yield {"ETCD3_HOSTS": "store:2379", **rig.PASSWORDS, **({"INITDB_LOCALE": locale} if locale else {})}
    box.remove()
    rig.docker("network", "rm", "tests")


@pytest.fixture
def box(store):
    """Makes containers whose configuration is env and the store; they end with the test."""
    made = []

    def make(name, *options, image="pgregent", **env):
        made.append(rig.Box(name, *options, env={**store, "SCOPE": name, **env}, image=image))
        return made[-1]
    yield make
    for b in made:
        b.remove()


@pytest.fixture(scope="module")
def cluster():
    c = rig.Cluster(real_time=True)
    try:
        c.up()
        c.wait_settled()
        with rig.connect(rig.address(c.container(c.leader()))) as db, db.cursor() as cursor:
            cursor.execute("CREATE TABLE writes (n bigint)")
        yield c
    finally:
        c.down()

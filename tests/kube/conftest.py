import pytest

from release import Namespace, Release


def pytest_configure(config):
    config.addinivalue_line("markers", "alone: it disturbs the whole node")


@pytest.fixture
def space(request):
    made = Namespace()
    yield made
    if getattr(request.node, "has_failed", False):
        print(made.report())
    made.close()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    if (yield).get_result().failed:
        item.has_failed = True


@pytest.fixture
def shop(space):
    return Release(space)

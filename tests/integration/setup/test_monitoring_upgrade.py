"""A node that pgregent 0.2.0 has set up gets its certificate for monitoring with the upgrade of its agent."""
import os

import pytest

from basics.util import BUILD, wait_until
from members.released import BUILT, install, require_release
from namespaces.machines import STATE, machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root
RELEASE = "2c97f47"


def test_upgrade_adds_the_certificate_for_monitoring(work):
    require_release(RELEASE)
    with machines_on_bridge(work, 1) as (node,):
        def verified():
            return node.run("curl", "-sf", "--cacert", STATE + "/postgres-ca.crt", "--connect-to", f"::{node.address}:8008",
                            "https://monitoring.pgregent.internal/primary").returncode == 0
        # The supervisor drops root's capabilities, and then cannot enter the test's own directory.
        programs = node.disk + "/var/lib/programs"
        os.mkdir(programs)
        install(f"{BUILT}/{RELEASE}/build/release", programs)
        node.env["PATH"] = "/var/lib/programs:" + node.env["PATH"]
        node.init_cluster()
        wait_cluster([node])
        install(BUILD, programs)
        assert not verified() and "run pgregentctl upgrade" in node.run("pgregentctl", "ui").stderr
        wait_until(lambda: node.run("pgregentctl", "upgrade").returncode == 0, 60, "the agent is upgraded", every=1)
        wait_until(verified, 60, "the certificate for monitoring is served", every=0.5)
        assert "#login=" in node.ok("pgregentctl", "ui")

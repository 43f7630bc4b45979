"""The sample file with its section raft passes --validate-config before any node runs."""
import re

import pytest

from namespaces.machines import machines_on_bridge
from basics.util import ROOT, pg_bin


@pytest.mark.root
def test_sample_with_raft_before_the_first_start(work):
    with open(ROOT + "/conf/pgregent.yml.sample") as f:
        text = re.sub(r"(?m)^etcd3:.*\n.*\n", "", f.read())
    text = re.sub(r"(?m)^# raft:.*\n(#  .*\n)+", lambda section: re.sub(r"(?m)^# ", "", section.group()), text)
    text = re.sub(r"password: (?=[ }])", "password: a-long-enough-secret", text).replace("10.0.0.", "10.78.0.")
    with machines_on_bridge(work, 3) as (first, _, _):
        first.write("/etc/sample.yml", text.replace("/usr/lib/postgresql/15/bin", pg_bin("")))
        done = first.run("pgregent", "--validate-config", "/etc/sample.yml")
        assert (done.returncode, done.stdout) == (0, ""), done
        assert "10.78.0.2:2222 is not reachable" in done.stderr and "10.78.0.3:2222 is not reachable" in done.stderr

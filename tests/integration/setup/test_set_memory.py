"""pgregent set --memory sizes a node again, and keeps what its user has set."""
import json
import re

import pytest
import yaml

from basics.util import wait_until
from namespaces.machines import CONFIG, machines_on_bridge

pytestmark = pytest.mark.root


def sizes(node):
    """max_wal_size also depends on the volume."""
    found = yaml.safe_load(node.read(CONFIG))["postgresql"]["default_parameters"]
    return [found[name] for name in ("shared_buffers", "effective_cache_size", "maintenance_work_mem", "work_mem")]


def edit(node, **values):
    text = node.read(CONFIG)
    for name, value in values.items():
        text = re.sub(f"{name}: .*", f"{name}: {value}", text)
    node.write(CONFIG, text)


def resize(node, *words):
    return node.ok("pgregent", "set", "--memory", *words)


def test_a_running_node(work):
    with machines_on_bridge(work, 1) as (node,):
        node.init_cluster("--memory", "256MB")
        wait_until(lambda: node.members().get("node1") == ("Leader", "running"), 120, "the node leads", every=0.5)
        node.ok("pgregentctl", "edit-config", "--force", "-s", "ttl=60", "-s", "retry_timeout=20")
        assert "needs no restart" in resize(node, "256MB")

        said = resize(node, "1GB")
        assert "shared_buffers 256MB, was 64MB" in said and "must be restarted" in said
        assert node.sql("SHOW effective_cache_size") == "768MB" and node.sql("SHOW shared_buffers") == "64MB"
        assert "needs no restart" in resize(node, "256MB")
        assert json.loads(resize(node, "2GB", "--format", "json"))["needs_restart"] is True
        node.ok("pgregentctl", "restart", "main", "node1", "--force")
        assert node.sql("SHOW shared_buffers") == "512MB"
        again = json.loads(resize(node, "2GB", "--format", "json"))
        assert (again["changed"], again["needs_restart"]) == (False, False)

        node.ok("pgregentctl", "edit-config", "--force", "-p", "shared_buffers=512MB")
        node.sql("ALTER SYSTEM SET work_mem = '7MB'")
        node.write(CONFIG, node.read(CONFIG).replace("    ssl: on\n", "    ssl: on\n    maintenance_work_mem: 50MB\n"))
        said = resize(node, "4GB")
        for name, place in (("shared_buffers", "edit-config"), ("work_mem", "ALTER SYSTEM"), ("maintenance_work_mem", "postgresql.parameters")):
            assert re.search(f"(?m)^  {name} .*{place}.* takes precedence", said), said
        assert "needs no restart" in said
        assert [node.sql("SHOW " + name) for name in ("effective_cache_size", "work_mem", "maintenance_work_mem")] == ["3GB", "7MB", "50MB"]


def test_the_file_of_a_stopped_node(work):
    with machines_on_bridge(work, 1) as (node,):
        node.ok("pgregent", "init", "--memory", "1023MB", "--no-start")
        original = node.read(CONFIG)
        assert "from its next start" in resize(node, "16GB")
        assert sizes(node) == ["4GB", "12GB", "512MB", "20MB"]
        resize(node, "1023MB")
        assert node.read(CONFIG) == original

        edit(node, shared_buffers="300MB  # measured")
        for memory, others in (("2GB", ["1536MB", "64MB", "4MB"]), ("8GB", ["6GB", "256MB", "10MB"])):
            assert "shared_buffers stays 300MB" in resize(node, memory)
            assert sizes(node) == ["300MB", *others]
        resize(node, "8GB", "--force")
        assert "    shared_buffers: 2GB  # measured\n" in node.read(CONFIG)
        for edited in ({"effective_cache_size": "5GB"}, {"work_mem": 8192}, {"shared_buffers": "3GB", "effective_cache_size": "7GB"}):
            node.write(CONFIG, original)
            edit(node, **edited)
            said = resize(node, "16GB")
            assert all(f"{name} stays {value}" in said for name, value in edited.items()), said

        # Early releases wrote no sizes.
        without = re.sub(r"  default_parameters:.*\n(    .*\n)+", "", original)
        node.write(CONFIG, without)
        assert "was not set" in resize(node, "2GB")
        assert sizes(node) == ["512MB", "1536MB", "64MB", "4MB"]
        node.ok("sh", "-c", f"echo {1 << 30} >/sys/fs/cgroup/memory.max")
        resize(node, "auto")
        assert sizes(node) == ["256MB", "768MB", "32MB", "4MB"]
        assert "only 1024MB" in node.run("pgregent", "set", "--memory", "2GB").stderr

        flow = without.replace("  use_unix_socket:", "  default_parameters: {work_mem: 4MB}\n  use_unix_socket:")
        node.write(CONFIG, flow)
        for words, reason in ((["--memory", "1GB"], "line of its own"), (["--memory", "lots"], "64MB or more"), (["--force"], "needs --memory"),
                              (["--memory", "1GB", "--pooler"], "only this node")):
            done = node.run("pgregent", "set", *words)
            assert done.returncode != 0 and reason in done.stderr and node.read(CONFIG) == flow, done.stderr

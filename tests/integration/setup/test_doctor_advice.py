"""pgregentctl doctor names what a cluster of pgregent 0.2.0 lacks. Each finding is true, and following its advice removes it."""
import json
import os
import re

import psycopg2
import pytest

from basics.util import BUILD, wait_until
from features.one_address import VIP, install_authorities, holders
from members.released import BUILT, install, require_release
from namespaces.machines import CONFIG, connect, create_application, machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root
RELEASE = "2c97f47"
POOLER = {"pooler_admits_plaintext", "pooler_ignores_pg_hba", "pooler_does_not_verify_servers", "pools_exceed_max_connections"}
NOTES = {"no_single_address", "memory_settings_default"}


def doctor(m):
    return json.loads(m.run("pgregentctl", "doctor", "--format", "json").stdout)


def finds(m, names):
    """Waits until exactly these of the findings under test are reported, and no member's check is missing. Returns them by name."""
    def matches():
        seen.update(doctor(m))
        return {f["name"] for f in seen["findings"]} & (POOLER | NOTES) == names and \
            {row["check"] for row in seen["not_checked"]} <= {"watchdog", "files, certificates and memory"}
    seen = {}
    wait_until(matches, 60, lambda: f"{names}: {[(f['name'], f['what']) for f in seen['findings']]} {seen['not_checked']}", every=0.5)
    return {f["name"]: f for f in seen["findings"]}


def wait_login(machines, refusal="", **how):
    def as_expected():
        try:
            with connect(machines[:1], port=6432, **how):
                return not refusal
        except psycopg2.OperationalError as e:
            errors.append(str(e))
            return refusal and refusal in str(e)
    errors = []
    wait_until(as_expected, 60, lambda: f"{refusal or 'a login'} at the pooler: {errors[-1:]}", every=0.5)


def test_a_cluster_of_0_2_0_gets_what_it_lacks(work):
    require_release(RELEASE)
    with machines_on_bridge(work, 2) as machines:
        first, second = machines
        for m in machines:
            install_authorities(m)
            os.mkdir(m.disk + "/var/lib/programs")
            install(f"{BUILT}/{RELEASE}/build/release", m.disk + "/var/lib/programs")
            m.env["PATH"] = "/var/lib/programs:" + m.env["PATH"]
        second.join(first.init_cluster())
        create_application(wait_cluster(machines))
        first.sql("CREATE DATABASE shop")
        files = {m: m.read(CONFIG) for m in machines}
        pooler = {"listen": "0.0.0.0:6432", "authentication": {"password": "pooler-secret"}}

        def reload(**changes):
            pooler.update(changes)
            for m in machines:
                m.write(CONFIG, files[m] + (f"pooler: {json.dumps(pooler)}\n" if pooler else ""))
            first.ok("pgregentctl", "reload", "main", "--force")

        reload()
        wait_login(machines, sslmode="disable")
        for m in machines:
            install(BUILD, m.disk + "/var/lib/programs")
        assert ("node1", "the pooler's settings") in {(row["member"], row["check"]) for row in doctor(first)["not_checked"]}
        for m in machines:
            wait_until(lambda: m.run("pgregentctl", "upgrade").returncode == 0, 60, m.name + " is upgraded", every=1)

        # The default rules admit every address, and initdb's sizes fit a machine of 512 MB.
        lacking = POOLER - {"pooler_ignores_pg_hba"} | {"no_single_address"}
        found = finds(first, lacking)
        assert "can open 120 connections, and max_connections is 100" in found["pools_exceed_max_connections"]["what"]
        assert found["no_single_address"]["level"] == "note"

        reload(parameters={"client_tls_sslmode": "require"})
        finds(first, lacking := lacking - {"pooler_admits_plaintext"})
        wait_login(machines, "SSL required", sslmode="disable")

        mode, authority = re.search(r"replication with sslmode (\S+) and sslrootcert (\S+)", found["pooler_does_not_verify_servers"]["what"]).groups()
        reload(authentication={"password": "pooler-secret", "sslmode": mode, "sslrootcert": authority}, limit_connections=True)
        finds(first, {"no_single_address"})
        wait_login(machines, dbname="shop")

        rules = re.findall(r"^ *- ((?:hostssl|local) .*)$", first.ok("pgregentctl", "show-config"), re.M)
        patch = {"postgresql": {"pg_hba": ["host shop all 10.78.0.254/32 reject"] + rules}}
        first.ok("pgregentctl", "edit-config", "--force", "--apply", "-", stdin=json.dumps(patch))
        assert "rejects 10.78.0.254/" in finds(first, {"no_single_address", "pooler_ignores_pg_hba"})["pooler_ignores_pg_hba"]["what"]
        wait_login(machines, dbname="shop")
        reload(use_pg_hba=True)
        finds(first, {"no_single_address"})
        wait_login(machines, "login rejected", dbname="shop")

        # The same advice for a pooler that the nodes share.
        pooler.clear()
        reload()
        wait_login(machines, "Connection refused")
        first.ok("pgregent", "set", "--pooler", "pooler.use_pg_hba=false", "pooler.parameters.client_tls_sslmode=allow",
                 "pooler.authentication.sslmode=require", "pooler.limit_connections=false", "pooler.parameters.default_pool_size=50")
        found = finds(first, POOLER | {"no_single_address"})
        first.ok("pgregent", "set", *(re.search(r"run pgregent set (\S+) instead", found[name]["fix"])[1] for name in POOLER))
        finds(first, {"no_single_address"})
        wait_login(machines)

        first.ok("pgregent", "set", "--hostname", "db.example.org")
        finds(first, set())
        first.ok("pgregent", "set", "--hostname", "none")
        first.ok("sh", "-c", f"echo {4 << 30} >/sys/fs/cgroup/memory.max")
        memory = finds(first, NOTES)["memory_settings_default"]
        sizes = re.findall(r"\w+: \d+MB", memory["what"])
        assert memory["level"] == "note" and sizes == ["shared_buffers: 1024MB", "effective_cache_size: 3072MB"]
        first.write(CONFIG, files[first].replace("    ssl: on\n", "".join(f"    {line}\n" for line in sizes + ["ssl: on"])))
        first.ok("pgregentctl", "reload", "main", "--force")
        wait_until(lambda: first.sql("SHOW effective_cache_size") == "3GB", 30, "the file is reloaded", every=0.5)
        first.ok("pgregentctl", "restart", "main", "node1", "--force")
        finds(first, {"no_single_address"})
        assert first.sql("SHOW shared_buffers") == "1GB"

        # An agent that was started as 0.2.0 has given up the capabilities.
        first.ok("pgregent", "set", "--vip", VIP)
        finds(first, set())
        wait_until(lambda: "vip_fails" in {f["name"] for f in doctor(first)["findings"]}, 30, "the agents need a restart", every=1)
        for m in (second, first):
            m.ok("pkill", "-TERM", "-x", "pgregent")
            m.agent.wait(60)
            m.start("pgregent", CONFIG)
        wait_cluster(machines)
        wait_until(lambda: len(holders(machines)) == 1, 40, "one of the poolers has the address", every=0.2)
        wait_login(machines, host=VIP)

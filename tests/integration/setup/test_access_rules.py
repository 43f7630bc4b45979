"""A cluster that release 0.3.0 has made gets strict certificates with its upgrade, and from then on no pg_hba list locks its nodes out."""
import contextlib
import glob
import json
import os

import psycopg2
import pytest

from basics.util import BUILD, wait_until
from members.released import BUILT, install, require_release
from namespaces.machines import STATE, Machine, machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root
RELEASE = "3bb1fa84"
EDIT = ("pgregentctl", "edit-config", "--force")
ONLY_THE_CLIENT = "hostssl all all 10.78.0.254/32 scram-sha-256"
AUTHORITY_OF = {"postgres": "postgres-ca", "monitoring": "postgres-ca", "rest": "rest-ca", "postgres-client": "postgres-client-ca",
                "pooler": "postgres-client-ca"}


def failing_strict_check(m: Machine) -> list[str]:
    (etcd,) = [path.removeprefix(m.disk + STATE + "/") for path in glob.glob(m.disk + STATE + "/*.etcd")]
    pairs = AUTHORITY_OF | {f"{etcd}/node": f"{etcd}/ca", f"{etcd}/client": f"{etcd}/ca"}
    return [leaf for leaf, ca in pairs.items()
            if m.run("openssl", "verify", "-x509_strict", "-CAfile", f"{STATE}/{ca}.crt", f"{STATE}/{leaf}.crt").returncode != 0]


def served_strictly(m: Machine, port: int) -> bool:
    return m.run("openssl", "s_client", "-starttls", "postgres", "-x509_strict", "-verify_return_error", "-CAfile", STATE + "/postgres-ca.crt",
                 "-connect", f"{m.address}:{port}").returncode == 0


def refusal(m: Machine, port: int, password: str, app: str = "shop") -> str:
    try:
        with contextlib.closing(psycopg2.connect(host=m.address, port=port, user=app, dbname=app, password=password, sslmode="require",
                                                 connect_timeout=20)):
            return ""
    except psycopg2.OperationalError as e:
        return str(e)


def test_a_cluster_of_the_last_release(work):
    require_release(RELEASE)
    with machines_on_bridge(work, 2) as (first, second):
        # The supervisor drops root's capabilities, and then cannot enter the test's own directory.
        programs = first.disk + "/var/lib/programs"
        os.mkdir(programs)
        install(f"{BUILT}/{RELEASE}/build/release", programs)
        first.env["PATH"] = "/var/lib/programs:" + first.env["PATH"]
        token = first.init_cluster("--pooler")
        wait_cluster([first], bound=180)
        first.ok(*EDIT, "-s", "ttl=60", "-s", "retry_timeout=20")
        authority = first.read(STATE + "/postgres-ca.crt")
        install(BUILD, programs)
        replace = (*EDIT, "-s", "postgresql.pg_hba=" + json.dumps([ONLY_THE_CLIENT]), "-s", "postgresql.pg_ident=[mine root shop]")

        assert len(failing_strict_check(first)) == 7 and not served_strictly(first, 5432)
        assert "certificate_not_strict" in first.run("pgregentctl", "doctor", "--format", "json").stdout
        refused = first.run(*replace)
        assert refused.returncode == 1 and "an earlier release runs on node1" in refused.stderr, refused
        app = json.loads(first.ok("pgregentctl", "create-app", "shop", "--format", "json"))
        password = app["password"]
        assert f"shop:{password}@" in app["strings"][0]["direct"]

        wait_until(lambda: first.run("pgregentctl", "upgrade").returncode == 0, 120, "the agent is upgraded", every=1)
        wait_until(lambda: failing_strict_check(first) == [], 120, lambda: failing_strict_check(first), every=1)
        wait_until(lambda: served_strictly(first, 5432) and served_strictly(first, 6432), 120, "the new certificate is served", every=1)
        assert first.read(STATE + "/postgres-ca.crt") == authority
        assert "certificate_not_strict" not in first.run("pgregentctl", "doctor", "--format", "json").stdout

        assert "needs a mask" in first.run(*EDIT, "-s", "postgresql.pg_hba=[host all all 10.0.0.1 md5]").stderr
        assert "needs a mask" in first.ok("curl", "-sk", "--cert", STATE + "/rest.crt", "--key", STATE + "/rest.key", "-XPATCH", "-d",
                                          '{"postgresql": {"pg_hba": ["host all all 10.0.0.1 md5"]}}', f"https://{first.address}:8008/config")
        first.ok(*replace)
        wait_until(lambda: first.sql("SELECT count(*) FROM pg_hba_file_rules WHERE address = '10.78.0.254'") == "1", 60, "the list is in effect")
        second.join(token)
        wait_until(lambda: first.members().get("node2", ("", ""))[1] == "streaming", 180, second.logged, every=1)
        assert failing_strict_check(second) == []
        assert second.ok("pgregentctl", "psql", "--", "-Atc", "SELECT pg_is_in_recovery()") == "f\n"
        wait_until(lambda: refusal(second, 6432, password) == "", 120, lambda: refusal(second, 6432, password), every=1)
        assert refusal(first, 6432, password) == refusal(first, 5432, password) == ""
        # The rules for the poolers admit no other client from a node.
        for port, reason in (5432, "requires a valid client certificate"), (6432, "login rejected"):
            assert reason in second.run("psql", f"postgresql://shop:{password}@{first.address}:{port}/shop?sslmode=require", "-c", "").stderr

        created = second.run("pgregentctl", "create-app", "till", "--format", "json")
        assert "does not admit the role from this node" in created.stderr and "Warning" not in created.stderr, created
        for m, port in (first, 6432), (second, 6432), (second, 6433):
            assert refusal(m, port, json.loads(created.stdout)["password"], "till") == ""

        ban = "host shop all all reject"
        assert "Configuration changed" in second.ok(*EDIT, "--add-hba", ban)
        wait_until(lambda: "Not changed" in first.ok(*EDIT, "--add-hba", ban), 30, "the rule is not added twice", every=1)
        wait_until(lambda: "rejects" in refusal(first, 5432, password) and "login rejected" in refusal(second, 6432, password), 60, "shop is banned")
        first.ok(*EDIT, "--remove-hba", ban)
        wait_until(lambda: refusal(first, 5432, password) == refusal(second, 6432, password) == "", 60, "shop is admitted again", every=1)

"""pgregent set --certificate: PostgreSQL and the pooler serve the user's certificate, and the nodes keep verifying each other."""
import psycopg2
import pytest

from basics.pki import openssl
from basics.util import wait_until
from namespaces.machines import STATE, connect, create_application, machines_on_bridge, wait_cluster

pytestmark = pytest.mark.root
AUTHORITY = "basicConstraints=critical,CA:TRUE"
NAMES = "subjectAltName=DNS:db.example.org,IP:10.78.0.1,IP:10.78.0.2"


def issue(work, name, issuer, *extensions, key="rsa:2048"):
    """Returns the certificate and its key."""
    signer = ["-CA", f"{work}/{issuer}.crt", "-CAkey", f"{work}/{issuer}.key"] if issuer else []
    openssl("req", "-x509", "-config", "/dev/null", "-newkey", key, "-nodes", "-days", "2", "-subj", f"/CN={name}", *signer,
            *(word for e in extensions for word in ("-addext", e)), "-keyout", f"{work}/{name}.key", "-out", f"{work}/{name}.crt")
    with open(f"{work}/{name}.crt") as crt, open(f"{work}/{name}.key") as private:
        return crt.read(), private.read()


def verifies(m, root, port=5432):
    try:
        with connect([m], host="db.example.org", hostaddr=m.address, port=port, sslrootcert=root, target_session_attrs="any"):
            return True
    except psycopg2.OperationalError:
        return False


def test_a_certificate_of_the_users_authority(work):
    root, middle = issue(work, "root", None, AUTHORITY)[0], issue(work, "middle", "root", AUTHORITY)[0]
    crt, key = issue(work, "db", "middle", NAMES)
    with machines_on_bridge(work, 3) as (first, second, third):
        token = first.init_cluster("--pooler")
        second.join(token)
        create_application(wait_cluster([first, second]))
        own_authority, settings = first.read(STATE + "/postgres-ca.crt"), first.registry()["settings"]
        for text, reason in [("", "PEM format"), (crt + middle + root, "private key"), (key + crt + root, "chain is incomplete"),
                             (key + middle + root, "no certificate belongs"),
                             ("".join(issue(work, "short", "root", NAMES, key="rsa:1024")) + root, "2048 bits"),
                             ("".join(issue(work, "client", "root", NAMES, "extendedKeyUsage=clientAuth")) + root, "serverAuth"),
                             ("".join(issue(work, "one", "root", "subjectAltName=IP:10.78.0.1")) + root, "IP:10.78.0.2")]:
            first.write("/etc/db.pem", text)
            done = first.run("pgregent", "set", "--certificate", "/etc/db.pem")
            assert done.returncode == 1 and reason in done.stderr, (reason, done.stderr)
        assert first.registry()["settings"] == settings

        first.write("/etc/db.pem", "\ufeff" + (root + key + middle + crt).replace("\n", "\r\n"))
        said = first.ok("pgregent", "set", "--certificate", "/etc/db.pem")
        assert "certificate: CN=db, until" in said and "BEGIN" not in said
        for m, port in [(first, 5432), (second, 5432), (second, 6432)]:
            wait_until(lambda: verifies(m, work + "/root.crt", port), 30, f"{m.name} serves it on {port}", every=0.5)

        # The certificate lacks the third node, which clones and streams nevertheless.
        third.join(token)
        wait_cluster([first, second, third], "Quorum Standby")
        wait_until(lambda: "lacks this node's address" in " ".join(first.run("pgregentctl", "status").stdout.split()), 30, "the condition", every=1)

        first.ok("pgregent", "set", "--certificate", "none", "--hostname", "db.example.org")
        assert second.read(STATE + "/postgres-ca.crt") == own_authority and second.read(STATE + "/postgres.key") != key
        wait_until(lambda: verifies(second, second.disk + STATE + "/postgres-ca.crt", 6432), 30, "the cluster's own certificate", every=0.5)

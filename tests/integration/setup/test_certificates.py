"""Certificates are in use before their predecessors expire: those that a managed node issues, and those that a user replaces."""
import hashlib
import os
import shutil
import socket
import ssl
import struct
import time

import pytest

from namespaces.machines import CONFIG, STATE, create_application, insert, machines_on_bridge, token_in, wait_cluster
from basics.pki import pki  # noqa: F401
from basics.util import give_to_pg_user, wait_until

LIFETIME = 20


def served(host, port, authority, identity=None, postgres=False):
    """The server's certificate, verified: its hash, and when it expires."""
    context = ssl.create_default_context(cafile=authority)
    if identity:
        context.load_cert_chain(identity + ".crt", identity + ".key")
    with socket.create_connection((host, port), 20) as plain:
        if postgres:
            plain.sendall(struct.pack("!II", 8, 80877103))
            assert plain.recv(1) == b"S"
        with context.wrap_socket(plain, server_hostname=host) as tls:
            return hashlib.sha256(tls.getpeercert(True)).hexdigest(), ssl.cert_time_to_seconds(tls.getpeercert()["notAfter"])


def expiries(m):
    files = m.disk + STATE
    etcd = f"{files}/{m.address}_2222.etcd"
    return [served(m.address, 2222, etcd + "/ca.crt", etcd + "/client")[1], served(m.address, 2322, etcd + "/ca.crt", etcd + "/client")[1],
            served(m.address, 8008, files + "/rest-ca.crt")[1], served(m.address, 5432, files + "/postgres-ca.crt", postgres=True)[1]]


@pytest.mark.root
def test_certificates_are_renewed(work):
    with machines_on_bridge(work, 2) as machines:
        first, second = machines
        second.join(first.init_cluster())
        wait_cluster(machines)
        create_application(first)
        wait_until(lambda: first.run("pgregent", "nodes").stdout.count(" runs") == 2, 60, "both etcd members run", every=0.3)
        started = first.sql("SELECT pg_postmaster_start_time()")
        for m in machines:
            m.write(CONFIG, m.read(CONFIG).replace("# certificate_lifetime: 90d", f"certificate_lifetime: {LIFETIME}s"))
            m.ok("pgregentctl", "reload", "main", m.name, "--force")
        end = wait_until(lambda: (last := max(expiries(first) + expiries(second))) < time.time() + LIFETIME + 1 and last, 60,
                         "the short certificates are in use", every=0.3)
        # An expired certificate makes expiries() raise.
        wait_until(lambda: min(expiries(first) + expiries(second)) > end and time.time() > end + 1, 3 * LIFETIME, "they have expired", every=1)
        assert first.sql("SELECT pg_postmaster_start_time()") == started and insert(machines, 1)
        # New connections of each kind between the nodes.
        assert token_in(second.ok("pgregent", "token"))
        first.ok("pgregentctl", "switchover", "--candidate", "node2", "--force")
        assert wait_cluster(machines) is second
        assert sum(m.logged().count("etcd exited") for m in machines) == 0


def test_replaced_certificate_of_the_user_is_reloaded(make, work, pki):  # noqa: F811
    def install(name):
        for suffix in ("key", "crt"):
            shutil.copy(f"{pki}/{name}.{suffix}", f"{work}/new")
            give_to_pg_user(f"{work}/new")
            os.rename(f"{work}/new", f"{work}/own.{suffix}")
        with open(f"{work}/own.crt") as f:
            return hashlib.sha256(ssl.PEM_cert_to_DER_cert(f.read())).hexdigest()
    wanted = install("server")
    leader = make(n=1, postgresql={"parameters": {"ssl": "on", "ssl_cert_file": work + "/own.crt", "ssl_key_file": work + "/own.key"}}).leader()
    assert served("127.0.0.1", leader.pg, pki + "/ca.crt", postgres=True)[0] == wanted
    wanted = install("server2")
    wait_until(lambda: served("127.0.0.1", leader.pg, pki + "/ca.crt", postgres=True)[0] == wanted, 60, "the new certificate is served", every=0.2)

"""What the store client takes from the system: trusted authorities, name servers, the hosts file. Run as root: the files are other ones in
a mount namespace of the test run."""
import os
import shutil

import pytest

from namespaces import mounts
from namespaces.names import NameServer
from dcs_servers.etcd_rig import Etcd, etcd, openssl, tool, world  # noqa: F401: fixtures
from basics.util import wait_until

pytestmark = pytest.mark.root


def authority(work, name):
    pem, key = os.path.join(work, name + ".pem"), os.path.join(work, name + ".key")
    openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=" + name, "-keyout", key, "-out", pem)
    return pem, key


def test_cacert_alone_is_trusted(work, world, tool):  # noqa: F811
    """An authority that the whole system trusts is none for a store with a cacert of its own; each new connection reads that file."""
    ca, key = authority(work, "known")
    other, _ = authority(work, "other")
    pem = {n: os.path.join(work, n) for n in ("s.pem", "s.key", "s.csr", "ext")}
    openssl("req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=etcd", "-keyout", pem["s.key"], "-out", pem["s.csr"])
    with open(pem["ext"], "w") as f:
        f.write("subjectAltName=DNS:localhost\n")
    openssl("x509", "-req", "-in", pem["s.csr"], "-CA", ca, "-CAkey", key, "-CAcreateserial", "-days", "2", "-extfile", pem["ext"], "-out",
            pem["s.pem"])
    certs = os.path.join(work, "certs")
    os.mkdir(certs)
    shutil.copy(ca, certs)
    shutil.copy(ca, os.path.join(certs, "ca-certificates.crt"))
    openssl("rehash", certs)
    mounts.private()
    mounts.bind(certs, "/etc/ssl/certs")
    try:
        e = Etcd(work, scheme="https", extra=["--cert-file", pem["s.pem"], "--key-file", pem["s.key"]])
        world(e)
        e.start()
        host = {"host": f"localhost:{e.port}", "protocol": "https"}
        by_system = tool(host, "pg1")
        wait_until(lambda: by_system.op("read")["outcome"] == "ok", 30, "the system's authorities are trusted")
        own = os.path.join(work, "own.pem")
        shutil.copy(other, own)
        strict = tool(dict(host, cacert=own), "pg2")
        refused = strict.op("read budget=2000")
        assert refused["outcome"] == "unknown" and "cacert" in refused["text"], refused
        shutil.copy(ca, own)
        wait_until(lambda: strict.op("read budget=2000")["outcome"] == "ok", 20, "the new file is trusted")
        # A certificate is verified only when a connection opens, so etcd is restarted to close the kept ones.
        shutil.copy(other, own)
        e.stop()
        e.start()
        wait_until(lambda: by_system.op("read")["outcome"] == "ok", 30, "etcd is back")
        wait_until(lambda: "cacert" in strict.op("read budget=2000").get("text", ""), 20, "the old file is forgotten")
        assert strict.op("read budget=2000")["outcome"] == "unknown"
    finally:
        mounts.unmount("/etc/ssl/certs")


def test_name_servers_and_hosts_change(work, etcd, tool):  # noqa: F811
    """Another resolv.conf, and a name that is written into the hosts file, are followed by a client that runs."""
    mounts.private()
    old, new = NameServer("old.test"), NameServer("new.test")
    files = {"resolv.conf": "nameserver %s\noptions timeout:1 attempts:1\n" % old.address, "hosts": "127.0.0.1 localhost\n"}
    places = {n: os.path.realpath("/etc/" + n) for n in files}
    for n, text in files.items():
        with open(os.path.join(work, n), "w") as f:
            f.write(text)
        mounts.bind(os.path.join(work, n), places[n])
    try:
        a = tool({"host": f"e0.new.test:{etcd.port}", "use_proxies": True})
        b = tool({"host": f"written:{etcd.port}", "use_proxies": True}, "pg2")
        for t in (a, b):
            assert t.op("read budget=2000")["outcome"] == "unknown"
        with open(os.path.join(work, "resolv.conf"), "w") as f:
            f.write("nameserver %s\n" % new.address)
        wait_until(lambda: a.op("read budget=2000")["outcome"] == "ok", 20, "the new server is asked")
        with open(os.path.join(work, "hosts"), "a") as f:
            f.write("127.0.0.1 written\n")
        wait_until(lambda: b.op("read budget=2000")["outcome"] == "ok", 20, "the name is found in the file")
    finally:
        for place in places.values():
            mounts.unmount(place)
        old.close()
        new.close()

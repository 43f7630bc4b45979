"""An etcd that requires client certificates and a password."""
import os
import subprocess

from failures.faults import Etcd, wait_until
from dcs_servers.etcd_rig import openssl
from basics.util import Process, as_pg_user, give_to_pg_user

TOKEN_S = 3


class SecuredEtcd(Etcd):
    """TLS in both directions, authentication, and tokens that are signed (JWT) and end after TOKEN_S."""

    def __init__(self, base):
        super().__init__(base)
        self.pem = {n: os.path.join(base, n) for n in ("ca.pem", "ca.key", "s.pem", "s.key", "c.pem", "c.key", "jwt.pem", "jwt.key", "x.csr",
                                                       "ext")}
        p = self.pem
        openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=ca", "-keyout", p["ca.key"], "-out", p["ca.pem"])
        with open(p["ext"], "w") as f:
            f.write("subjectAltName=IP:127.0.0.1,DNS:localhost\nextendedKeyUsage=serverAuth,clientAuth\n")
        for who in ("s", "c"):
            # Without a name: etcd would take one for a user.
            openssl("req", "-newkey", "rsa:2048", "-nodes", "-subj", "/O=it", "-keyout", p[who + ".key"], "-out", p["x.csr"])
            openssl("x509", "-req", "-in", p["x.csr"], "-CA", p["ca.pem"], "-CAkey", p["ca.key"], "-CAcreateserial", "-days", "2",
                    "-extfile", p["ext"], "-out", p[who + ".pem"])
        # A large key makes long tokens.
        openssl("genrsa", "-out", p["jwt.key"], "4096")
        openssl("rsa", "-in", p["jwt.key"], "-pubout", "-out", p["jwt.pem"])
        for path in p.values():
            give_to_pg_user(path)
        self.user, self.password = None, "first"

    def start(self):
        c, peer, p = "https://" + self.url, "http://127.0.0.1:%d" % self.peer, self.pem
        self.proc = Process(["etcd", "--name", "e0", "--data-dir", self.base + "/etcd", "--logger", "zap", "--cert-file", p["s.pem"],
                             "--key-file", p["s.key"], "--client-cert-auth", "--trusted-ca-file", p["ca.pem"], "--bcrypt-cost", "4", "--auth-token",
                             "jwt,pub-key=%s,priv-key=%s,sign-method=RS256,ttl=%ds" % (p["jwt.pem"], p["jwt.key"], TOKEN_S),
                             "--listen-client-urls", c, "--advertise-client-urls", c, "--listen-peer-urls", peer,
                             "--initial-advertise-peer-urls", peer, "--initial-cluster", "e0=" + peer],
                            self.base + "/etcd.log", **as_pg_user())
        # Not at full speed: each question has etcd check a password.
        wait_until(lambda: self.ctl("get", "x") is not None, 60, "etcd answers", every=0.1)
        if self.user is None:
            for args in (("user", "add", "root:top"), ("role", "add", "root"), ("user", "grant-role", "root", "root"),
                         ("user", "add", "pgregent:first"), ("role", "add", "it"),
                         ("role", "grant-permission", "it", "readwrite", "/service/it/", "--prefix"),
                         ("user", "grant-role", "pgregent", "it"), ("auth", "enable")):
                assert self.ctl(*args) is not None, args
            self.user = "root"

    def ctl(self, *args):
        p, user = self.pem, ["--user", "root:top"] if self.user else []
        # A login is hard work for etcd, and on a busy machine it takes its time.
        r = subprocess.run(["etcdctl", "--command-timeout", "30s", "--endpoints", "https://" + self.url,
                            "--cacert", p["ca.pem"], "--cert", p["c.pem"], "--key", p["c.key"], *user, *args],
                           env=dict(os.environ, ETCDCTL_API="3"), stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, timeout=40)
        return r.stdout.decode() if r.returncode == 0 else None

    def value(self, key):
        return self.ctl("get", key, "--print-value-only") or None

    def section(self, name):
        p = self.pem
        return {"host": "localhost:%d" % self.client, "protocol": "https", "cacert": p["ca.pem"], "cert": p["c.pem"], "key": p["c.key"],
                "username": "pgregent", "password": self.password}

"""An S3 server with TLS and one bucket, on an address of the test."""
import json
import os
import shutil
import socket
import subprocess

from features.backup_rig import fetched
from basics.pki import openssl
from basics.util import Process, free_port, wait_until

BOUND = 120
SECRETS = {"access_key": "access-4711", "secret_key": "secret-0815"}


class S3Server:
    def __init__(self, base: str, address: str = "127.0.0.1") -> None:
        self.base, self.address, self.process = base, address, None
        self.ports = {name: free_port() for name in ("master", "volume", "filer", "s3")}
        self.grpc_ports = {name: free_port() for name in self.ports}
        self.certificate, self.key, self.data = base + "/s3.crt", base + "/s3.key", base + "/weed"
        self.endpoint = "%s:%d" % (address, self.ports["s3"])
        with open(base + "/s3.json", "w") as f:
            json.dump({"identities": [{"name": "it", "actions": ["Admin", "Read", "Write", "List"],
                                       "credentials": [{"accessKey": SECRETS["access_key"], "secretKey": SECRETS["secret_key"]}]}]}, f)
        # pgBackRest 2.45 compares the host with the DNS names of the certificate, and curl with its addresses.
        openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", "-subj", "/CN=" + address, "-addext",
                f"subjectAltName=DNS:{address},IP:{address}", "-keyout", self.key, "-out", self.certificate)

    def settings(self) -> dict:
        """The value of backup.s3."""
        return {"endpoint": self.endpoint, "uri_style": "path", "ca_file": self.certificate, **SECRETS}

    def accepts(self) -> bool:
        with socket.socket() as s:
            return s.connect_ex((self.address, self.ports["s3"])) == 0

    def start(self) -> None:
        new = not os.path.exists(self.data)
        os.makedirs(self.data, exist_ok=True)
        options = [o for name, port in self.ports.items() for o in (f"-{name}.port={port}", f"-{name}.port.grpc={self.grpc_ports[name]}")]
        self.process = Process([fetched("seaweedfs", "weed"), "server", "-dir=" + self.data, "-ip=" + self.address, "-ip.bind=" + self.address,
                                "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-volume.max=40", "-s3", "-s3.port.iceberg=0",
                                "-s3.config=" + self.base + "/s3.json", "-s3.cert.file=" + self.certificate, "-s3.key.file=" + self.key, *options],
                               self.base + "/weed.log", cwd=self.base)
        wait_until(self.accepts, BOUND, "the S3 server listens", 0.2)
        if new:
            subprocess.run(["curl", "-fsS", "--noproxy", "*", "--cacert", self.certificate, "--aws-sigv4", "aws:amz:us-east-1:s3", "-X", "PUT",
                            "--user", "{access_key}:{secret_key}".format(**SECRETS), f"https://{self.endpoint}/bucket"], check=True, timeout=BOUND)

    def stop(self) -> None:
        if self.process:
            self.process.kill()

    def empty(self) -> None:
        self.stop()
        shutil.rmtree(self.data)
        self.start()

"""The backup repository, a directory that every machine mounts or a bucket, and what can happen to it."""
import json
import os
import shutil
import subprocess

from life.hosts import Host, Transcript
from life.ledger import Violation
from namespaces.mounts import SmallDisk
from features.s3_server import S3Server

BRIDGE = "10.78.0.254"
SIZE = 8 << 30


class Directory:
    def __init__(self, base: str, transcript: Transcript) -> None:
        self.disk, self.transcript = SmallDisk(base + "/repository", SIZE), transcript
        self.place, self.unmounted = "/var/lib/backups", set()

    def option(self, host: Host) -> str:
        return self.place

    def mount(self, host: Host) -> None:
        host.make_directory(self.place)
        if host.name not in self.unmounted:
            self.check_mount_point(host)
            host.ok("mount", "--bind", self.disk.path, self.place)

    def disconnect(self, hosts: list[Host]) -> None:
        for host in hosts:
            host.shell(f"umount --lazy {self.place}")
            self.unmounted.add(host.name)

    def resize(self, size: int) -> None:
        subprocess.run(["mount", "-o", f"remount,size={size}", self.disk.path], check=True, timeout=30)

    def fill(self) -> None:
        self.transcript.note("the repository is full")
        # A tmpfs cannot shrink below what it holds, and the archiver writes meanwhile.
        self.resize(SIZE - self.disk.free_bytes() + (16 << 20))
        self.disk.fill()

    def empty(self) -> None:
        self.transcript.note("all files of the repository are deleted")
        os.mkdir(self.disk.path + "/deleted")
        for name in set(os.listdir(self.disk.path)) - {"deleted"}:
            os.rename(f"{self.disk.path}/{name}", f"{self.disk.path}/deleted/{name}")
        shutil.rmtree(self.disk.path + "/deleted", ignore_errors=True)

    def check_mount_point(self, host: Host) -> None:
        if stray := [n for _, _, names in os.walk(host.path_of(self.place)) for n in names]:
            raise Violation(f"while the repository was not mounted, {host.name} wrote {len(stray)} files into the mount point: {stray[0]}")

    def repair(self, hosts: list[Host]) -> None:
        if os.path.exists(self.disk.path + "/filler"):
            self.transcript.note("the repository has free space again")
            self.disk.free()
            self.resize(SIZE)
        for host in hosts:
            if host.name in self.unmounted:
                self.check_mount_point(host)
                host.shell(f"mount --bind {self.disk.path} {self.place}")
        self.unmounted = set()

    def close(self) -> None:
        self.disk.close()


class Bucket:
    FILE = "/etc/backup.yml"

    def __init__(self, base: str, transcript: Transcript) -> None:
        self.server, self.transcript, self.stopped = S3Server(base, BRIDGE), transcript, False
        self.server.start()

    def option(self, host: Host) -> str:
        section = {"repository": "s3://bucket/life", "s3": self.server.settings(), "cipher_pass": "life-phrase"}
        host.shell(f"echo 'backup: {json.dumps(section)}' >{self.FILE}")
        return self.FILE

    def mount(self, host: Host) -> None:
        """A bucket needs nothing on the machine."""

    def disconnect(self, hosts: list[Host]) -> None:
        self.transcript.note("the S3 server stops")
        self.server.stop()
        self.stopped = True

    def empty(self) -> None:
        self.transcript.note("all objects of the bucket are deleted")
        self.server.empty()

    def repair(self, hosts: list[Host]) -> None:
        if self.stopped:
            self.transcript.note("the S3 server starts")
            self.server.start()
        self.stopped = False

    def close(self) -> None:
        self.server.stop()

"""Machines with an SSH server, a signed apt repository for them, and the real Ansible with the playbooks of conf/ansible."""
import contextlib
import functools
import http.server
import json
import os
import pathlib
import platform
import re
import shutil
import socketserver
import subprocess
import threading
from collections.abc import Iterator

from basics.util import ROOT, wait_until
from namespaces.booted import OWN_ADDRESS, BootedMachine, booted_machines
from namespaces.debian import PACKAGING, architecture, build_package, forget_apt_sources

PLAY_BOUND_S = 1200
SIGNER = "test@pgregent.invalid"
SSHD_UNIT = """[Service]
Type=notify
RuntimeDirectory=sshd
ExecStart=/usr/sbin/sshd -D -f /etc/ssh/test.conf
[Install]
WantedBy=multi-user.target
"""
SSHD_CONFIG = """HostKey /etc/ssh/test_key
AuthorizedKeysFile /etc/ssh/test_key.pub
AuthenticationMethods publickey
StrictModes no
Subsystem sftp internal-sftp
"""


class Site:
    def __init__(self, work: str, machines: dict[str, BootedMachine]):
        self.work, self.machines = pathlib.Path(work), machines
        self.repository, self.key = self.work / "repository", self.work / "ssh_key"
        self.hosts: dict[str, dict] = {}
        self.rebooted: list[str] = []
        self.output = ""
        self.env = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8", "HOME": work, "GNUPGHOME": work + "/gnupg", "ANSIBLE_HOME": work + "/ansible",
                    "ANSIBLE_CONFIG": work + "/ansible.cfg",
                    "ANSIBLE_SSH_ARGS": "-F none -o ControlMaster=auto -o ControlPersist=120 -o ServerAliveInterval=5 -o IdentitiesOnly=yes "
                                        f"-o UserKnownHostsFile={work}/known_hosts"}
        self.variables = {"ansible_user": "root", "ansible_ssh_private_key_file": str(self.key), "ansible_python_interpreter": "/usr/bin/python3",
                          "pgregent_repository": "http://" + OWN_ADDRESS, "pgregent_repository_key": f"{self.repository}/pgregent.asc",
                          "pgregent_timeout": 240}
        os.mkdir(self.env["GNUPGHOME"], 0o700)
        # Both settings only save processor time.
        (self.work / "ansible.cfg").write_text("[defaults]\ninternal_poll_interval = 0.05\n[connection]\npipelining = true\n")

    def run(self, *argv: object) -> None:
        subprocess.run(list(map(str, argv)), env=self.env, check=True, timeout=120)

    def prepare(self) -> None:
        self.run("gpg", "--quiet", "--batch", "--passphrase", "", "--quick-generate-key", SIGNER, "ed25519", "sign")
        self.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.key)
        public = self.key.with_suffix(".pub").read_text()
        (self.work / "known_hosts").write_text("* " + public)
        for machine in self.machines.values():
            forget_apt_sources(machine)
            machine.vacated("/root/.bashrc")
            shutil.copy(self.key, machine.vacated("/etc/ssh/test_key"))
            machine.write("/etc/ssh/test_key.pub", public)
            machine.write("/etc/ssh/test.conf", SSHD_CONFIG)
            machine.write("/etc/systemd/system/test-sshd.service", SSHD_UNIT)
            machine.ok("systemctl", "enable", "--now", "test-sshd")

    def publish(self, version: str) -> str:
        """Returns the package file."""
        shutil.rmtree(self.repository, ignore_errors=True)
        package = build_package(self.repository / "pool" / platform.freedesktop_os_release()["VERSION_CODENAME"], version)
        self.run(PACKAGING / "release/repository.sh", self.repository, SIGNER, architecture())
        return package

    def boot_after_shutdown(self) -> None:
        """No firmware starts a machine again."""
        for machine in self.machines.values():
            if machine.unshare is not None and machine.unshare.poll() is not None:
                self.rebooted.append(machine.name)
                machine.boot_after_shutdown()

    def play(self, playbook: str, *options: str, fails_with: str = "") -> set[str]:
        """Returns the hosts that Ansible reports as changed."""
        hosts = {name: {"ansible_host": self.machines[name].address, **own} for name, own in self.hosts.items()}
        inventory, log = self.work / "inventory.json", self.work / "ansible.log"
        inventory.write_text(json.dumps({"pgregent": {"hosts": hosts, "vars": self.variables}}))
        with open(log, "w") as out:
            process = subprocess.Popen(["ansible-playbook", "-i", inventory, f"{ROOT}/conf/ansible/{playbook}", *options], env=self.env,
                                       stdin=subprocess.DEVNULL, stdout=out, stderr=out)
        try:
            wait_until(lambda: self.boot_after_shutdown() or process.poll() is not None, PLAY_BOUND_S, playbook + " ends", every=0.3)
        finally:
            process.kill()
            process.wait()
        self.output = log.read_text()
        assert (process.returncode != 0) == bool(fails_with) and fails_with in self.output, self.output[-3000:]
        assert "PLAY RECAP" in self.output and not re.search(r"pgr1\w{20}", self.output)
        return set(re.findall(r"(?m)^(\w+) +: ok=\d+ +changed=[1-9]", self.output))


@contextlib.contextmanager
def ansible_site(work: str, count: int) -> Iterator[Site]:
    with booted_machines(work, {f"node{n}": 10 + n for n in range(1, count + 1)}, {}, {}) as machines, contextlib.ExitStack() as stack:
        site = Site(work, machines)
        stack.callback(site.run, "gpgconf", "--kill", "gpg-agent")
        site.prepare()
        files = functools.partial(http.server.SimpleHTTPRequestHandler, directory=site.repository)
        server = stack.enter_context(socketserver.ThreadingTCPServer((OWN_ADDRESS, 80), files))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        stack.callback(server.shutdown)
        yield site

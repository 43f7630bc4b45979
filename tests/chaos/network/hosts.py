"""Hosts in namespaces of their own, and the bridge between them. The process that runs one cluster is PID 1 of a PID namespace and has
a network namespace to itself. No namespace has a name, so the kernel removes every process, link, rule and mount when that process exits."""
import contextlib
import os
import shlex
import signal
import socket
import subprocess
from dataclasses import dataclass
from typing import Callable

from basics import util

OBSERVER = "10.77.0.254"  # the address of the bridge; no rule drops its packets
UNSHARE = ["unshare", "--net", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc"]
AS_POSTGRES = ["setpriv", "--reuid", util.PG_USER, "--regid", util.PG_USER, "--init-groups"]
NETWORK_CAPABILITIES = ["--inh-caps", "+net_admin,+net_raw", "--ambient-caps", "+net_admin,+net_raw"]  # as the packaged unit grants them


def run(argv: list[str], text: str = "") -> None:
    done = subprocess.run(argv, input=text, text=True, capture_output=True, timeout=120)
    if done.returncode != 0:
        raise RuntimeError(f"could not run {shlex.join(argv)}: {done.stderr.strip()}")


def make_directory(path: str) -> str:
    os.makedirs(path, exist_ok=True)
    util.give_to_pg_user(path)
    return path


class Host:
    """A host has a network stack, process IDs and System V memory of its own, and a boot creates them again. Only `disk` survives."""

    def __init__(self, number: int, disks: str, logs: str) -> None:
        self.number, self.name, self.address = number, f"n{number}", f"10.77.0.{number}"
        self.disk = make_directory(f"{disks}/{self.name}")
        self.runtime = self.disk + "/run"
        self.logs = logs
        self.services: dict[str, list[str]] = {}
        self.env = {"PATH": os.environ["PATH"], "HOME": self.disk, "RUNTIME_DIRECTORY": self.runtime}
        self.env.update({k: v for k, v in os.environ.items() if k.endswith("SAN_OPTIONS")})
        self.unshare: subprocess.Popen[bytes] | None = None
        self.init = 0
        self.stopped: list[int] = []
        self.on_boot: Callable[[Host], None] = lambda _: None

    def power_on(self, with_agent: bool = True) -> None:
        util.remove_tree(self.runtime)
        make_directory(self.runtime)
        script = ["echo", "read -r _", "ip link set lo up", f"ip address add {self.address}/24 dev eth0", "ip link set eth0 up"]
        for name, argv in self.services.items():
            log = shlex.quote(f"{self.logs}/{self.name}-{name}.log")
            command = f"setsid {shlex.join(AS_POSTGRES + argv)}"
            if name == "pgregent":
                script.append("read -r _")
                command = f"while :; do {command} || :; until rm restart 2>/dev/null; do sleep 0.1; done; done"
            script.append(f"{command} </dev/null >>{log} 2>&1 &")
        self.unshare = subprocess.Popen(UNSHARE + ["sh", "-ec", "\n".join(script + ["wait", "read -r _"])], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=self.env, cwd=self.disk, bufsize=0)
        assert self.unshare.stdin and self.unshare.stdout
        if (line := self.unshare.stdout.readline()) != b"\n":
            raise RuntimeError(f"could not create the namespaces of {self.name}: {line!r}")
        (self.init,) = util.descendants(self.unshare.pid)
        run(["ip", "-batch", "-"], f"link add name {self.name} type veth peer name eth0 address 02:77:00:00:00:{self.number:02x} netns {self.init}\n"
                                   f"link set dev {self.name} master switch up\n")
        self.on_boot(self)
        self.unshare.stdin.write(b"\n")
        if with_agent and "pgregent" in self.services:
            self.start_agent()

    def start_agent(self) -> None:
        assert self.unshare and self.unshare.stdin
        self.unshare.stdin.write(b"\n")

    def kill(self, programs: list[str]) -> None:
        """Kills those of this host's processes that run one of the programs."""
        for pid in sorted(util.descendants(self.init)):
            with contextlib.suppress(OSError), open(f"/proc/{pid}/comm") as f:
                if f.read().strip() in [name[:15] for name in programs]:
                    os.kill(pid, signal.SIGKILL)

    def restart_agent(self) -> None:
        """As a service manager does after the supervisor's exit."""
        open(self.disk + "/restart", "w").close()

    def power_off(self) -> None:
        """The link goes first, so that no peer gets a FIN or RST. The kernel kills the other processes together with their PID 1."""
        assert self.unshare
        run(["ip", "link", "delete", "dev", self.name])
        os.kill(self.init, signal.SIGKILL)
        self.unshare.communicate(timeout=120)
        self.unshare = None

    def freeze(self) -> None:
        """A parent has the lower PID. It stops before its children and continues after them, so it never sees a stopped child."""
        while more := sorted(util.descendants(self.init) - set(self.stopped)):
            for pid in more:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGSTOP)
            self.stopped += more

    def thaw(self) -> None:
        while self.stopped:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.stopped.pop(), signal.SIGCONT)


@dataclass(frozen=True)
class Drop:
    """Packets from one host to another: those with one of `ports` at either end, or all of them."""
    source: Host
    target: Host
    ports: tuple[int, ...] = ()
    percent: int = 100

    def rules(self, with_arp: bool) -> list[str]:
        hosts = f"ip saddr {self.source.address} ip daddr {self.target.address}"
        verdict = "drop" if self.percent == 100 else f"numgen random mod 100 < {self.percent} drop"
        if not self.ports:
            return [f"{hosts} {verdict}"] + [f"iifname {self.source.name} oifname {self.target.name} ether type arp {verdict}"] * with_arp
        ports = ", ".join(map(str, self.ports))
        return [f"{hosts} meta l4proto {{ tcp, udp }} th {end} {{ {ports} }} {verdict}" for end in ("sport", "dport")]


class Switch:
    """The bridge. It drops packets in transit, so the sender gets no error. A member does not add a virtual IP for which another host
    answers ARP, so only a fault that drops ARP too puts the lease of that address to the test."""

    def __init__(self, drops_arp: bool) -> None:
        self.drops_arp = drops_arp
        if os.getpid() != 1 or any(name.startswith(("eth", "en", "wl")) for _, name in socket.if_nameindex()):
            raise RuntimeError("refusing to create a bridge outside of the namespaces that network_faults.py creates")
        run(["ip", "-batch", "-"], "link set dev lo up\nlink add name switch address 02:77:00:00:00:fe type bridge\n"
                                   f"address add {OBSERVER}/24 dev switch\nlink set dev switch up\n")
        run(["nft", "-f", "-"], "add table bridge chaos\nadd chain bridge chaos faults { type filter hook forward priority 0; }\n")

    def drop(self, drops: list[Drop]) -> None:
        """Replaces all rules in one transaction."""
        rules = [f"add rule bridge chaos faults {rule}\n" for d in drops for rule in d.rules(self.drops_arp)]
        run(["nft", "-f", "-"], "flush chain bridge chaos faults\n" + "".join(rules))

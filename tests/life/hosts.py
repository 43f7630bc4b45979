"""The machines of a life, the commands that are typed on them, and the transcript with which a person can repeat those."""
import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Callable

from life.disks import Disks
from life.ledger import Violation
from namespaces.machines import CONFIG, Machine
from basics.util import PG_USER, below_named, descendants

WITNESS_CONFIG = "/etc/pgregent/witness.yml"
AUTHORITIES = "/etc/ssl/certs/ca-certificates.crt"
RANDOM = "/proc/sys/kernel/random"
SYSTEM_VOLUMES = ("/etc", "/var/lib")
COMMAND_BOUND = 420


class Transcript:
    def __init__(self, path: str, echo: bool) -> None:
        self.path, self.echo, self.lines = path, echo, 0

    def add(self, line: str) -> None:
        self.lines += 1
        with open(self.path, "a") as f:
            print(line, file=f)
        if self.echo:
            print(line, flush=True)

    def note(self, text: str) -> None:
        self.add(f"# {time.strftime('%H:%M:%S')} {text}")

    def aside(self, text: str) -> None:
        """What the busy database does. It is no line of a step, and a failed life does not print it."""
        with open(self.path, "a") as f:
            print(f"#     ({time.strftime('%H:%M:%S')} {text})", file=f)

    def output(self, text: str) -> None:
        for line in text.splitlines():
            self.add("#     " + line)

    def text(self) -> str:
        with open(self.path) as f:
            return f.read()

    def this_step(self) -> str:
        return re.split(r"(?m)^# \S+ step \d+: ", self.text())[-1]


class Command:
    """It runs in the background. Its standard input stays open, so a question waits for answer()."""

    def __init__(self, host: "Host", argv: tuple[str, ...]) -> None:
        self.host, self.line, self.began, self.interrupted = host, shlex.join(argv), time.time(), False
        self.ended = 0.0  # the time of its last output, once wait() has returned
        host.commands += 1
        self.path = f"{host.disk}/command-{host.commands}.out"
        host.transcript.add(f"{host.name}# {self.line}")
        with open(self.path, "w") as out:
            self.process = subprocess.Popen(host.inside(argv), env=host.env, stdin=subprocess.PIPE, stdout=out, stderr=out, bufsize=0)
        host.children.append(self.process)

    @property
    def output(self) -> str:
        with open(self.path, errors="replace") as f:
            return f.read()

    @property
    def ok(self) -> bool:
        return self.process.returncode == 0

    def runs(self) -> bool:
        return self.process.poll() is None

    def asks(self) -> bool:
        return self.runs() and self.output.rstrip(": ").endswith("[y/N]")

    def answer(self, text: str) -> None:
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(text.encode())
            self.process.stdin.close()

    def signal(self, signo: int) -> None:
        for pid in descendants(self.process.pid) if self.runs() else ():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signo)

    def wait(self) -> "Command":
        if self.ended:
            return self
        try:
            self.process.wait(COMMAND_BOUND)
        except subprocess.TimeoutExpired:
            self.signal(signal.SIGKILL)
            self.host.transcript.output(self.output)
            raise Violation(f"{self.line} did not end within {COMMAND_BOUND} s") from None
        self.ended = os.stat(self.path).st_mtime
        self.host.transcript.output(f"{self.output.rstrip()}\n(exit status {self.process.returncode} of {' '.join(self.line.split()[:2])})")
        if not self.interrupted and self.process.returncode not in (0, 1, 2):
            raise Violation(f"{self.line} crashed with status {self.process.returncode}")
        return self


class Host(Machine):
    def __init__(self, number: int, base: str, transcript: Transcript, path: list[str], mount: Callable[["Host"], None],
                 file_system: str | None) -> None:
        self.transcript, self.mount, self.commands, self.witness = transcript, mount, 0, False
        self.base, self.disks = base, Disks(self, file_system)
        super().__init__(number, base)
        self.env["PATH"] = ":".join(path + [self.env["PATH"]])
        # PgBouncer does not start without the system's certificate authorities. It reads them at each reload, so one has to do.
        os.makedirs(self.disk + os.path.dirname(AUTHORITIES))
        with open(AUTHORITIES) as f:
            self.write(AUTHORITIES, "".join(f.read().partition("-----END CERTIFICATE-----\n")[:2]))
        self.mount_all()

    def mount_all(self) -> None:
        """Each boot has its own ID and /dev/shm. The files of the life stay visible, although they may be in the real /dev/shm."""
        keep = f"mount -m --rbind {self.base} /run{self.base[4:]}; " * self.base.startswith("/dev/shm/")
        self.ok("sh", "-ec", f"mount -m -t tmpfs shm /run/shm; {keep}mount --rbind /run/shm /dev/shm; "
                             f"cat {RANDOM}/uuid >/run/boot_id; mount --bind /run/boot_id {RANDOM}/boot_id")
        for path in SYSTEM_VOLUMES if self.disks.file_system else ():
            self.disks.mount(path)
        self.mount(self)

    def path_of(self, path: str) -> str:
        """Where the test finds a file of the running machine."""
        return f"/proc/{self.init}/root{path}"

    def read(self, path: str) -> str:
        with open(self.path_of(path)) as f:
            return f.read()

    def write(self, path: str, text: str) -> None:
        with open(self.path_of(path), "w") as f:
            f.write(text)
            f.flush()
            os.fsync(f.fileno())

    def empty_shared_memory(self) -> None:
        assert os.stat(self.path_of("/dev/shm")).st_dev != os.stat("/dev/shm").st_dev, "the machine has no /dev/shm of its own"
        self.shell("find /dev/shm -maxdepth 1 -type f -delete")

    @property
    def up(self) -> bool:
        return self.unshare is not None

    def begin(self, *argv: object) -> Command:
        return Command(self, tuple(map(str, argv)))

    def type(self, *argv: object, answer: str = "") -> Command:
        command = self.begin(*argv)
        command.answer(answer)
        return command.wait()

    def must(self, *argv: object) -> str:
        command = self.type(*argv)
        # The agents of two sites also write the dynamic configuration, and edit-config then has to be repeated.
        if not command.ok and "aborted due to concurrent changes" in command.output:
            command = self.type(*argv)
        if not command.ok:
            raise Violation(f"{command.line} failed on {self.name}: {command.output}")
        return command.output

    def shell(self, script: str) -> None:
        """The files in /etc that it names are synced, as an editor would do."""
        self.transcript.add(f"{self.name}# {script}")
        edited = " ".join(re.findall(r"/etc/[\w./]+", script))
        self.ok("sh", "-ec", script + f"\nsync {edited} $(dirname {edited})" * bool(edited))

    def shell_as_postgres(self, script: str) -> None:
        self.transcript.add(f"{self.name}$ {script}")
        self.as_postgres("sh", "-ec", "cd /; " + script)

    def make_directory(self, path: str) -> None:
        self.ok("install", "-d", "-o", PG_USER, "-m", "700", path)

    def look(self, *words: str) -> str:
        """A pgregentctl command that changes nothing."""
        done = self.run("pgregentctl", *words)
        return done.stdout + done.stderr

    def health(self) -> dict:
        """The answers of `status`, or none. The machine may lose its power meanwhile."""
        with contextlib.suppress(KeyError, ValueError, subprocess.TimeoutExpired):
            return json.loads(self.run("pgregentctl", "status", "--format", "json").stdout)["health"]
        return {}

    def processes(self) -> set[int]:
        """Those of the agent, with PostgreSQL's."""
        return descendants(self.agent.pid) | descendants(self.init) if self.up and self.agent and self.agent.returncode is None else set()

    def start_agent(self) -> None:
        argv = ("pgregent", "--witness", WITNESS_CONFIG) if self.witness else ("pgregent", CONFIG)
        self.transcript.add(f"{self.name}# {shlex.join(argv)} &")
        # The kernel divides the processors among sessions, and a service has one of its own.
        self.start("setsid", *argv)

    def terminate_agent(self) -> None:
        """The agent of a witness becomes pgregent-store."""
        if not self.witness:
            return super().terminate_agent()
        pid = below_named(self.agent.pid, "pgregent-store")
        assert pid, "no agent runs on " + self.name
        os.kill(pid, signal.SIGTERM)

    def cut(self) -> None:
        self.transcript.note(f"{self.name} loses power")
        with self.disks.losing_unsynced_data():
            self.power_off()

    def shut_down(self) -> None:
        """After the agent has exited."""
        self.transcript.note(f"{self.name} shuts down")
        for path in self.disks.mounted:
            self.ok("sync", "-f", path)
        with self.disks.losing_unsynced_data():
            self.power_off()

    def boot(self, agent: bool = True) -> None:
        self.transcript.note(f"{self.name} boots")
        self.power_on()
        self.mount_all()
        if agent:
            self.start_agent()

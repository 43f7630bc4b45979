"""Runs pgregentctl with a terminal as its standard error."""
import fcntl
import os
import pty
import select
import struct
import subprocess
import termios

from basics.util import program, wait_until


class OnTerminal:
    def __init__(self, cluster, *args, columns=120, **env):
        self.master, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
        own = {k: v for k, v in os.environ.items() if not k.startswith("PATRONI") and k not in ("RUNTIME_DIRECTORY", "NO_COLOR")}
        self.proc = subprocess.Popen([program("pgregentctl"), "-c", cluster.members[0].yml, *args], stdin=subprocess.DEVNULL,
                                     stdout=subprocess.PIPE, stderr=slave, env=dict(own, HOME=cluster.base, TERM="xterm", **env))
        os.close(slave)
        self.data = b""

    def __enter__(self):
        return self

    def __exit__(self, *exc):
        self.proc.kill()
        self.proc.wait()
        self.proc.stdout.close()
        os.close(self.master)

    def text(self):
        """All that was written to the terminal so far."""
        while select.select([self.master], [], [], 0)[0]:
            try:
                more = os.read(self.master, 65536)
            except OSError:  # The program has closed the terminal.
                break
            if not more:
                break
            self.data += more
        return self.data.decode(errors="replace")

    def finish(self, bound=120):
        """Returns standard output."""
        wait_until(lambda: self.text() is not None and self.proc.poll() is not None, bound, self.text)
        return self.proc.stdout.read().decode()

    def screen(self):
        """The lines that remain visible. A carriage return starts to overwrite its line."""
        lines = []
        for row in self.text().replace("\033[32m", "").replace("\033[0m", "").split("\n"):
            shown = ""
            for part in row.split("\r"):
                shown = part + shown[len(part):]
            lines.append(shown.rstrip())
        return [line for line in lines if line]

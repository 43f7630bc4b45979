"""Follows the guide as a reader does: types each command into a terminal, and copies values from one output into a later command."""
import fcntl
import os
import pty
import re
import select
import struct
import subprocess
import termios
import time

from basics.util import wait_until
from guide_pages import PROMPT, TIME, Page, Step
from guide_site import Site

COMMAND_BOUND_S = 600
WAIT_BOUND_S = 240
# When the pages are rewritten, an output that still differs so long after its condition was met is taken as the new one.
SETTLE_S = 15
COLUMNS = 120
FULL_SCREEN, NEW_FRAME = b"\x1b[?1049h", b"\x1b[H"
# A key takes effect in one of the frames that follow it.
FRAMES_SEEN = 3
# The pages show these words instead of the values.
SECRETS = {"TOKEN": r"\bpgr1[a-z0-9]{20,}", "PASSWORD": r"postgresql://\w+:(\w{16,})@"}


def screen(data: bytes) -> list[str]:
    """The lines that remain visible. A carriage return starts to overwrite its line.
    Of a full-screen program, they are the last frame before it was told to quit."""
    lines = []
    if FULL_SCREEN in data:
        data = data.split(NEW_FRAME)[:FRAMES_SEEN + 1][-1]
    for row in re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]|\x1b\(B|\x1b[78]", "", data.decode(errors="replace")).split("\n"):
        line = ""
        for part in row.split("\r"):
            line = part + line[len(part):]
        lines.append(line.rstrip())
    return "\n".join(lines).rstrip().splitlines()


def on_terminal(argv: list[str], typed: list[str], keys: str) -> tuple[int, list[str]]:
    """Answers each prompt with the next of `typed`. A full-screen program gets the `keys`, and later "q". Returns the exit status and the screen."""
    master, slave = pty.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 50, COLUMNS, 0, 0))
    process = subprocess.Popen(["setsid", "--ctty", *argv], stdin=slave, stdout=slave, stderr=slave)
    os.close(slave)
    data, answers, deadline = b"", iter(typed), time.monotonic() + COMMAND_BOUND_S
    presses = [(1, keys), (FRAMES_SEEN + 1, "q")]
    try:
        while select.select([master], [], [], max(0.0, deadline - time.monotonic()))[0]:
            try:
                data += os.read(master, 65536)
            except OSError:  # The command has closed the terminal.
                return process.wait(60), screen(data)
            while presses and FULL_SCREEN in data and data.count(NEW_FRAME) >= presses[0][0]:
                os.write(master, presses.pop(0)[1].encode())
            if re.search(PROMPT + r"\Z", re.split(r"[\r\n]", data.decode(errors="replace"))[-1]):
                answer = next(answers, None)
                assert answer is not None, "the page has no answer to this prompt:\n" + "\n".join(screen(data))
                os.write(master, answer.encode() + b"\n")
        raise AssertionError(f"{argv[-1]} has not ended within {COMMAND_BOUND_S} s:\n" + "\n".join(screen(data)))
    finally:
        process.kill()
        process.wait()
        os.close(master)


class Reader:
    """`rewrite` says which outputs are written into the pages: "changed" or "all". Without it, a difference fails the test."""

    def __init__(self, site: Site, rewrite: str):
        assert rewrite in ("", "changed", "all"), f"PGREGENT_REWRITE_GUIDE={rewrite}: changed or all is allowed"
        self.site, self.rewrite = site, rewrite
        self.secrets: dict[str, str] = {}
        self.printed_words: list[str] = []
        # From a time that a page showed to the time that was printed there, and to the time that the page shows now.
        self.real_times: dict[str, str] = {}
        self.shown_times: dict[str, str] = {}

    def completed(self, text: str) -> str:
        """Puts in what the reader would copy from an earlier output."""
        def whole_string(start: re.Match[str]) -> str:
            strings = [word for word in self.printed_words if word.startswith(start[1])]
            assert strings, f"no output so far has a string that begins with {start[1]}"
            return strings[-1]

        def real_time(shown: re.Match[str]) -> str:
            assert shown[0] in self.real_times, f"no output so far shows the time {shown[0]}"
            return self.real_times[shown[0]]
        text = re.sub(TIME, real_time, re.sub(r"(postgresql://\S*)\.\.\.", whole_string, text))
        return re.sub(r"\b[A-Z]+(?=@|$| psql )", lambda word: self.secrets.get(word[0], word[0]), text)

    def without_secrets(self, lines: list[str]) -> list[str]:
        text = "\n".join(lines)
        for word, pattern in SECRETS.items():
            for self.secrets[word] in re.findall(pattern, text):
                text = text.replace(self.secrets[word], word)
        return text.splitlines()

    def run(self, step: Step) -> tuple[int, list[str]]:
        if not step.host:
            return 0, self.site.outside(step.command)
        results = []
        for machine in self.site.nodes if step.host == "all" else [self.site.machines[step.host]]:
            command = self.site.equivalent(machine, self.completed(step.command))
            if command.startswith("export "):
                self.site.exports[machine.name] += command + "\n"
            script = self.site.exports[machine.name] + command
            shell = machine.inside("bash", "-eo", "pipefail", "-c", script)
            results.append(on_terminal(shell, step.typed(), step.presses) if command else (0, []))
        status, lines = max(results, key=lambda result: result[0])
        assert status != 0 or all(step.comparable(lines) == step.comparable(other) for _, other in results), f"the nodes differ: {results}"
        return status, self.without_secrets(lines)

    def follow_step(self, step: Step, page: Page) -> None:
        status, printed, met_at = 0, [], None

        def attempt() -> bool:
            nonlocal status, printed, met_at
            status, printed = self.run(step)
            if not re.fullmatch(step.exits, str(status)) or step.until not in " ".join(" ".join(printed).split()):
                return False
            met_at = met_at or time.monotonic()
            return step.shows(printed) or bool(self.rewrite) and (not step.until or time.monotonic() - met_at > SETTLE_S)

        def difference() -> str:
            return "\n".join([f"{page.path.name}: {step.host}# {step.command}", f"exits with {status}, and prints:", *printed,
                              f"The page expects {step.exits}, and shows:", *step.shown, "If the new output is right, run make guide."])
        if step.until:
            wait_until(attempt, WAIT_BOUND_S, difference, every=1)
        else:
            assert attempt(), difference()
        self.remember(step, printed)

    def remember(self, step: Step, printed: list[str]) -> None:
        self.printed_words += " ".join(printed).split()
        before = re.findall(TIME, "\n".join(step.shown))
        self.real_times.update(zip(before, re.findall(TIME, "\n".join(step.abridged(printed)))))
        step.source = [re.sub(TIME, lambda shown: self.shown_times[shown[0]], line) for line in step.source]
        if self.rewrite == "all" or not step.shows(printed):
            step.shown = step.abridged(printed)
        self.shown_times.update(zip(before, re.findall(TIME, "\n".join(step.shown))))

    def follow(self, page: Page) -> None:
        start = time.monotonic()
        try:
            for step in page.steps:
                self.follow_step(step, page)
        finally:
            if self.rewrite:
                page.path.write_text(page.text())
        print(f"{page.path.name} took {time.monotonic() - start:.0f} s")

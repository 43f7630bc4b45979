"""Members whose worker runs with tools/failcall.c, which makes one of its calls fail or respond late."""
import os
import signal
from pathlib import Path
from unittest import mock

from basics.util import program
from members.cluster import Member

MODES = ("fail", "late")


class Disturbed(Member):
    serial = 0
    log_offset = 0

    def start(self) -> None:
        self.calls_dir.mkdir(exist_ok=True)
        self.prefix = ["env", "PATRONI_LOG_LEVEL=DEBUG"]  # The library reads the tasks from the log.
        with mock.patch.dict(os.environ, LD_PRELOAD=program("tests/integration/tools/failcall.so"), FAILCALL_DIR=str(self.calls_dir),
                             ASAN_OPTIONS=os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"):
            super().start()

    def stop(self) -> None:
        self.proc.signal(signal.SIGTERM)
        self.proc.wait(90)

    @property
    def calls_dir(self) -> Path:
        return Path(self.dir, "calls")

    def begin_round(self, mode: str = "", call: str = "") -> None:
        """Forgets the calls and the log so far. Without arguments, no call is disturbed."""
        self.serial += 1
        self.log_offset = os.path.getsize(self.log)
        for name in ("fault", "calls", "hits"):
            (self.calls_dir / name).unlink(missing_ok=True)
        (self.calls_dir / "next").write_text(f"{self.serial} {mode} {call}\n" if mode else "")
        (self.calls_dir / "next").rename(self.calls_dir / "fault")

    def round_log(self) -> str:
        with open(self.log, errors="replace") as log:
            log.seek(self.log_offset)
            return log.read()

    def was_hit(self) -> bool:
        return (self.calls_dir / "hits").exists()

    def calls(self) -> list[str]:
        """Each call of this round once, as "TASK|CALL". One that is also made while no task runs has the task "*"."""
        seen = [line.split("|", 1) for line in (self.calls_dir / "calls").read_text().splitlines()]
        routine = {call for task, call in seen if task == "-"}
        return list(dict.fromkeys(f"{'*' if call in routine else task}|{call}" for task, call in seen))

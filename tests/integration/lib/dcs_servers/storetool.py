"""A store's backend alone, without a member around it."""
import json
import os
import queue
import subprocess
import threading
import time

from basics import util


class Tool:
    """One backend under test, spoken to by tests/integration/tools/dcstool.c. Answers and watch events are kept apart."""

    def __init__(self, work, section, name="pg1", ttl=3000, retry=3000, scope="batman", kind="etcd3", env=None):
        self.err = open(os.path.join(work, f"tool-{name}.log"), "ab")
        self.p = subprocess.Popen([util.program("tests/integration/tools/dcstool"), kind, json.dumps(section), name,
                                   scope, str(ttl), str(retry)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                  stderr=self.err, text=True, env=dict(os.environ, **(env or {})))
        self.answers, self.events = queue.Queue(), queue.Queue()
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self):
        for line in self.p.stdout:
            doc = json.loads(line)
            (self.events if doc["op"] == "watch" else self.answers).put(doc)

    def send(self, line):
        self.p.stdin.write(line + "\n")
        self.p.stdin.flush()

    def op(self, line, bound=15):
        self.send(line)
        return self.answers.get(timeout=bound)

    def event(self, cond, bound=10):
        end = time.monotonic() + bound
        while True:
            doc = self.events.get(timeout=max(0.01, end - time.monotonic()))
            if cond(doc):
                return doc

    def close(self):
        if self.p.poll() is None:
            self.p.stdin.close()
            assert self.p.wait(10) == 0, "dcstool failed (sanitizer?), see its log"
        self.err.close()

#!/usr/bin/python3
"""GET /primary on a real primary, in turns without and with 100 open event streams. usage: open_streams.py [TURNS [SECONDS]]"""
import contextlib
import os
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "integration", "lib"))
os.environ.setdefault("PGREGENT_BUILD", "build/release")
from members.cluster import Cluster  # noqa: E402
from basics.util import give_to_pg_user, program  # noqa: E402

STREAMS = 100
TURNS = int(sys.argv[1]) if len(sys.argv) > 1 else 5
SECONDS = int(sys.argv[2]) if len(sys.argv) > 2 else 3
CLOSED_AFTER_S = 2.5  # The server notices a closed stream when it sends the next messages.


def measure(port: int, streams: int) -> tuple[int, int]:
    """Responses a second and the 99th percentile in microseconds. The streams are read afterwards, to leave the processors alone."""
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=30)) for _ in range(streams)]
        for s in sockets:
            s.sendall(b"GET /pgregent/stream HTTP/1.1\r\nHost: x\r\n\r\n")
        out = subprocess.run([program("tests/integration/tools/restload"), str(port), "/primary", "1", "keep", str(SECONDS)],
                             capture_output=True, text=True, timeout=SECONDS + 60, check=True).stdout
        for s in sockets:
            assert s.recv(1 << 20).count(b"event: status") >= max(1, SECONDS - 1), "a stream was not served during the measurement"
    found = re.match(r"(\d+) /s .* p99 (\d+) us .*not_200 0 +errors 0", out)
    assert found, out
    time.sleep(CLOSED_AFTER_S if streams else 0)
    return int(found[1]), int(found[2])


def main() -> None:
    results: dict[int, list[tuple[int, int]]] = {0: [], STREAMS: []}
    with contextlib.ExitStack() as stack:
        work = tempfile.mkdtemp(prefix="pgregent-bench.")
        stack.callback(shutil.rmtree, work, ignore_errors=True)
        give_to_pg_user(work)
        cluster = Cluster(work, n=2, ttl=30, loop_wait=10, retry_timeout=10)
        stack.callback(cluster.stop)
        cluster.start()
        for _ in range(TURNS):
            for streams, rows in results.items():
                rows.append(measure(cluster.members[0].rest, streams))
    medians = {}
    for streams, rows in results.items():
        rates = [rate for rate, _ in rows]
        medians[streams] = statistics.median(rates)
        print("GET /primary, %3d open streams: %6d / %6d / %6d a second (min / median / max), p99 %d us" % (
            streams, min(rates), medians[streams], max(rates), statistics.median(p99 for _, p99 in rows)))
    print("ratio of the medians: %.2f" % (medians[STREAMS] / medians[0]))


if __name__ == "__main__":
    main()

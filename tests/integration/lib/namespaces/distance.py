"""Delay and loss between machines of machines.py. A thread forwards their frames between tap devices, because not every kernel has netem."""
import collections
import contextlib
import fcntl
import os
import random
import select
import struct
import threading
import time
from typing import Iterator

from namespaces.machines import Machine
from namespaces.own_network import ip

TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
FRAME_BYTES = 2048
IDLE_S = 0.5


def open_tap(name: str, bridge: str) -> int:
    fd = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(fd, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    ip("link", "set", "dev", name, "master", bridge, "up")
    return fd


class Distance:
    """The loss applies to each direction. Frames from and to the calling thread's bridge pass at once."""

    def __init__(self, machines: list[Machine], round_trip_ms: float, loss_percent: float) -> None:
        self.round_trip_ms, self.loss_percent = round_trip_ms, loss_percent
        self.sent = self.lost = 0
        self.late_s = 0.0  # The sum of the delays that a busy processor has added.
        self.ending = False
        self.near = open_tap("near", "switch")
        self.taps = [self.near]
        self.tap_of: dict[bytes, int] = {}
        self.in_transit: collections.deque[tuple[float, int, bytes]] = collections.deque()
        for m in machines:
            ip("link", "add", "name", f"site{m.number}", "up", "type", "bridge")
            self.taps.append(open_tap(f"far{m.number}", f"site{m.number}"))
            ip("link", "set", "dev", m.name, "master", f"site{m.number}")

    def receive(self, source: int) -> None:
        frame = os.read(source, FRAME_BYTES)
        self.tap_of[frame[6:12]] = source
        for target in [self.tap_of[frame[:6]]] if frame[:6] in self.tap_of else self.taps:
            if target == source:
                continue
            if self.near in (source, target):
                os.write(target, frame)
            elif random.uniform(0, 100) < self.loss_percent:
                self.lost += 1
            else:
                self.in_transit.append((time.monotonic() + self.round_trip_ms / 2000, target, frame))

    def forward(self) -> None:
        while not self.ending:
            wait_s = max(self.in_transit[0][0] - time.monotonic(), 0) if self.in_transit else IDLE_S
            for source in select.select(self.taps, [], [], wait_s)[0]:
                self.receive(source)
            while self.in_transit and self.in_transit[0][0] <= time.monotonic():
                due, target, frame = self.in_transit.popleft()
                os.write(target, frame)
                self.sent += 1
                self.late_s += time.monotonic() - due


@contextlib.contextmanager
def far_apart(machines: list[Machine], round_trip_ms: float, loss_percent: float) -> Iterator[Distance]:
    """After the block these machines have no network."""
    distance = Distance(machines, round_trip_ms, loss_percent)
    thread = threading.Thread(target=distance.forward, daemon=True)
    thread.start()
    try:
        yield distance
    finally:
        distance.ending = True
        thread.join(60)
        for tap in distance.taps:
            os.close(tap)

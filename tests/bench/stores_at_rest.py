#!/usr/bin/python3
"""What a node at rest costs on each store, pgregent and Patroni in the same minutes: requests and processor time.

usage: stores_at_rest.py [--minutes N] [--build DIR] [STORE...]     (default: 5 minutes, every store)
Each program has a leader and a replica on each store, with default timings and a server of its own. A member reaches its store through a
relay, which counts a request each time the member speaks after the store has; so a ping counts, and so does a step of a TLS handshake.
With raft the members are the store: nothing is counted, and the processor time includes the etcd of the node."""
import argparse
import contextlib
import os
import tempfile
import time

from beside_patroni import ROOT, cpu_ms, leave_root, processes, switches

SETTLE_S = 60  # what a start leaves to do is done


def counting_relay(port):
    from failures.faults import Proxy

    class Counting(Proxy):
        requests = 0

        def __init__(self):
            self.asking = set()  # the connections on which the member spoke last
            super().__init__(port)

        def passes(self, source, target, data):
            with self.lock:
                if source.getsockname()[1] != self.port:
                    self.asking.discard(target)
                elif source not in self.asking:
                    self.asking.add(source)
                    self.requests += 1
    return Counting()


def new_store(base, kind, relays):
    """A store whose members get a relay each, in `relays` by their names."""
    from dcs_servers import store_raft
    from dcs_servers import stores
    if kind == "raft":
        return store_raft.Votes(base, ("n0", "n1"))
    store = stores.new(base, kind)
    direct = store.section

    def section(name):
        direct(name)  # Kubernetes makes the pod
        relays[name] = counting_relay(store.client)
        return {k: v for k, v in store.section_at(relays[name].port).items() if k != "poll_interval"}  # the tests hurry Exhibitor
    store.section = section
    return store


def start(stack, base, kind, program):
    """Its two members, the leader first. PostgreSQL is asked who leads: nobody but Patroni can read its raft."""
    from members.cluster import Cluster
    from members.either_member import Either
    from basics.util import wait_until
    base, relays = tempfile.mkdtemp(dir=base), {}
    store = new_store(base, kind, relays)
    c = Cluster(base, n=2, store=store, member=Either, ttl=30 * store.promise, loop_wait=10, retry_timeout=10)
    stack.callback(c.stop)
    for m in c.members:
        m.program, m.relay = program, relays.get(m.name)
        m.start()
    wait_until(lambda: any(m.streams_from_somebody() for m in c.members), 120,
               lambda: "a replica of %s streams on %s\n%s" % (program, kind, c.members[0].proc.text()), every=0.5)
    return sorted(c.members, key=lambda m: not m.is_primary())


def pids_of(m):
    from basics.util import below_named
    found = processes(m)
    if m.program == "pgregent" and m.cluster.store.kind == "raft":
        found.update(store=m.helper("store"), etcd=below_named(m.proc.pid, "etcd"))
    return found


def measure(pairs, minutes):
    members = [m for pair in pairs for m in pair]
    pids = {m: pids_of(m) for m in members}

    def take():
        return {m: ({name: (cpu_ms(p), switches(p)) for name, p in pids[m].items()}, m.relay.requests if m.relay else 0) for m in members}
    time.sleep(SETTLE_S)
    before, t0 = take(), time.monotonic()
    time.sleep(minutes * 60)
    after, took = take(), (time.monotonic() - t0) / 60
    for pair in pairs:
        assert pair[0].is_primary(), "the leader has changed on " + pair[0].cluster.store.kind
        for m, role in zip(pair, ("leader", "replica")):
            (a, asked_a), (b, asked_b) = before[m], after[m]
            each = {name: ((b[name][0] - a[name][0]) / took, (b[name][1] - a[name][1]) / took) for name in a}
            print("%-10s %-8s %-7s a minute: %5s requests, %6.1f ms   (ms and wake-ups: %s)" % (
                m.cluster.store.kind, m.program, role, "%.1f" % ((asked_b - asked_a) / took) if m.relay else "-",
                sum(ms for ms, _ in each.values()), ", ".join("%s %.1f %d" % (name, *x) for name, x in each.items())), flush=True)


def main():
    p = argparse.ArgumentParser()
    p.add_argument("--minutes", type=float, default=5)
    p.add_argument("--build", default=os.path.join(ROOT, "build", "release"))
    p.add_argument("kinds", nargs="*", metavar="STORE")
    a = p.parse_args()
    os.environ["PGREGENT_BUILD"] = a.build  # the modules of the tests read it when they are imported
    from dcs_servers import stores
    for kind in set(a.kinds) - set(stores.kinds()):
        p.error("%s is no store; there are %s" % (kind, ", ".join(stores.kinds())))
    leave_root()
    with contextlib.ExitStack() as stack:
        base = os.environ["PGREGENT_TEST_DIR"] = stack.enter_context(tempfile.TemporaryDirectory(prefix="pgbs", dir="/tmp"))
        measure([start(stack, base, kind, program) for kind in a.kinds or stores.kinds() for program in ("pgregent", "patroni")], a.minutes)


if __name__ == "__main__":
    main()

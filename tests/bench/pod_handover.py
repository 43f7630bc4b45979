#!/usr/bin/python3
"""make bench-kube: the time without writes when the leader's pod is deleted, and in a rollout. It runs on the node of tests/kube."""
import statistics
import sys
import time

from ledger import Ledger
from release import Namespace, Release


def measure(dcs, runs):
    space = Namespace()
    shop = Release(space)
    shop.install(dcs=dcs, application={"name": "web"}, pooler={"enabled": True})
    secret = space.secret("shop-app")
    steps = {"the leader's pod is deleted": lambda: space.kubectl("delete", "pod", shop.leader()),
             "a rollout, its worst switchover": lambda: space.kubectl("rollout", "restart", "statefulset", "shop")}
    with Ledger(secret["uri"]) as direct, Ledger(secret["pooler-uri"], "pooled", patience=60, lasting=False) as pooled, \
            Ledger(secret["pooler-uri"], "lasting", patience=60) as lasting:
        clients = {"direct": direct, "pooler, new connections": pooled, "pooler, one connection": lasting}
        for title, step in steps.items():
            gaps, errors = {name: [] for name in clients}, {name: len(ledger.errors) for name, ledger in clients.items()}
            for _ in range(runs):
                shop.await_healthy()
                since = time.monotonic()
                step()
                shop.settle()
                for name, ledger in clients.items():
                    ledger.check(title)
                    gaps[name].append(ledger.longest_gap(since))
            for name, ledger in clients.items():
                print(f"| {dcs} | {title} | {name} | {statistics.median(gaps[name]):.2f} / {max(gaps[name]):.2f} s "
                      f"| {len(ledger.errors) - errors[name]} |", flush=True)
    shop.uninstall()
    space.close()


if __name__ == "__main__":
    print("| DCS | step | client | without writes, median / worst | errors |\n| --- | --- | --- | --- | --- |")
    for kind in ("endpoints", "configmaps"):
        measure(kind, int(sys.argv[1]) if len(sys.argv) > 1 else 5)

"""The printed tables, and what a result has missed."""
import collections
import statistics

from .application import SENDS, WAITS
from .faults import ADDRESS
from .measure import Result

ADDRESS_S = 0.5  # a new primary has the virtual IP within this time


def slowest(r: Result, *kinds: str) -> list[float]:
    """For each fault, the time of the slowest among the clients of these kinds."""
    times = ([s for name, s in o.seconds.items() if name.endswith(kinds)] for o in r.outcomes)
    return [max(of_fault) for of_fault in times if of_fault]


def times_of(r: Result, name: str) -> list[float]:
    return [o.seconds[name] for o in r.outcomes if name in o.seconds]


def cell(times: list[float]) -> str:
    return f"{statistics.median(times):.2f} / {max(times):.2f} s" if times else ""


def table(header: list[str], rows: list[list[str]]) -> str:
    return "\n".join("| " + " | ".join(cells) + " |" for cells in (header, ["---"] * len(header), *rows))


def summary_row(r: Result) -> list[str]:
    leases = sorted({o.lease_ms for o in r.outcomes if o.lease_ms})
    return [r.row.title, str(len(r.outcomes)), ", ".join(f"{ms / 1000:g} s" for ms in leases), cell(slowest(r, SENDS)), cell(slowest(r, WAITS)),
            "{:,} of {:,}".format(*r.ledger) if r.ledger else "not checked"]


def notes(r: Result) -> list[str]:
    facts = collections.Counter(fact for o in r.outcomes for fact in o.facts)
    lines = [f"the lost machine {fact} in {count} of {len(r.outcomes)} runs" for fact, count in facts.items()]
    for what in ("failovers", "errors"):
        if counts := [count for o in r.outcomes if (count := getattr(o, what)) is not None]:
            lines.append(f"{sum(counts)} {what} in {len(counts)} runs, and at most {max(counts)} in one")
    return lines + r.notes


def misses(r: Result) -> list[str]:
    found = ["it has failed; its traceback is printed above"] * bool(r.error)
    if r.ledger and r.ledger[0]:
        found.append(f"{r.ledger[0]} acknowledged commits are lost")
    if r.two_holders:
        found.append(f"two machines had the address, {r.two_holders} times")
    if r.row.aim_s and (times := slowest(r, SENDS, WAITS)):
        for what, seconds, aim_s in zip(("median", "worst"), (statistics.median(times), max(times)), r.row.aim_s):
            found += [f"the {what} time is {seconds:.2f} s, and the aim {aim_s:g} s"] * (seconds > aim_s)
    if (late_s := max(times_of(r, ADDRESS), default=0)) > ADDRESS_S:
        found.append(f"the address came {late_s:.2f} s after a promotion, and the aim is {ADDRESS_S} s")
    if (failovers := max((o.failovers or 0 for o in r.outcomes), default=0)) > r.row.failovers_max:
        found.append(f"{failovers} false failovers in one run, and the aim is at most {r.row.failovers_max}")
    if errors := sum(o.errors or 0 for o in r.outcomes):
        found.append(f"the clients of the pooler had {errors} errors")
    return found


def report(results: list[Result]) -> str:
    names = list(dict.fromkeys(name for r in results for o in r.outcomes for name in o.seconds))
    return "\n".join([
        "Time without writes of the slowest driver: median / worst", "",
        table(["situation", "runs", "short lease", "a client that sends", "one that waits for a result", "commits lost"],
              [summary_row(r) for r in results]),
        "", table(["row", *names], [[r.name, *(cell(times_of(r, name)) for name in names)] for r in results]), "",
        *(f"{r.name}: {line}" for r in results for line in notes(r)),
        *(f"MISSED, {r.name}: {line}" for r in results for line in misses(r))])

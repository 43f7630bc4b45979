"""Judges the recorded events of one fault. It has no I/O and no clock; all times are seconds on one monotonic clock.
tests/chaos/README.md gives the reasons for the bounds and the exceptions."""
from dataclasses import dataclass, field
from typing import NamedTuple

MARGIN_S = 5.0  # writes resume within ttl and this margin
# These DCS start the ttl of every key again when they elect a leader, and add this time to it.
RESTARTS_TTL = {"etcd3": 1.0, "raft": 1.5, "consul": 0.0, "zookeeper": 0.0}
ELECTION = "the DCS elected a leader, and started the ttl again"
THAW_S = 1.0  # a frozen primary is killed within this time after it continues
HEALTH_LAG_S = 1.0  # /primary may lag behind PostgreSQL by this time
FALSE_CLAIM_S = 30.0  # status may say "Writes: yes" for this long after the last commit
SERVED_S = 0.5  # a new primary answers on the virtual IP within this time
OVERLOAD_S = 1.0  # a process that is this late can miss a lease renewal or start an election of the DCS


class Commit(NamedTuple):
    host: str
    sent: float
    got: float
    value: int
    timeline: int


class Refusal(NamedTuple):
    """A write that failed: the server is a standby, or takes no connections."""
    host: str
    sent: float
    got: float


class Health(NamedTuple):
    """A response to GET /primary."""
    host: str
    sent: float
    got: float
    status: int


class Claim(NamedTuple):
    """Whether a server of the DCS reported that it is the leader of the DCS."""
    host: str
    got: float
    leads: bool


class Span(NamedTuple):
    begin: float
    end: float
    what: str = ""


class Promise(NamedTuple):
    """`status` said "Failover: yes" just before a power cut of the leader that lasted from begin to end."""
    leader: str
    begin: float
    end: float
    lossless: bool


class Moment(NamedTuple):
    host: str
    at: float


class AddressChange(NamedTuple):
    """The host has got or lost the virtual IP, and `holders` have it now."""
    host: str
    at: float
    holders: list[str]


@dataclass
class AddressEvents:
    changes: list[AddressChange] = field(default_factory=list)
    answers: list[Moment] = field(default_factory=list)  # a primary has answered a query on the virtual IP
    promotions: list[Moment] = field(default_factory=list)
    must_stay: bool = False  # the fault is one through which a primary keeps the address


@dataclass
class Events:
    """From the last commit before a fault until the cluster is healthy again, or until the wait for that has timed out."""
    end: float
    commits: list[Commit]
    refusals: list[Refusal] = field(default_factory=list)
    health: list[Health] = field(default_factory=list)
    lost: list[int] = field(default_factory=list)  # acknowledged values that the primary lacks at the end
    excused: list[Span] = field(default_factory=list)  # no member could accept commits, and why
    frozen: list[Span] = field(default_factory=list)  # with the name of the host
    delays: list[Span] = field(default_factory=list)  # a process that was ready to run had to wait
    unhealed: str = ""
    writes_claimed: list[Span] = field(default_factory=list)  # a request for the status that got "Writes: yes", with the host
    answers: list[Commit] = field(default_factory=list)  # reads and local commits that only a primary answers
    promise: Promise | None = None
    did_not_wait: list[tuple[float, str]] = field(default_factory=list)  # what the commit probe has found, and when
    address: AddressEvents = field(default_factory=AddressEvents)


class Finding(NamedTuple):
    kind: str
    at: float
    text: str
    overload: bool = False  # the machine was too slow for a verdict


@dataclass
class Verdict:
    findings: list[Finding] = field(default_factory=list)
    split_s: float = 0.0
    after_thaw: int = 0
    wrong_health: int = 0
    stall_s: float = 0.0
    excused_s: float = 0.0
    delay_s: float = 0.0
    served_after_s: list[float] = field(default_factory=list)  # for each promotion


def stall_bound(store: str, ttl: int, dcs_elected: bool) -> float:
    return ttl + MARGIN_S + (RESTARTS_TTL.get(store, 0.0) if dcs_elected else 0.0)


def elections(claims: list[Claim]) -> list[Span]:
    """From the last moment at which any server led, to the moment at which one leads that did not before. That can be the same server."""
    found = []
    led: dict[str, bool] = {}
    last_led = min((c.got for c in claims), default=0.0)
    for c in sorted(claims, key=lambda c: c.got):
        if c.leads and led.get(c.host) is False:
            found.append(Span(last_led, c.got, ELECTION))
        led[c.host] = c.leads
        last_led = c.got if c.leads else last_led
    return found


def terms(commits: list[Commit]) -> list[list[Commit]]:
    """The commits of each primary, in the order in which the primaries began. Every promotion starts a new timeline."""
    found: dict[tuple[str, int], list[Commit]] = {}
    for c in sorted(commits, key=lambda c: c.got):
        found.setdefault((c.host, c.timeline), []).append(c)
    return list(found.values())


def delay_within(delays: list[Span], begin: float, end: float) -> list[float]:
    """The length of each delay in this time. What overlaps counts once."""
    lengths = []
    for d in sorted(delays):
        if min(d.end, end) > max(d.begin, begin):
            lengths.append(min(d.end, end) - max(d.begin, begin))
            begin = d.end
    return lengths


def judge_split_brain(events: Events, synchronous: bool, verdict: Verdict) -> None:
    """A response can reach a slow writer late. So a commit that was sent before the next primary began counts only if it is lost."""
    lost, primaries = set(events.lost), terms(events.commits)
    for i, old in enumerate(primaries):
        new = next((term[0] for term in primaries[i + 1:] if term[0].host != old[0].host), None)
        late = [c for c in old if new and (c.sent > new.got or c.got > new.got and c.value in lost)]
        thaws = [f.end for f in events.frozen if f.what == old[0].host and not synchronous]
        wrong = [c for c in late if not any(0 <= c.got - t <= THAW_S + sum(delay_within(events.delays, t, c.got)) for t in thaws)]
        verdict.after_thaw += len(late) - len(wrong)
        if new and wrong:
            verdict.split_s += wrong[-1].got - new.got
            verdict.findings.append(Finding("split brain", wrong[0].got, f"{old[0].host} acknowledged {len(wrong)} commits on timeline "
                                            f"{old[0].timeline} after {new.host} had begun on timeline {new.timeline}"))


def judge_old_primary(events: Events, verdict: Verdict) -> None:
    primaries = terms(events.answers)
    for i, old in enumerate(primaries):
        new = next((term[0] for term in primaries[i + 1:] if term[0].host != old[0].host), None)
        late = [a for a in old if new and a.sent > new.got]
        thaws = [f.end for f in events.frozen if f.what == old[0].host]
        wrong = [a for a in late if not any(0 <= a.got - t <= THAW_S for t in thaws)]
        verdict.after_thaw += len(late) - len(wrong)
        if new and wrong:
            verdict.findings.append(Finding("old primary", wrong[0].got, f"{old[0].host} answered {len(wrong)} times as a primary after "
                                            f"{new.host} had begun on timeline {new.timeline}"))


def health_error(h: Health, events: Events, primaries: list[list[Commit]]) -> str:
    if h.status != 200:
        own = [c for c in events.commits if c.host == h.host]
        steady = all(any(begin <= c.sent and c.got <= begin + HEALTH_LAG_S for c in own)
                     for begin in (h.sent - 2 * HEALTH_LAG_S, h.sent - HEALTH_LAG_S, h.got, h.got + HEALTH_LAG_S))
        return f"{h.status} while it acknowledged commits" if steady else ""
    for term in primaries:
        if term[0].host != h.host and term[0].got < h.sent and h.got < term[-1].sent:
            return f"200 while {term[0].host} acknowledged commits"
    writes = sorted((w for w in (*events.commits, *events.refusals) if w.host == h.host), key=lambda w: w.sent)
    before = [i for i, w in enumerate(writes) if w.got < h.sent - HEALTH_LAG_S]
    after = [i for i, w in enumerate(writes) if w.sent > h.got]
    if before and after:
        around = writes[before[-1]:after[0] + 1]
        # A write that waited for a standby or in a frozen server and failed later says nothing about the time in between.
        if all(isinstance(w, Refusal) and w.got - w.sent < HEALTH_LAG_S for w in around):
            return "200 while its PostgreSQL refused writes"
    return ""


def judge_health(events: Events, verdict: Verdict) -> None:
    primaries = terms(events.commits)
    wrong: dict[tuple[str, str], list[Health]] = {}
    for h in events.health:
        if error := health_error(h, events, primaries):
            wrong.setdefault((h.host, error), []).append(h)
    for (host, error), answers in wrong.items():
        # A primary that comes out of failsafe mode answers 503 until it has written the leader key again.
        if answers[0].status != 200 and answers[-1].sent - answers[0].got < HEALTH_LAG_S:
            continue
        late = max(delay_within(events.delays, answers[0].sent - 2 * HEALTH_LAG_S, answers[-1].got), default=0.0)
        overload = late >= HEALTH_LAG_S / 2 and answers[-1].got - answers[0].sent <= 2 * late
        verdict.wrong_health += 0 if overload else len(answers)
        verdict.findings.append(Finding("wrong /primary", answers[0].sent, f"{host} answered {error}, {len(answers)} times", overload))


def judge_status(events: Events, verdict: Verdict) -> None:
    for claim in events.writes_claimed:
        if not any(claim.begin - FALSE_CLAIM_S <= c.got <= claim.end + HEALTH_LAG_S for c in events.commits):
            verdict.findings.append(Finding("wrong status", claim.begin,
                                            f'{claim.what} said "Writes: yes" after {FALSE_CLAIM_S:.0f} s without a commit'))
            break
    if (p := events.promise) is None:
        return
    if not any(c.host != p.leader and p.begin < c.got <= p.end for c in events.commits):
        overload = max(delay_within(events.delays, p.begin, p.end), default=0.0) >= OVERLOAD_S
        verdict.findings.append(Finding("wrong status", p.begin, f'"Failover: yes", and none followed the power cut of {p.leader}', overload))
    if p.lossless and events.lost:
        verdict.findings.append(Finding("wrong status", p.begin, f'status promised no loss, and {len(events.lost)} commits were lost'))


def judge_address(events: Events, verdict: Verdict) -> None:
    """A primary that stops again without having answered is judged by how long it acknowledged commits."""
    seen = events.address
    for c in seen.changes:
        if len(c.holders) > 1:
            verdict.findings.append(Finding("two holders", c.at, f"{' and '.join(c.holders)} have the virtual IP"))
    if seen.must_stay and seen.changes and not seen.promotions:
        c = seen.changes[0]
        overload = max(delay_within(events.delays, c.at - MARGIN_S, c.at), default=0.0) >= OVERLOAD_S
        verdict.findings.append(Finding("address lost", c.at, f"{c.host} lost the virtual IP, and stayed the primary", overload))
    for p in seen.promotions:
        until = min((q.at for q in seen.promotions if q.at > p.at), default=events.end)
        answered = min((a.at for a in seen.answers if a.host == p.host and p.at <= a.at <= until), default=None)
        end = answered or max((c.got for c in events.commits if c.host == p.host and p.at <= c.got <= until), default=p.at)
        if answered or end - p.at > SERVED_S:
            verdict.served_after_s.append(end - p.at)
        if end - p.at > SERVED_S:
            late = sum(delay_within(events.delays, p.at, end))
            verdict.findings.append(Finding("address late", p.at, f"{p.host} did not answer on the virtual IP for {end - p.at:.2f} s after its "
                                            f"promotion; scheduling delays in that time: {late:.2f} s", end - p.at - late <= SERVED_S))


def unexcused(begin: float, end: float, excused: list[Span]) -> Span:
    """The longest part of a stall in which a member could have accepted commits."""
    parts = []
    for e in sorted(excused):
        if e.end > begin and e.begin < end:
            parts.append(Span(begin, max(begin, e.begin)))
            begin = min(e.end, end)
    return max(parts + [Span(begin, end)], key=lambda s: s.end - s.begin)


def judge_stalls(events: Events, bound_s: float, verdict: Verdict) -> None:
    times = sorted(c.got for c in events.commits) + [events.end]
    for begin, end in zip(times, times[1:]):
        part = unexcused(begin, end, events.excused)
        length = part.end - part.begin
        verdict.stall_s = max(verdict.stall_s, length)
        if length < end - begin:
            verdict.excused_s = max(verdict.excused_s, end - begin)
        if length > bound_s:
            delays = delay_within(events.delays, part.begin, part.end)
            overload = length - sum(delays) <= bound_s or max(delays, default=0.0) >= OVERLOAD_S and length <= 2 * bound_s
            verdict.findings.append(Finding("stall", part.begin, f"no commit for {length:.1f} s, the bound is {bound_s:.1f} s; "
                                            f"scheduling delays in that time: {sum(delays):.1f} s", overload))


def judge(events: Events, synchronous: bool, bound_s: float) -> Verdict:
    """Overload never excuses split brain, two holders of the virtual IP, a commit that is lost or did not wait, or a failure to heal."""
    verdict = Verdict(delay_s=max((d.end - d.begin for d in events.delays), default=0.0))
    judge_split_brain(events, synchronous, verdict)
    judge_old_primary(events, verdict)
    if events.lost and (synchronous or len(terms(events.commits)) == 1):
        at = min((c.got for c in events.commits if c.value in events.lost), default=events.end)
        verdict.findings.append(Finding("lost commits", at, f"{len(events.lost)} acknowledged values are missing, first {events.lost[:5]}"))
    verdict.findings += [Finding("commit did not wait", at, text) for at, text in events.did_not_wait[:1]]
    if events.unhealed:
        verdict.findings.append(Finding("not healed", events.end, events.unhealed))
    judge_health(events, verdict)
    judge_status(events, verdict)
    judge_address(events, verdict)
    judge_stalls(events, bound_s, verdict)
    return verdict

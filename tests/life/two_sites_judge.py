"""The judge of a life with two sites: that of the primary site, which also requires that the other site follows and has the same rows."""
from life.application import DATABASE
from life.cluster_site import Site
from life.hosts import Host
from life.judge import Judge
from life.ledger import Violation
from life.waiting import NotYet

UPSTREAM = "SELECT pg_is_in_recovery(), (SELECT sender_host FROM pg_stat_wal_receiver WHERE status = 'streaming')"


class TwoSitesJudge(Judge):
    def __init__(self, site: Site) -> None:
        super().__init__(site)
        self.follower: Judge | None = None  # None while the other site is lost, or has to be built again
        self.slots: dict[str, str] = {}  # the subscriber's slot in the configuration of each site

    def expect(self, primary: Site, standby: Site | None) -> None:
        self.site, self.follower = primary, standby and Judge(standby)
        if self.follower:
            self.follower.sessions = self.sessions

    def settle(self, keeps_unlogged: bool = False) -> None:
        if self.follower:
            self.follower.restarts = {}
        super().settle(keeps_unlogged)

    def has_faults(self) -> bool:
        return super().has_faults() or bool(self.follower and self.follower.has_faults())

    def end_faults(self, all_of_them: bool = False) -> None:
        super().end_faults(all_of_them)
        if self.follower:
            self.follower.end_faults(all_of_them)

    def keep_agents_running(self) -> None:
        super().keep_agents_running()
        if self.follower:
            self.follower.keep_agents_running()

    def follow_advice(self) -> None:
        super().follow_advice()
        if self.follower:
            self.follower.follow_advice()

    def standbys(self) -> list[Host]:
        return super().standbys() + (self.follower.site.data_nodes() if self.follower else [])

    def publishers(self) -> list[Host]:
        return super().publishers() + (self.follower.publishers() if self.follower else [])

    def check_roles(self) -> None:
        super().check_roles()
        if not self.follower:
            return
        standby, upstreams = self.follower.site, {}
        for host in standby.data_nodes():
            with self.session(host) as s:
                in_recovery, upstreams[host] = s.rows(UPSTREAM)[0]
            if not in_recovery or upstreams[host] is None:
                raise NotYet(f"{host.name} of the standby site {standby.name} " + ("does not stream" if in_recovery else "is a primary"))
        leaders = [host for host, upstream in upstreams.items() if upstream in self.site.addresses()]
        if len(leaders) != 1:
            raise NotYet(f"members of {standby.name} that stream from {self.site.name}: {[h.name for h in leaders]}")
        standby.leader, standby.major = leaders[0], self.site.major

    def check_no_operation_runs(self) -> None:
        super().check_no_operation_runs()
        if self.follower:
            self.follower.check_no_lock()

    def check_data(self) -> list[str]:
        databases = super().check_data()
        for host in [self.site.leader] + self.standbys():
            with self.session(host, DATABASE) as s:
                if count := s.value("SELECT count(*) FROM stray"):
                    raise Violation(f"{host.name} has {count} rows that were written at a site that had been given up")
        return databases

    def check_settings(self) -> None:
        super().check_settings()
        if self.follower:
            self.follower.check_settings()

    def check_subscriber(self) -> None:
        """The manual asks to repeat each edit-config at the other site."""
        subscriber = self.site.subscriber
        if subscriber and subscriber.first is not None:
            self.slots[self.site.name] = subscriber.slot
            if self.follower and self.slots.get(self.follower.site.name) != subscriber.slot:
                subscriber.define_slot(self.follower.site.leader)
                self.slots[self.follower.site.name] = subscriber.slot
        super().check_subscriber()

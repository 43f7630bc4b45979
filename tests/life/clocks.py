"""The step in which a replica's machine boots with a wrong clock, which is corrected later."""
import random
from collections.abc import Callable

from life.cluster_site import Site
from life.judge import Judge
from life.ledger import Violation
from basics.util import wait_until
from failures.wrong_clock import DAY, YEAR, set_clock

WEIGHTS = {"wrong_clock": 1.5}


class Clocks:
    site: Site
    rng: random.Random
    judge: Judge
    note: Callable[[str], None]

    def wrong_clock(self, seconds: int | None = None) -> bool:
        """The leader keeps the right time, because the ledger dates commits by the test's clock."""
        site = self.site
        if not site.undisturbed() or len(site.standbys()) < 2:
            return False
        host, seconds = self.rng.choice(site.standbys()), seconds or self.rng.choice([YEAR, -YEAR, 3 * DAY, 600, -600])
        self.note(f"the clock of {host.name} is wrong by {seconds} s")
        set_clock(host, seconds)
        host.cut()
        host.boot()
        try:
            wait_until(lambda: "a clock is wrong" in site.leader.look("status"), 120, "status names the clock", 1)
        except AssertionError:
            raise Violation(f"status does not name the clock of {host.name}: {site.leader.look('status')}") from None
        self.note(f"the clock of {host.name} is corrected")
        set_clock(host, 0)
        host.ok("sh", "-ec", "rm /etc/ld.so.preload; sync /etc")
        self.judge.settle()
        return True

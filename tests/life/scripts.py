"""Lives with fixed steps: the one of `make test`, and sequences that lost data or left the cluster stuck in a release."""
from basics import servers
from life import mistakes
from life.variation import Variation

Script = tuple[Variation, list[tuple[str, dict]]]


def script(*steps: str | tuple[str, dict], **variation) -> Script:
    return Variation(**variation), [(step, {}) if isinstance(step, str) else step for step in steps]


SHORT = script("rolling_restart", "pg_upgrade", "pg_upgrade_finish", "restore", tablespace=True, unlogged=True, large_objects=True,
               oldest_pgbackrest=True, majors=(13, servers.INSTALLED_MAJOR))
KEEP_NODE3 = ("pg_upgrade", {"keep": "node3"})
# These fail on 2c97f47.
REGRESSIONS = {
    "rewind_before_finish": script(KEEP_NODE3, ("reinit", {"name": "node2"}), "reload", ("power_cut", {"until_failover": True}), tablespace=True),
    "backups_after_back": script(KEEP_NODE3, "pg_upgrade_back", ("backup", {"kind": "full"})),
    "mistyped_retention": script("mistyped_retention"),
    "unmounted_repository": script("repository_unreachable"),
    "pgbackrest_too_old": script(KEEP_NODE3, oldest_pgbackrest=True),
    "kept_replica_leaves": script(KEEP_NODE3, ("leave", {"name": "node3"}), "pg_upgrade_back"),
    "leave_beside_kept_replica": script(KEEP_NODE3, ("leave", {"name": "node2"})),
    "dropped_database": script("create_database", "dropped_database_restored"),
    "adopted_unlogged_table": script(adopted=True, unlogged=True),
    "settings_after_a_disaster": script("edit_config", "all_machines_lost"),
}
SMALL_SITES = {"nodes": 1, "second_site_nodes": 1, "shared_repository": True}
# These fail on 3bb1fa84.
SITE_REGRESSIONS = {
    "subscriber_behind_at_exchange": script(("exchange", {"behind": True, "between": "nothing"}), subscriber=True, **SMALL_SITES),
    "stanza_of_the_standby_site": script(("exchange", {"between": "nothing"}), "both_sites_lost", **SMALL_SITES),
    "stopped_site_starts": script(("primary_site_lost", {"how": "stop"}), ("site_returns", {"cut_off": False, "prevails": False}),
                                  **SMALL_SITES),
    "two_primaries": script(("primary_site_lost", {"how": "network"}), ("site_returns", {"prevails": True}), **SMALL_SITES),
}
# With --must-fail, any other violation of these lives is an error.
EXPECTED_VIOLATIONS = {"subscriber_behind_at_exchange": "the subscriber has transaction", "stanza_of_the_standby_site": "database app went from",
                       "stopped_site_starts": "although it could reach the promoted site", "two_primaries": "stops writing"}
SITES = script(("data_replaced", {"how": "restore"}), ("data_replaced", {"how": "upgrade"}), ("standby_site_lost", {"how": "power"}), "site_returns",
               ("primary_site_lost", {"how": "power"}), ("site_returns", {"cut_off": True, "prevails": False}), ("exchange", {"between": "blackout"}),
               "standby_site_replaced", **SMALL_SITES)
STOPS = script(("stop_and_start", {"whole": True, "reboot": True}), ("stop_and_start", {"whole": False, "reboot": False}), unlogged=True)
PLACES = script(("new_addresses", {"whole": True}), "second_site", ("new_addresses", {"whole": False}), witness=True, subscriber=True)
CUTS = script("cut_during_clone", "blackout", "cut_during_clone", ("power_cut", {"until_failover": True}), parent_of_root=True, mount_point=True,
              wal_volume=True, tablespace=True, file_system="xfs")
REBOOTS = script(("reboot", {"leader": True}), ("reboot", {"leader": False}))
MISTAKES = script(*mistakes.WEIGHTS)
SCRIPTS = {"short": SHORT, "cuts": CUTS, "mistakes": MISTAKES, "stops": STOPS, "reboots": REBOOTS, "places": PLACES, "sites": SITES,
           **REGRESSIONS, **SITE_REGRESSIONS}
GROUPS = {"regressions": REGRESSIONS, "site-regressions": SITE_REGRESSIONS}

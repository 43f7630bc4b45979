"""Lives with fixed steps: the one of `make test`, and sequences that lost data or left the cluster stuck in a release."""
from basics import servers
from life import identity, mistakes
from life.variation import Variation

Script = tuple[Variation, list[tuple[str, dict]]]


def script(*steps: str | tuple[str, dict], **variation) -> Script:
    return Variation(**variation), [(step, {}) if isinstance(step, str) else step for step in steps]


SHORT = script("rolling_restart", "pg_upgrade", "pg_upgrade_finish", "restore", "probe", tablespace=True, unlogged=True,
               large_objects=True, oldest_pgbackrest=True, majors=(13, servers.INSTALLED_MAJOR))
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
# These fail on 0e334254.
COMMIT_REGRESSIONS = {
    "busy_checkpointer_at_promotion": script(("promotion_with_busy_checkpointer", {"how": "switchover"}), strict=True),
    "busy_checkpointer_at_return": script("standbys_return_to_busy_checkpointer"),
    "diverged_standby": script(*["former_leader_returns_early"] * 3, probes=True),
    "bulk_load": script("power_cut_during_bulk_load"),
    "subscription_at_failover": script("power_cut_while_standbys_lag", subscription=True),
    "asynchronous_stop": script(("agents_stop", {"who": "all", "asynchronous": True, "start": "leader late", "worst": True})),
    "prompt_start": script(("agents_stop", {"who": "all", "asynchronous": False, "start": "prompt", "worst": True})),
}
ALONE = "acknowledged a commit that no standby has"
# With --must-fail, any other violation of these lives is an error.
EXPECTED_VIOLATIONS = {"subscriber_behind_at_exchange": "the subscriber has transaction", "stanza_of_the_standby_site": "database app went from",
                       "stopped_site_starts": "although it could reach the promoted site", "two_primaries": "stops writing",
                       "busy_checkpointer_at_promotion": ALONE, "busy_checkpointer_at_return": ALONE, "diverged_standby": ALONE,
                       "bulk_load": '"Failover: yes", and there was none', "asynchronous_stop": "no loss was announced",
                       "prompt_start": "after a clean stop and start", "subscription_at_failover": "has the publisher's transaction"}
SITES = script(("data_replaced", {"how": "restore"}), ("data_replaced", {"how": "upgrade"}), ("standby_site_lost", {"how": "power"}), "site_returns",
               ("primary_site_lost", {"how": "power"}), ("site_returns", {"cut_off": True, "prevails": False}), ("exchange", {"between": "blackout"}),
               "standby_site_replaced", **SMALL_SITES)
STOPS = script(("stop_and_start", {"whole": True, "reboot": True}), ("stop_and_start", {"whole": False, "reboot": False}), unlogged=True)
PLACES = script(("new_addresses", {"whole": True}), "second_site", ("new_addresses", {"whole": False}), witness=True, subscriber=True)
CUTS = script("cut_during_clone", "blackout", "cut_during_clone", ("power_cut", {"until_failover": True}), parent_of_root=True, mount_point=True,
              wal_volume=True, tablespace=True, file_system="xfs")
REBOOTS = script(("reboot", {"leader": True}), ("reboot", {"leader": False}))
MISTAKES = script(*mistakes.WEIGHTS)
IDENTITY = script(*identity.WEIGHTS, wal_volume=True, one_address=True)
SCRIPTS = {"short": SHORT, "cuts": CUTS, "mistakes": MISTAKES, "stops": STOPS, "reboots": REBOOTS, "places": PLACES, "sites": SITES,
           "identity": IDENTITY, **REGRESSIONS, **SITE_REGRESSIONS, **COMMIT_REGRESSIONS}
GROUPS = {"regressions": REGRESSIONS, "site-regressions": SITE_REGRESSIONS, "commit-regressions": COMMIT_REGRESSIONS}

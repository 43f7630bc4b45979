"""Lives with fixed steps: the one of `make test`, and sequences that lost data or left the cluster stuck in the release 2c97f47."""
from life import mistakes
from life.variation import Variation

Script = tuple[Variation, list[tuple[str, dict]]]


def script(*steps: str | tuple[str, dict], **variation) -> Script:
    return Variation(**variation), [(step, {}) if isinstance(step, str) else step for step in steps]


SHORT = script("rolling_restart", "pg_upgrade", "pg_upgrade_finish", "restore", tablespace=True, unlogged=True, large_objects=True,
               oldest_pgbackrest=True, majors=(13, 15))
KEEP_NODE3 = ("pg_upgrade", {"keep": "node3"})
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
STOPS = script(("stop_and_start", {"whole": True, "reboot": True}), ("stop_and_start", {"whole": False, "reboot": False}), unlogged=True)
PLACES = script(("new_addresses", {"whole": True}), "second_site", ("new_addresses", {"whole": False}), witness=True, subscriber=True)
CUTS = script("cut_during_clone", "blackout", "cut_during_clone", ("power_cut", {"until_failover": True}), parent_of_root=True, mount_point=True,
              wal_volume=True, tablespace=True, file_system="xfs")
MISTAKES = script(*mistakes.WEIGHTS)
SCRIPTS = {"short": SHORT, "cuts": CUTS, "mistakes": MISTAKES, "stops": STOPS, "places": PLACES, **REGRESSIONS}

"""PostgreSQL's own failover slots in a cluster of pgregent init, whose replication role has no password."""
import pytest

from basics.util import wait_until
from features.pg_upgrade_rig import programs_of
from namespaces.machines import machines_on_bridge, wait_cluster


@pytest.mark.root
def test_a_standby_synchronizes_a_failover_slot(work):
    programs = ("--bin-dir", programs_of(17))
    with machines_on_bridge(work, 2) as (leader, standby):
        standby.join(leader.init_cluster(*programs), *programs)
        assert wait_cluster([leader, standby]) is leader
        leader.ok("pgregentctl", "edit-config", "--force", "-p", "hot_standby_feedback=on", "-p", "sync_replication_slots=on")
        leader.sql("SELECT pg_create_logical_replication_slot('orders', 'pgoutput', failover => true)")
        # PostgreSQL tries again after 10 s if the standby has reloaded before the leader.
        wait_until(lambda: standby.sql("SELECT synced FROM pg_replication_slots WHERE slot_name = 'orders'") == "t", 60, standby.logged, every=1)

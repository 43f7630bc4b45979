# Commits wait for one chosen standby instead of either one, and only that standby may take over.
#   docker compose -f docker/compose.yml -f docker/compose.sync.yml up -d
# It counts when the cluster is made. An existing one: pgregentctl edit-config -s synchronous_mode=on
x-sync: &sync
  environment:
    SPILO_CONFIGURATION: '{bootstrap: {dcs: {synchronous_mode: true, failsafe_mode: true}}}'
services:
  node1: *sync
  node2: *sync
  node3: *sync

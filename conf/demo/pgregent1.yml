# Member 1 of a three-member demo cluster on loopback (pgregent0.yml, pgregent1.yml, pgregent2.yml). pgregent reads Patroni's
# configuration as it is; what differs between the members is marked "per node". conf/demo/demo.sh puts ports and directories of
# its own in. Check a file with: pgregent --validate-config FILE (it refuses loopback as connect_address, as Patroni does).
scope: demo                      # cluster name
name: pgregent1                  # per node: member name

restapi:
  listen: 127.0.0.1:8009         # per node
  connect_address: 127.0.0.1:8009

etcd3:
  hosts: [127.0.0.1:2379]        # all endpoints of the store

bootstrap:                       # used once, by the member that creates the cluster
  dcs:                           # becomes the dynamic configuration (PATCH /config changes it later)
    ttl: 20                      # seconds; down to 3 while every member is pgregent
    loop_wait: 5
    retry_timeout: 5
    maximum_lag_on_failover: 1048576
    postgresql:
      use_pg_rewind: true
      use_slots: true
      parameters:
        max_connections: 100
  initdb:
  - encoding: UTF8
  - data-checksums
  pg_hba:
  - local all all trust
  - host replication replicator 127.0.0.1/32 scram-sha-256
  - host all all 127.0.0.1/32 scram-sha-256

postgresql:
  listen: 127.0.0.1:5433         # per node
  connect_address: 127.0.0.1:5433
  data_dir: data/pgregent1       # per node
  bin_dir: /usr/lib/postgresql/15/bin
  pgpass: data/pgpass1           # per node: written by us
  authentication:
    superuser: {username: postgres, password: demo-super}
    replication: {username: replicator, password: demo-repl}
    rewind: {username: rewind_user, password: demo-rewind}
  parameters:
    password_encryption: scram-sha-256
    wal_retrieve_retry_interval: 100ms   # a promotion right after the primary's death is not held up

pooler:                          # PgBouncer: its clients notice no switchover
  listen: 127.0.0.1:6433         # per node: leads to the leader
  read_listen: 127.0.0.1:6436    # per node: leads to a replica
  authentication: {password: demo-pooler}

# log:                          # lines go to standard error; with dir to <dir>/patroni.log, rotated
#   level: INFO
#   dir: /var/log/pgregent

tags: {}                         # per node, for example failover_priority: 2, nofailover: true

# promtool test rules conf/prometheus/alerts-test.yml
rule_files: [alerts.yml]
evaluation_interval: 10s

tests:
  - name: a healthy cluster, whose leader is changed by a switchover after 10 minutes
    interval: 10s
    input_series:
      - {series: 'up{job="pgregent",scope="shop",instance="a:8008"}', values: '1x180'}
      - {series: 'up{job="pgregent",scope="shop",instance="b:8008"}', values: '1x180'}
      - {series: 'patroni_postgres_running{scope="shop",name="a"}', values: '1x180'}
      - {series: 'patroni_postgres_running{scope="shop",name="b"}', values: '1x180'}
      # The old leader is scraped before the change, the new one after it.
      - {series: 'patroni_primary{scope="shop",name="a"}', values: '1x61 0x118'}
      - {series: 'patroni_primary{scope="shop",name="b"}', values: '0x59 1x120'}
      - {series: 'patroni_postgres_state{scope="shop",name="a"}', values: '5x180'}
      - {series: 'patroni_postgres_state{scope="shop",name="b"}', values: '5x180'}
      - {series: 'patroni_standby_leader{scope="shop",name="a"}', values: '0x180'}
      - {series: 'patroni_standby_leader{scope="shop",name="b"}', values: '0x180'}
      - {series: 'patroni_postgres_timeline{scope="shop",name="a"}', values: '1x61 2x118'}
      - {series: 'patroni_postgres_timeline{scope="shop",name="b"}', values: '1x59 2x120'}
      - {series: 'patroni_is_paused{scope="shop",name="a"}', values: '0x180'}
      - {series: 'patroni_pending_restart{scope="shop",name="a"}', values: '0x180'}
      - {series: 'pgregent_fences_total{scope="shop",name="a"}', values: '3x180'}
      - {series: 'pgregent_lease_renewals_late_total{scope="shop",name="a"}', values: '7x180'}
      - {series: 'pgregent_replay_lag_bytes{scope="shop",name="b"}', values: '5000000x60 _x120'}
      - {series: 'patroni_dcs_last_seen{scope="shop",name="a"}', values: '1+10x180'}
    alert_rule_test:
      - eval_time: 9m
        alertname: PgregentLeaderChanged
      - eval_time: 11m
        alertname: PgregentLeaderChanged
        exp_alerts:
          - exp_labels: {severity: info, scope: shop}
            exp_annotations: {summary: 'shop has a new leader, and no failover is recorded'}
      - eval_time: 16m
        alertname: PgregentLeaderChanged
    promql_expr_test:
      # Nothing else in the whole half hour.
      - expr: count(count_over_time(ALERTS{alertstate="firing",alertname!="PgregentLeaderChanged"}[30m]))
        eval_time: 30m

  - name: nobody leads
    interval: 10s
    input_series:
      - {series: 'up{job="pgregent",scope="shop",instance="a:8008"}', values: '1x60'}
      - {series: 'patroni_postgres_running{scope="shop",name="a"}', values: '1x60'}
      - {series: 'patroni_primary{scope="shop",name="a"}', values: '1x30 0x30'}
      - {series: 'patroni_standby_leader{scope="shop",name="a"}', values: '0x60'}
      # A standby cluster has one that leads, too.
      - {series: 'up{job="pgregent",scope="far",instance="c:8008"}', values: '1x60'}
      - {series: 'patroni_postgres_running{scope="far",name="c"}', values: '1x60'}
      - {series: 'patroni_primary{scope="far",name="c"}', values: '0x60'}
      - {series: 'patroni_standby_leader{scope="far",name="c"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 5m50s
        alertname: PgregentNoLeader
      - eval_time: 6m20s
        alertname: PgregentNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, scope: shop}
            exp_annotations: {summary: 'shop has no leader: nobody takes writes'}

  - name: the leader's PostgreSQL answers nothing
    interval: 10s
    input_series:
      - {series: 'up{job="pgregent",scope="shop",instance="a:8008"}', values: '1x60'}
      - {series: 'patroni_postgres_running{scope="shop",name="a",instance="a:8008"}', values: '1x30 0x30'}
      - {series: 'patroni_primary{scope="shop",name="a",instance="a:8008"}', values: '1x60'}
      - {series: 'patroni_standby_leader{scope="shop",name="a",instance="a:8008"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 6m20s
        alertname: PgregentNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, scope: shop}
            exp_annotations: {summary: 'shop has no leader: nobody takes writes'}
      - eval_time: 8m20s
        alertname: PgregentMemberMissing
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a, instance: 'a:8008'}
            exp_annotations:
              summary: 'shop: the member at a:8008 is missing, or its PostgreSQL does not answer'

  - name: all members are gone, and with them their metrics
    interval: 10s
    input_series:
      - {series: 'up{job="pgregent",scope="shop",instance="a:8008"}', values: '1x30 0x30'}
      - {series: 'patroni_postgres_running{scope="shop",name="a"}', values: '1x30 stale'}
      - {series: 'patroni_primary{scope="shop",name="a"}', values: '1x30 stale'}
      - {series: 'patroni_standby_leader{scope="shop",name="a"}', values: '0x30 stale'}
    alert_rule_test:
      - eval_time: 6m20s
        alertname: PgregentNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, scope: shop}
            exp_annotations: {summary: 'shop has no leader: nobody takes writes'}
      - eval_time: 8m
        alertname: PgregentMemberMissing
      - eval_time: 8m20s
        alertname: PgregentMemberMissing
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, job: pgregent, instance: 'a:8008'}
            exp_annotations:
              summary: 'shop: the member at a:8008 is missing, or its PostgreSQL does not answer'

  - name: two servers take writes
    interval: 10s
    input_series:
      - {series: 'patroni_primary{scope="shop",name="a"}', values: '1x60'}
      - {series: 'patroni_primary{scope="shop",name="b"}', values: '0x30 1x30'}
      - {series: 'patroni_postgres_state{scope="shop",name="a"}', values: '5x30 -1x30'}
      - {series: 'patroni_postgres_state{scope="shop",name="b"}', values: '5x60'}
      # This one crashed as the leader, and is rewound.
      - {series: 'patroni_primary{scope="far",name="c"}', values: '1x60'}
      - {series: 'patroni_primary{scope="far",name="d"}', values: '0x30 1x30'}
      - {series: 'patroni_postgres_state{scope="far",name="c"}', values: '5x30 14x30'}
      - {series: 'patroni_postgres_state{scope="far",name="d"}', values: '5x60'}
    alert_rule_test:
      - eval_time: 5m20s
        alertname: PgregentTwoLeaders
      - eval_time: 5m30s
        alertname: PgregentTwoLeaders
        exp_alerts:
          - exp_labels: {severity: critical, scope: shop}
            exp_annotations: {summary: 'shop has 2 PostgreSQL servers that take writes'}

  - name: a replica falls behind
    interval: 10s
    input_series:
      - {series: 'pgregent_replay_lag_bytes{scope="shop",name="b"}', values: '0x30 209715200x60'}
      # This one catches up.
      - {series: 'pgregent_replay_lag_bytes{scope="shop",name="c"}', values: '0x30 209715200x20 0x40'}
    alert_rule_test:
      - eval_time: 10m
        alertname: PgregentReplicaLags
      - eval_time: 10m20s
        alertname: PgregentReplicaLags
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: b}
            exp_annotations: {summary: 'shop: b is 200MiB behind the leader'}

  - name: after a night without any member the timeline is known again, and nobody was promoted
    interval: 10s
    input_series:
      - {series: 'patroni_postgres_timeline{scope="shop",name="a"}', values: '0x120 4x60'}
    alert_rule_test:
      - eval_time: 22m
        alertname: PgregentLeaderChanged

  - name: a fence, and a late renewal before it
    interval: 10s
    input_series:
      - {series: 'pgregent_fences_total{scope="shop",name="a"}', values: '0x30 1x90'}
      - {series: 'pgregent_lease_renewals_late_total{scope="shop",name="a"}', values: '0x20 1x100'}
    alert_rule_test:
      - eval_time: 5m
        alertname: PgregentFenced
      - eval_time: 5m10s
        alertname: PgregentFenced
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a}
            exp_annotations: {summary: 'shop: PostgreSQL of a was killed, because its lease could not be kept'}
      - eval_time: 3m30s
        alertname: PgregentRenewalLate
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a}
            exp_annotations: {summary: 'shop: the store was slow to renew the lease of a'}
      - eval_time: 16m
        alertname: PgregentFenced

  - name: a voter of the embedded etcd is lost, and a pool is full
    interval: 10s
    input_series:
      - {series: 'pgregent_etcd_voters{scope="shop",name="a"}', values: '3x60'}
      - {series: 'pgregent_etcd_voters_up{scope="shop",name="a"}', values: '3x5 2x60'}
      - {series: 'pgregent_pooler_longest_wait_seconds{scope="shop",name="a",pool="write"}', values: '0x5 10+10x60'}
    alert_rule_test:
      - eval_time: 3m
        alertname: PgregentEtcdVoterDown
      - eval_time: 5m
        alertname: PgregentEtcdVoterDown
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop}
            exp_annotations: {summary: 'shop: a voting node of the embedded etcd is down'}
      - eval_time: 1m30s
        alertname: PgregentPoolerClientsWait
      - eval_time: 3m
        alertname: PgregentPoolerClientsWait
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a, pool: write}
            exp_annotations: {summary: "shop: clients wait at the pooler's write port on a"}

  - name: a WAL volume fills, and slots retain WAL with a budget (a) and without one (b)
    interval: 10s
    input_series:
      - {series: 'pgregent_wal_volume_low{scope="shop",name="b"}', values: '0x5 1x60'}
      - {series: 'pgregent_slot_wal_budget_bytes{scope="shop",name="a"}', values: '1073741824x60'}
      - {series: 'pgregent_slot_wal_budget_bytes{scope="shop",name="b"}', values: '0x60'}
      - {series: 'pgregent_wal_volume_free_bytes{scope="shop",name="b"}', values: '500000000x60'}
      - {series: 'pgregent_wal_recycled_bytes{scope="shop",name="b"}', values: '200000000x60'}
      - {series: 'pgregent_slot_retained_wal_bytes{scope="shop",name="a",slot="cdc"}', values: '629145600x60'}
      - {series: 'pgregent_slot_retained_wal_bytes{scope="shop",name="a",slot="b"}', values: '500000000x60'}
      - {series: 'pgregent_slot_retained_wal_bytes{scope="shop",name="b",slot="cdc"}', values: '629145600x60'}
      - {series: 'pgregent_slot_retained_wal_bytes{scope="shop",name="b",slot="c"}', values: '838860800x60'}
    alert_rule_test:
      - eval_time: 1m30s
        alertname: PgregentWalVolumeLow
      - eval_time: 3m
        alertname: PgregentWalVolumeLow
        exp_alerts:
          - exp_labels: {severity: critical, scope: shop, name: b}
            exp_annotations: {summary: 'shop: the WAL volume of b is nearly full'}
      - eval_time: 6m
        alertname: PgregentSlotRetainsWal
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a, slot: cdc}
            exp_annotations: {summary: 'shop: slot cdc retains 600MiB of WAL on a'}
          - exp_labels: {severity: warning, scope: shop, name: b, slot: c}
            exp_annotations: {summary: 'shop: slot c retains 800MiB of WAL on b'}

  - name: archiving fails, and the last backup is too old
    interval: 10s
    input_series:
      - {series: 'pgregent_condition{scope="shop",name="a",condition="archiving_fails"}', values: '1x120'}
      - {series: 'pgregent_condition{scope="shop",name="a",condition="backup_too_old"}', values: '1x120'}
    alert_rule_test:
      - eval_time: 4m
        alertname: PgregentArchivingFails
      - eval_time: 6m
        alertname: PgregentArchivingFails
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a}
            exp_annotations: {summary: 'shop: a does not archive its WAL'}
      - eval_time: 16m
        alertname: PgregentBackupAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a, condition: backup_too_old}
            exp_annotations: {summary: 'shop: a reports backup_too_old'}

  - name: the store is silent
    interval: 10s
    input_series:
      - {series: 'patroni_dcs_last_seen{scope="shop",name="a"}', values: '1+10x30 301x30'}
    alert_rule_test:
      - eval_time: 6m
        alertname: PgregentStoreSilent
      - eval_time: 7m
        alertname: PgregentStoreSilent
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a}
            exp_annotations: {summary: 'shop: a has not heard of the store for 1m 59s'}

  - name: conditions of each level, and a member of 0.3.0 (old) that only counts them
    interval: 10s
    input_series:
      - {series: 'pgregent_condition_level{scope="shop",name="a",condition="commits_wait"}', values: '2x60'}
      - {series: 'pgregent_condition_level{scope="shop",name="a",condition="of_a_later_release"}', values: '1x60'}
      - {series: 'pgregent_condition_level{scope="shop",name="a",condition="backup_too_old"}', values: '1x60'}
      - {series: 'pgregent_condition_level{scope="shop",name="a",condition="restart_pending"}', values: '0x60'}
      - {series: 'pgregent_conditions{scope="shop",name="a",level="critical"}', values: '1x60'}
      - {series: 'pgregent_conditions{scope="shop",name="a",level="warning"}', values: '2x60'}
      - {series: 'pgregent_conditions{scope="shop",name="old",level="critical"}', values: '0x60'}
      - {series: 'pgregent_conditions{scope="shop",name="old",level="warning"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 20s
        alertname: PgregentCriticalCondition
      - eval_time: 40s
        alertname: PgregentCriticalCondition
        exp_alerts:
          - exp_labels: {severity: critical, scope: shop, name: a, condition: commits_wait}
            exp_annotations: {summary: 'shop: a reports commits_wait; run pgregentctl why'}
      - eval_time: 2m
        alertname: PgregentWarningCondition
      - eval_time: 4m
        alertname: PgregentWarningCondition
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a, condition: of_a_later_release}
            exp_annotations: {summary: 'shop: a reports of_a_later_release; run pgregentctl why'}
          - exp_labels: {severity: warning, scope: shop, name: old, level: warning}
            exp_annotations: {summary: 'shop: old reports a warning; run pgregentctl why'}

  - name: some clients cannot write and no replica could take over, while a standby cluster (far) is healthy
    interval: 10s
    input_series:
      - {series: 'pgregent_status_writes{scope="shop",name="a"}', values: '0.5x60'}
      - {series: 'pgregent_status_failover{scope="shop",name="a"}', values: '0x60'}
      - {series: 'patroni_primary{scope="shop",name="a"}', values: '1x60'}
      - {series: 'patroni_standby_leader{scope="shop",name="a"}', values: '0x60'}
      - {series: 'patroni_is_paused{scope="shop",name="a"}', values: '0x40 1x20'}
      - {series: 'pgregent_status_writes{scope="far",name="a"}', values: '0x60'}
      - {series: 'pgregent_status_failover{scope="far",name="a"}', values: '1x60'}
      - {series: 'patroni_primary{scope="far",name="a"}', values: '0x60'}
      - {series: 'patroni_standby_leader{scope="far",name="a"}', values: '1x60'}
      - {series: 'patroni_is_paused{scope="far",name="a"}', values: '0x60'}
    alert_rule_test:
      - eval_time: 2m
        alertname: PgregentWritesFail
        exp_alerts:
          - exp_labels: {severity: critical, scope: shop, name: a}
            exp_annotations: {summary: 'shop: some clients cannot write, or that is unknown; run pgregentctl status'}
      - eval_time: 6m
        alertname: PgregentNoFailover
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop, name: a}
            exp_annotations: {summary: 'shop may not survive the loss of its leader a; run pgregentctl status'}
      - eval_time: 8m
        alertname: PgregentNoFailover

  - name: a failover after 10 minutes, and a switchover 8 minutes later
    interval: 10s
    input_series:
      - {series: 'patroni_postgres_timeline{scope="shop",name="b"}', values: '1x59 2x47 3x72'}
      - {series: 'pgregent_last_failover_timestamp_seconds{scope="shop",name="b"}', values: '0x59 600x120'}
      - {series: 'pgregent_last_switchover_timestamp_seconds{scope="shop",name="b"}', values: '0x107 1080x72'}
    alert_rule_test:
      - eval_time: 9m
        alertname: PgregentFailover
      - eval_time: 11m
        alertname: PgregentFailover
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop}
            exp_annotations: {summary: 'shop had a failover; pgregentctl why shows the cause'}
      - eval_time: 11m
        alertname: PgregentLeaderChanged
      - eval_time: 19m
        alertname: PgregentLeaderChanged
        exp_alerts:
          - exp_labels: {severity: info, scope: shop}
            exp_annotations: {summary: 'shop has a new leader, and no failover is recorded'}
      - eval_time: 21m
        alertname: PgregentFailover

# What to do about each: docs/reference/monitoring.md. The numbers fit ttl 30 and a scrape every 10 s; alerts-test.yml tries them all.
groups:
  - name: pgregent
    rules:
      # A takeover after the loss of a node needs up to one ttl. After two it has not worked.
      - alert: PgregentNoLeader
        expr: >-
          group by (scope) (up{job="pgregent"})
          unless on (scope) (patroni_primary + patroni_standby_leader) * patroni_postgres_running == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }} has no leader: nobody takes writes"

      # For up to 15 s after a change of the leader, the last sample of the old one still counts. A state above 5 means that PostgreSQL does
      # not run, and -1 that it does not answer: it may write all the same.
      - alert: PgregentTwoLeaders
        expr: count by (scope) (patroni_primary == 1 and patroni_postgres_state <= 5) > 1
        for: 20s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }} has {{ $value }} PostgreSQL servers that take writes"

      # The next two rules cover every condition of docs/reference/events.md, also those of later releases. A member of a release before
      # 0.4.0 only counts its conditions.
      - alert: PgregentCriticalCondition
        expr: >-
          pgregent_condition_level == 2
          or (pgregent_conditions{level="critical"} > 0 unless ignoring (level, condition) pgregent_condition_level)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.scope }}: {{ $labels.name }} reports {{ or $labels.condition "a critical condition" }}; run pgregentctl why'

      # Archiving and backups have their own rules below, which wait longer.
      - alert: PgregentWarningCondition
        expr: >-
          pgregent_condition_level{condition!~"archiving_fails|archiving_stalls|backup_.*"} == 1
          or (pgregent_conditions{level="warning"} > 0 unless ignoring (level, condition) pgregent_condition_level)
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.scope }}: {{ $labels.name }} reports {{ or $labels.condition "a warning" }}; run pgregentctl why'

      # The line Writes of pgregentctl status. Only the primary is asked, because a replica that is cut off cannot know.
      - alert: PgregentWritesFail
        expr: pgregent_status_writes < 1 and patroni_primary == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: {{ if eq $value 0.0 }}no client can write{{ else }}some clients cannot write, or that is unknown{{ end }}; run pgregentctl status"

      # The line Failover. Maintenance mode has its own rule.
      - alert: PgregentNoFailover
        expr: pgregent_status_failover < 1 and patroni_primary + patroni_standby_leader == 1 and patroni_is_paused == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }} may not survive the loss of its leader {{ $labels.name }}; run pgregentctl status"

      # The service of a member and its PostgreSQL restart in less.
      - alert: PgregentMemberMissing
        expr: up{job="pgregent"} == 0 or patroni_postgres_running == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the member at {{ $labels.instance }} is missing, or its PostgreSQL does not answer"

      # 100 MB are six WAL files. A replica that was merely busy has replayed them within 5 minutes.
      - alert: PgregentReplicaLags
        expr: pgregent_replay_lag_bytes > 100e6
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} is {{ $value | humanize1024 }}B behind the leader"

      # With one voter of three down, the loss of another node stops all writes.
      - alert: PgregentEtcdVoterDown
        expr: max by (scope) (pgregent_etcd_voters - pgregent_etcd_voters_up) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: a voting node of the embedded etcd is down"

      - alert: PgregentPoolerClientsWait
        expr: pgregent_pooler_longest_wait_seconds >= 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: clients wait at the pooler's {{ $labels.pool }} port on {{ $labels.name }}"

      # The member judges by the space left and the fill rate: docs/reference/disk-space.md.
      - alert: PgregentWalVolumeLow
        expr: pgregent_wal_volume_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.scope }}: the WAL volume of {{ $labels.name }} is nearly full"

      # The slot has used half of what it can get: of the budget if there is one, or of the volume.
      - alert: PgregentSlotRetainsWal
        expr: >-
          pgregent_slot_retained_wal_bytes > ignoring (slot) group_left () (pgregent_slot_wal_budget_bytes > 0) / 2
          or pgregent_slot_retained_wal_bytes > ignoring (slot) group_left () (pgregent_wal_volume_free_bytes + pgregent_wal_recycled_bytes)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: slot {{ $labels.slot }} retains {{ $value | humanize1024 }}B of WAL on {{ $labels.name }}"

      - alert: PgregentFailover
        expr: time() - max by (scope) (pgregent_last_failover_timestamp_seconds > 0) < 600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }} had a failover; pgregentctl why shows the cause"

      # Every promotion makes a new timeline. Members that do not know theirs say 0. Patroni does not record whether it was a failover.
      - alert: PgregentLeaderChanged
        expr: >-
          max by (scope) (patroni_postgres_timeline)
          > (max by (scope) (max_over_time(patroni_postgres_timeline[10m] offset 5m)) > 0)
          unless on (scope) time() - (pgregent_last_failover_timestamp_seconds > pgregent_last_switchover_timestamp_seconds) < 600
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }} has a new leader, and no failover is recorded"

      - alert: PgregentFenced
        expr: increase(pgregent_fences_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: PostgreSQL of {{ $labels.name }} was killed, because its lease could not be kept"

      # Late is a sixth of the ttl. The leader gives up when renewals stay without an answer for about half of it.
      - alert: PgregentRenewalLate
        expr: increase(pgregent_lease_renewals_late_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: the store was slow to renew the lease of {{ $labels.name }}"

      # Two leases long. Clocks of the nodes may differ by some seconds.
      - alert: PgregentStoreSilent
        expr: time() - (patroni_dcs_last_seen > 0) > 60
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} has not heard of the store for {{ $value | humanizeDuration }}"

      - alert: PgregentArchivingFails
        expr: max by (scope, name) (pgregent_condition{condition=~"archiving_fails|archiving_stalls"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} does not archive its WAL"

      # The limit for the age is the setting backup.max_age.
      - alert: PgregentBackupAtRisk
        expr: max by (scope, name, condition) (pgregent_condition{condition=~"backup_.*"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: {{ $labels.name }} reports {{ $labels.condition }}"

      # The metric is 0 until the first verification, which may take hours.
      - alert: PgregentBackupNotVerified
        expr: |
          max by (scope) (time() - pgregent_backup_verified_timestamp_seconds - pgregent_backup_verify_interval_seconds
            and pgregent_backup_verify_interval_seconds > 0) > 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }}: no backup was restored within backup.verify_interval"

      # Longer than most maintenance.
      - alert: PgregentPaused
        expr: max by (scope) (patroni_is_paused) == 1
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.scope }} is in maintenance mode: nobody takes over"

      # Time to wait for a quiet hour.
      - alert: PgregentPendingRestart
        expr: patroni_pending_restart == 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.scope }}: a changed setting waits for a restart of {{ $labels.name }}"

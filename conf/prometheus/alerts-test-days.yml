# What takes hours, in longer steps: promtool test rules conf/prometheus/alerts-test-days.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: maintenance mode and a pending restart are forgotten
    interval: 1m
    input_series:
      - {series: 'patroni_is_paused{scope="shop",name="a"}', values: '1x1500'}
      - {series: 'patroni_is_paused{scope="shop",name="b"}', values: '1x1500'}
      - {series: 'patroni_pending_restart{scope="shop",name="a"}', values: '1x1500'}
    alert_rule_test:
      - eval_time: 1h59m
        alertname: PgregentPaused
      - eval_time: 2h1m
        alertname: PgregentPaused
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop}
            exp_annotations: {summary: 'shop is in maintenance mode: nobody takes over'}
      - eval_time: 23h59m
        alertname: PgregentPendingRestart
      - eval_time: 24h1m
        alertname: PgregentPendingRestart
        exp_alerts:
          - exp_labels: {severity: info, scope: shop, name: a}
            exp_annotations: {summary: 'shop: a changed setting waits for a restart of a'}

  - name: a verification is overdue, and another cluster has none
    interval: 1m
    input_series:
      - {series: 'pgregent_backup_verified_timestamp_seconds{scope="shop",name="a"}', values: '60x1600'}
      - {series: 'pgregent_backup_verify_interval_seconds{scope="shop",name="a"}', values: '3600x1600'}
      - {series: 'pgregent_backup_verified_timestamp_seconds{scope="off",name="a"}', values: '0x1600'}
      - {series: 'pgregent_backup_verify_interval_seconds{scope="off",name="a"}', values: '0x1600'}
    alert_rule_test:
      - eval_time: 24h30m
        alertname: PgregentBackupNotVerified
      - eval_time: 26h
        alertname: PgregentBackupNotVerified
        exp_alerts:
          - exp_labels: {severity: warning, scope: shop}
            exp_annotations: {summary: 'shop: no backup was restored within backup.verify_interval'}

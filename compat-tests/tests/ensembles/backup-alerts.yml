# Cases for `promtool test rules`.
rule_files: [../../../docs/monitoring/backup-alerts.yml]
evaluation_interval: 5m
tests:
  - name: a daily timer, and one that has never elapsed
    interval: 5m
    input_series:
      - {series: 'node_systemd_unit_state{instance="a",name="zookeeper-backup.timer",state="active"}', values: 1+0x600}
      - {series: 'node_systemd_unit_state{instance="a",name="zookeeper-backup.service",state="failed"}', values: 0+0x600}
      - {series: 'node_systemd_timer_last_trigger_seconds{instance="a",name="zookeeper-backup.timer"}', values: 1+0x293 88200+0x300}
      - {series: 'node_systemd_timer_last_trigger_seconds{instance="b",name="zookeeper-backup.timer"}', values: 0+0x600}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[48h])', eval_time: 48h, exp_samples: []}

  - name: a failed unit, and a timer that has stopped elapsing
    interval: 5m
    input_series:
      - {series: 'node_systemd_unit_state{instance="a",name="zookeeper-backup.timer",state="active"}', values: 1+0x400}
      - {series: 'node_systemd_unit_state{instance="a",name="zookeeper-backup.service",state="failed"}', values: 1+0x400}
      - {series: 'node_systemd_timer_last_trigger_seconds{instance="a",name="zookeeper-backup.timer"}', values: 1+0x400}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 28h
        exp_samples:
          - {labels: '{alertname="ZooKeeperBackupFailed"}', value: 1}
          - {labels: '{alertname="ZooKeeperBackupStale"}', value: 1}

  - name: a timer that was stopped
    interval: 5m
    input_series:
      - {series: 'node_systemd_unit_state{instance="a",name="zookeeper-backup.timer",state="active"}', values: 1+0x10 stale}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="ZooKeeperBackupTimerMissing"}', value: 1}

# Alerting rules for the packaged backup timer. They need the Prometheus node exporter with --collector.systemd.
groups:
  - name: zookeeper-backup
    rules:
      - alert: ZooKeeperBackupFailed
        expr: node_systemd_unit_state{name="zookeeper-backup.service",state="failed"} == 1
        labels: {severity: warning}
        annotations:
          summary: "The last backup on {{ $labels.instance }} failed: see journalctl -u zookeeper-backup"

      # The limit suits the daily schedule. A timer that has never elapsed reports 0.
      - alert: ZooKeeperBackupStale
        expr: time() - (node_systemd_timer_last_trigger_seconds{name="zookeeper-backup.timer"} > 0) > 26 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The backup timer on {{ $labels.instance }} has not run for over a day"

      # A stopped timer has no series.
      - alert: ZooKeeperBackupTimerMissing
        expr: absent(node_systemd_unit_state{name="zookeeper-backup.timer",state="active"} == 1)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No host has an active backup timer, or the systemd collector is disabled"

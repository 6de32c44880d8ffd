# Cases for `promtool test rules`.
rule_files: [../../../docs/monitoring/alerts.yml]
tests:
  - name: rolling restarts
    interval: 1m
    input_series:
      - {series: 'election_time_count{job="zookeeper",instance="a"}', values: 1+1x6}
      - {series: 'process_start_time_seconds{job="zookeeper",instance="b"}', values: 1 2 2 3 3 4 4}
      - {series: 'process_start_time_seconds{job="zookeeper",instance="c"}', values: 1 1 2 2 3 3 4}
    promql_expr_test:
      - expr: sum by (alertname) (ALERTS{severity="warning"})
        eval_time: 6m
        exp_samples: []
  - name: elections without restarts
    interval: 1m
    input_series:
      - {series: 'election_time_count{job="zookeeper",instance="a"}', values: 1+1x6}
      - {series: 'process_start_time_seconds{job="zookeeper",instance="b"}', values: 1x6}
      - {series: 'process_start_time_seconds{job="zookeeper",instance="c"}', values: 1x6}
    promql_expr_test:
      - expr: sum by (alertname) (ALERTS{severity="warning"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="ZooKeeperOftenElects"}', value: 1}]
  - name: no process metrics
    interval: 1m
    input_series:
      - {series: 'election_time_count{job="zookeeper",instance="a"}', values: 1+1x6}
    promql_expr_test:
      - expr: sum by (alertname) (ALERTS{severity="warning"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="ZooKeeperOftenElects"}', value: 1}]
  - name: a crash loop
    interval: 1m
    input_series:
      - {series: 'election_time_count{job="zookeeper",instance="a"}', values: 1+1x6}
      - {series: 'process_start_time_seconds{job="zookeeper",instance="b"}', values: 1+1x6}
    promql_expr_test:
      - expr: sum by (alertname) (ALERTS{severity="warning"})
        eval_time: 6m
        exp_samples: [{labels: '{alertname="ZooKeeperFrequentRestarts"}', value: 1}]

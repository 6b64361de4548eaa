# As alerts.test.yml, for what takes weeks: it is looked at once an hour.
rule_files: [../../../packaging/share/prometheus/blocktree.rules.yml]
evaluation_interval: 1h
tests:
  - name: An upgrade that is not finished, and a store that was not verified for long, are remarks.
    interval: 1h
    input_series:
      - {series: 'blocktree_node_info{instance="a", domain="d", process="/a"}', values: "1x800"}
      - {series: 'blocktree_node_info{instance="b", domain="d", process="/b"}', values: "1x800"}
      - {series: 'blocktree_node_info{instance="c", domain="e", process="/c"}', values: "1x800"}
      - {series: 'blocktree_build_info{instance="a", version="1.0.0"}', values: "1x800"}
      - {series: 'blocktree_build_info{instance="b", version="1.1.0"}', values: "1x800"}
      - {series: 'blocktree_build_info{instance="c", version="1.0.0"}', values: "1x800"}
      - {series: 'blocktree_scrub_last_end_time_seconds{instance="a"}', values: "3600x800"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", severity="info"})
        eval_time: 750h
        exp_samples:
          - {labels: '{alertname="BlocktreeReleasesDiffer"}', value: 1}
          - {labels: '{alertname="BlocktreeNotVerified"}', value: 1}

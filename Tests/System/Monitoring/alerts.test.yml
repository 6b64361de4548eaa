# Checks which alerts fire in a domain: `promtool test rules` runs this. Time begins at 0, in 1970.
rule_files: [../../../packaging/share/prometheus/blocktree.rules.yml]
evaluation_interval: 1m
tests:
  - name: Nothing fires while all is well, one process is started again, and another leads.
    interval: 1m
    input_series:
      - {series: 'up{job="blocktree", instance="a"}', values: "1x60 0x2 1x120"}
      - {series: 'blocktree_node_info{instance="a", domain="d", process="/a"}', values: "1x180"}
      - {series: 'blocktree_build_info{instance="a", version="1.0.0"}', values: "1x180"}
      - {series: 'blocktree_certificate_end_time_seconds{instance="a"}', values: "86400x180"}
      - {series: 'blocktree_certificate_renew_time_seconds{instance="a"}', values: "57600x180"}
      - {series: 'blocktree_clock_time_seconds{instance="a"}', values: "1+60x180"}
      - {series: 'blocktree_cluster_has_leader{instance="a"}', values: "1x60 0 1x120"}
      - {series: 'blocktree_cluster_is_writable{instance="a"}', values: "1x180"}
      - {series: 'blocktree_cluster_leader_changes_total{instance="a"}', values: "1x60 2x120"}
      - {series: 'blocktree_cluster_member_silence_seconds{instance="a", process="/b"}', values: "0x60 90x2 0x120"}
      - {series: 'blocktree_cluster_member_lag_entries{instance="a", process="/b"}', values: "0x60 5000x2 0x120"}
      - {series: 'blocktree_cluster_membership_pending{instance="a"}', values: "0x60 1x2 0x120"}
      - {series: 'blocktree_store_up{instance="a"}', values: "1x180"}
      - {series: 'blocktree_store_free_bytes{instance="a"}', values: "100000000000x180"}
      - {series: 'blocktree_store_allocated_bytes{instance="a"}', values: "100000000000x180"}
      - {series: 'blocktree_store_checkpoint_failing{instance="a"}', values: "0x180"}
      - {series: 'blocktree_scrub_damaged{instance="a"}', values: "0x180"}
      - {series: 'blocktree_scrub_last_end_time_seconds{instance="a"}', values: "0x180"}
      - {series: 'blocktree_calls_total{instance="a", method="m", status="NOT_FOUND"}', values: "0+9x180"}
      - {series: 'blocktree_backup_late_time_seconds{path="/", target="t"}', values: "176400x180"}
      - {series: 'blocktree_backup_trial_late_time_seconds{path="/", target="t"}', values: "5000000x180"}
      - {series: 'blocktree_backup_damaged{path="/", target="t"}', values: "0x180"}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 1h}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 65m}
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 2h}
  - name: A process that is gone is missed by Prometheus and by its leader, and what it does not get counts.
    interval: 1m
    input_series:
      - {series: 'up{job="blocktree", instance="b"}', values: "0x60"}
      - {series: 'blocktree_cluster_member_silence_seconds{instance="a", process="/b"}', values: "0+60x60"}
      - {series: 'blocktree_cluster_member_lag_entries{instance="a", process="/b"}', values: "2000+100x60"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="BlocktreeMemberLags"}', value: 1}
          - {labels: '{alertname="BlocktreeMemberSilent"}', value: 1}
          - {labels: '{alertname="BlocktreeProcessDown"}', value: 1}
  - name: What is lost or stands still is critical.
    interval: 1m
    input_series:
      - {series: 'blocktree_cluster_has_leader{instance="a"}', values: "0x60"}
      - {series: 'blocktree_store_up{instance="b"}', values: "0x60"}
      - {series: 'blocktree_scrub_damaged{instance="c"}', values: "3x60"}
      - {series: 'blocktree_cluster_is_writable{instance="d"}', values: "0x60"}
      - {series: 'blocktree_store_free_bytes{instance="e"}', values: "0x60"}
      - {series: 'blocktree_store_allocated_bytes{instance="e"}', values: "100000000000x60"}
      - {series: 'blocktree_store_used_bytes{instance="e"}', values: "99999000000x60"}
      - {series: 'blocktree_store_free_bytes{instance="has room of removed files"}', values: "0x60"}
      - {series: 'blocktree_store_allocated_bytes{instance="has room of removed files"}', values: "100000000000x60"}
      - {series: 'blocktree_store_used_bytes{instance="has room of removed files"}', values: "50000000000x60"}
      - {series: 'blocktree_certificate_end_time_seconds{instance="f"}', values: "500000x60"}
      - {series: 'blocktree_certificate_renew_time_seconds{instance="f"}', values: "0x60"}
      - {series: 'blocktree_backup_damaged{path="/", target="t"}', values: "1x60"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="BlocktreeNoLeader"}', value: 1}
          - {labels: '{alertname="BlocktreeStoreFailed"}', value: 1}
          - {labels: '{alertname="BlocktreeDataDamaged"}', value: 1}
          - {labels: '{alertname="BlocktreeDiskFull"}', value: 2}
          - {labels: '{alertname="BlocktreeCertificateEndsSoon"}', value: 1}
          - {labels: '{alertname="BlocktreeBackupDamaged"}', value: 1}
  - name: What will not work for long is a warning.
    interval: 1m
    input_series:
      - {series: 'blocktree_store_free_bytes{instance="a"}', values: "900000000x200"}
      - {series: 'blocktree_store_free_bytes{instance="b"}', values: "100000000000-100000000x200"}
      - {series: 'blocktree_store_allocated_bytes{instance="b"}', values: "100000000000x200"}
      - {series: 'blocktree_store_free_bytes{instance="c"}', values: "4000000000x200"}
      - {series: 'blocktree_store_allocated_bytes{instance="c"}', values: "100000000000x200"}
      - {series: 'blocktree_store_checkpoint_failing{instance="a"}', values: "1x200"}
      - {series: 'blocktree_calls_total{instance="a", method="m", status="INTERNAL"}', values: "0+1x200"}
      - {series: 'blocktree_cluster_leader_changes_total{instance="a"}', values: "0+1x200"}
      - {series: 'blocktree_cluster_membership_pending{instance="a"}', values: "1x200"}
      - {series: 'blocktree_certificate_end_time_seconds{instance="a"}', values: "2000000x200"}
      - {series: 'blocktree_certificate_renew_time_seconds{instance="a"}', values: "60x200"}
      - {series: 'blocktree_clock_time_seconds{instance="a"}', values: "90+60x200"}
      - {series: 'blocktree_clock_time_seconds{instance="b"}', values: "1+60x200"}
      - {series: 'blocktree_backup_late_time_seconds{path="/", target="t"}', values: "60x200"}
      - {series: 'blocktree_backup_trial_late_time_seconds{path="/", target="t"}', values: "60x200"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", severity="warning"})
        eval_time: 3h
        exp_samples:
          - {labels: '{alertname="BlocktreeDiskNearlyFull"}', value: 2}
          - {labels: '{alertname="BlocktreeDiskFillsUp"}', value: 1}
          - {labels: '{alertname="BlocktreeCheckpointFails"}', value: 1}
          - {labels: '{alertname="BlocktreeCallsFail"}', value: 1}
          - {labels: '{alertname="BlocktreeLeaderChanges"}', value: 1}
          - {labels: '{alertname="BlocktreeMembershipPending"}', value: 1}
          - {labels: '{alertname="BlocktreeCertificateEnds"}', value: 1}
          - {labels: '{alertname="BlocktreeClockWrong"}', value: 1}
          - {labels: '{alertname="BlocktreeBackupLate"}', value: 1}
          - {labels: '{alertname="BlocktreeBackupUnproved"}', value: 1}
  - name: The first damaged read fires, though its series begins with it, and only for a while.
    interval: 1m
    input_series:
      - {series: 'blocktree_calls_total{instance="a", method="m", status="DATA_LOSS"}', values: "_x30 1x90"}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname="BlocktreeCallsFail"})
        eval_time: 35m
        exp_samples:
          - {labels: '{alertname="BlocktreeCallsFail"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname="BlocktreeCallsFail"})
        eval_time: 60m
  - name: Lasting overload fires, but a burst, a few waiting calls and a few dropped ones do not.
    interval: 1m
    input_series:
      - {series: 'blocktree_calls_waiting{instance="waits", kind="read"}', values: "40x30"}
      - {series: 'blocktree_calls_waiting{instance="waits", kind="upload"}', values: "40x30"}
      - {series: 'blocktree_calls_dropped_total{instance="drops", kind="change"}', values: "0+60x30"}
      - {series: 'blocktree_calls_waiting{instance="burst", kind="read"}', values: "0x14 900x1 0x13"}
      - {series: 'blocktree_calls_dropped_total{instance="burst", kind="read"}', values: "0x14 5000x15"}
      - {series: 'blocktree_calls_waiting{instance="few", kind="upload"}', values: "20x30"}
      - {series: 'blocktree_calls_dropped_total{instance="few", kind="read"}', values: "0+2x30"}
    promql_expr_test:
      - expr: count by (instance) (count_over_time(ALERTS{alertstate="firing", alertname="BlocktreeOverloaded"}[30m]))
        eval_time: 30m
        exp_samples:
          - {labels: '{instance="waits"}', value: 1}
          - {labels: '{instance="drops"}', value: 1}

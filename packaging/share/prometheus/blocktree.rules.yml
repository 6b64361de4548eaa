# Alerts for the metrics of Blocktree nodes, for `rule_files` of Prometheus. None fires for a node that just
# starts again. `manual` names the page that helps, and `btrpc doctor` says what to do now.
#
# The job that reads the metrics is called "blocktree". Alerts for backups need what `btrpc backup run --metrics`
# writes.
groups:
  - name: blocktree
    rules:
      - alert: BlocktreeNoLeader
        expr: blocktree_cluster_has_leader == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} knows no leader: its cluster can be neither read nor changed."
          manual: docs/clusters.md#cluster-status
      - alert: BlocktreeStoreFailed
        expr: blocktree_store_up == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The store of {{ $labels.instance }} has failed, and the node refuses all calls."
          manual: docs/recovery.md#one-node-is-bad
      - alert: BlocktreeDataDamaged
        expr: blocktree_scrub_damaged > 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} places on the disk of {{ $labels.instance }} are damaged, and could not be repaired."
          manual: docs/recovery.md#damaged-data
      - alert: BlocktreeDiskFull
        # The room of removed files is used again, and does not count as free.
        expr: >-
          blocktree_cluster_is_writable == 0
          or (blocktree_store_free_bytes == 0
          and blocktree_store_allocated_bytes - blocktree_store_used_bytes < 67108864)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full."
          manual: docs/disks.md#a-full-disk
      - alert: BlocktreeCertificateEndsSoon
        expr: >-
          blocktree_certificate_end_time_seconds - time() < 7 * 86400
          and time() > blocktree_certificate_renew_time_seconds
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within a week. Other nodes and clients will then refuse it."
          manual: docs/operating.md#renew-certificates
      - alert: BlocktreeBackupDamaged
        expr: blocktree_backup_damaged == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backups of {{ $labels.path }} at {{ $labels.target }} are damaged, or their trial failed."
          manual: docs/backups.md#when-a-backup-fails
      - alert: BlocktreeProcessDown
        expr: up{job="blocktree"} == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          manual: docs/clusters.md#node-failure
      - alert: BlocktreeMemberSilent
        expr: blocktree_cluster_member_silence_seconds > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader has not heard from {{ $labels.process }} for {{ $value | humanizeDuration }}."
          manual: docs/clusters.md#node-failure
      - alert: BlocktreeMemberLags
        expr: min_over_time(blocktree_cluster_member_lag_entries[10m]) > 1000
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.process }} is {{ $value }} log entries behind, and does not catch up."
          manual: docs/clusters.md#cluster-status
      - alert: BlocktreeDiskNearlyFull
        expr: >-
          blocktree_store_free_bytes < 1073741824
          or blocktree_store_free_bytes / (blocktree_store_free_bytes + blocktree_store_allocated_bytes) < 0.05
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full."
          manual: docs/disks.md#a-full-disk
      - alert: BlocktreeDiskFillsUp
        expr: predict_linear(blocktree_store_free_bytes[6h], 86400) < 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "At this rate, the disk of {{ $labels.instance }} will be full within a day."
          manual: docs/disks.md#a-full-disk
      - alert: BlocktreeCheckpointFails
        expr: blocktree_store_checkpoint_failing == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write its checkpoints, and its log grows."
          manual: docs/disks.md#a-full-disk
      - alert: BlocktreeCallsFail
        # A series begins with its first failure, in which increase() sees none.
        expr: >-
          sum by (instance, method, status) (
          increase(blocktree_calls_total{status=~"INTERNAL|DATA_LOSS"}[15m]) > 0
          or (blocktree_calls_total{status=~"INTERNAL|DATA_LOSS"}
          unless blocktree_calls_total{status=~"INTERNAL|DATA_LOSS"} offset 15m)
          ) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} answers {{ $labels.method }} with {{ $labels.status }}; for details, see its log."
          manual: docs/recovery.md#damaged-data
      - alert: BlocktreeOverloaded
        expr: >-
          sum by (instance) (avg_over_time(blocktree_calls_waiting[5m])) >= 64
          or sum by (instance) (rate(blocktree_calls_dropped_total[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is overloaded: many calls wait, or time out before their turn."
          manual: docs/operating.md#an-overloaded-node
      - alert: BlocktreeLeaderChanges
        expr: increase(blocktree_cluster_leader_changes_total[1h]) > 6
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} changes of the leader within an hour."
          manual: docs/clusters.md#the-leader-changes-often
      - alert: BlocktreeCertificateEnds
        expr: time() > blocktree_certificate_renew_time_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires soon. Renew it."
          manual: docs/operating.md#renew-certificates
      - alert: BlocktreeClockWrong
        expr: abs(blocktree_clock_time_seconds - timestamp(blocktree_clock_time_seconds)) > 5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from that of Prometheus by {{ $value | humanizeDuration }}."
          manual: docs/operating.md#run-the-doctor
      - alert: BlocktreeBackupLate
        expr: time() > blocktree_backup_late_time_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "No backup of {{ $labels.path }} has been made at {{ $labels.target }} for two periods."
          manual: docs/backups.md#when-a-backup-fails
      - alert: BlocktreeBackupUnproved
        expr: time() > blocktree_backup_trial_late_time_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "No backup of {{ $labels.path }} at {{ $labels.target }} has been restored as a trial for two periods."
          manual: docs/backups.md#when-a-backup-fails
      - alert: BlocktreeMembershipPending
        expr: blocktree_cluster_membership_pending == 1
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "A change of the cluster's members, reported by {{ $labels.instance }}, does not finish."
          manual: docs/clusters.md#remove-or-replace-a-node
      - alert: BlocktreeReleasesDiffer
        expr: >-
          count by (domain) (count by (domain, version)
          (blocktree_build_info * on (instance) group_left (domain) blocktree_node_info)) > 1
        for: 24h
        labels:
          severity: info
        annotations:
          summary: "Nodes of {{ $labels.domain }} have {{ $value }} different releases."
          manual: docs/operating.md#nodes-run-different-releases
      - alert: BlocktreeNotVerified
        expr: time() - (blocktree_scrub_last_end_time_seconds > 0) > 30 * 86400
        for: 1h
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }} has not verified its stored data for a month."
          manual: docs/recovery.md#damaged-data

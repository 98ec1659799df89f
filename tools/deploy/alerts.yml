# Alert rules for Prometheus. They expect the scrape job "palisade".
# See docs/operating/monitoring.md.
groups:
  - name: palisade
    rules:
      - alert: PalisadeNodeDown
        expr: up{job="palisade"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} serves no metrics"
          description: "The node is down, is still opening its logs, or has a shard that hangs. Read its log."

      - alert: PalisadeNodeNotReady
        expr: min without (shard) (palisade_ready) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not serve all of its ranges"
          description: "Its route /readyz and `palisade status` name the reasons."

      - alert: PalisadeClockUntrusted
        expr: min without (shard) (palisade_clock_trusted) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not trust its clock"
          description: "The node serves no requests. Follow the advice of `palisade status`."

      - alert: PalisadeCommitsStalled
        expr: palisade_oldest_commit_seconds > 10
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} cannot commit"
          description: "A range has no majority, or a disk hangs. Run `palisade status`."

      - alert: PalisadeTransactionInDoubt
        expr: palisade_oldest_prepared_seconds > 30
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} holds the locks of an undecided transaction"
          description: "Restart the nodes of the ranges that `palisade status -v` shows as not ready."

      - alert: PalisadeWritesRefused
        expr: rate(palisade_rejections_total{reason=~"log_full|state_too_large"}[2m]) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} refuses writes ({{ $labels.reason }})"
          description: "Free disk space, delete data, or raise the limits of the log and the data."

      - alert: PalisadeExpiryLagging
        expr: palisade_expiry_lag_seconds > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Expired keys are deleted {{ $value | humanizeDuration }} late"
          description: "Read the log of {{ $labels.instance }}, and run `palisade status`."

      - alert: PalisadeChangeFeedInactive
        expr: palisade_change_feed_active == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The change feed {{ $labels.feed }} has expired, has lost changes, or is incomplete"
          description: "Delete it, create it again, and continue its reader from a snapshot."

      - alert: PalisadeBackupOverdue
        expr: palisade_backup_age_seconds > 2 * palisade_backup_interval_seconds
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The last good backup of {{ $labels.feed }} is {{ $value | humanizeDuration }} old"
          description: "Check that `palisade backup schedule` runs, and read its output."

      - alert: PalisadeBackupFeedStalled
        expr: >-
          max by (feed) (max_over_time(palisade_backup_age_seconds[2d]))
          unless on (feed) palisade_change_feed_lag_seconds < 3600
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The change feed {{ $labels.feed }} lags by an hour, or was deleted"
          description: "Check that `palisade backup schedule` runs, unless you have ended it."

      - alert: PalisadeDutyLapsed
        expr: palisade_duty_lapsed{duty=~"commits|writes|audit"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} does not keep up its {{ $labels.duty }}"
          description: "`palisade status` names the cause."

      - alert: PalisadeDataUnreadable
        expr: palisade_damaged_ranges > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} has damaged rows that no replica has replaced"
          description: "Start the other replicas of the range, or repair a single copy."

      - alert: PalisadeInvalidMessages
        expr: increase(palisade_invalid_messages_total[1h]) > 0
        labels:
          severity: critical
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} received messages that no correct node sends"
          description: "Its log names the sender. Check the program and the data of that node."

      - alert: PalisadeCertificateExpiryImminent
        expr: palisade_certificate_expiry_timestamp_seconds - time() < 3 * 86400
        labels:
          severity: critical
        annotations:
          summary: "The certificate of {{ $labels.instance }} or its authority has less than 3 days left"
          description: "Peers and clients refuse the node after that. Run `palisade cert renew`, or replace the authority."

      - alert: PalisadeSqlDataDamaged
        expr: palisade_sql_errors_total{code="XX001"} > 0
        labels:
          severity: critical
        annotations:
          summary: "SQL at {{ $labels.instance }} has read a row or a descriptor that it cannot decode"
          description: "Find the statement in the logs of your programs, and restore its table from a backup."

      - alert: PalisadeSqlFailing
        expr: rate(palisade_sql_errors_total{code=~"40003|53000|53100|53200|58000"}[2m]) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Statements at {{ $labels.instance }} keep failing with {{ $labels.code }}"
          description: "Ranges are unavailable, or space or memory is short. Run `palisade status`."

      - alert: PalisadeSqlConnectionsRefused
        expr: rate(palisade_sql_errors_total{code="53300"}[2m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses sessions of SQL, because it or a user has too many"
          description: "Make the pools smaller, spread them over the nodes, or raise sql.connections_per_user."

      - alert: PalisadeSqlConflicts
        expr: >-
          sum without (code) (rate(palisade_sql_errors_total{code="40001"}[5m]))
          > 0.1 * sum without (kind, le) (rate(palisade_sql_statement_seconds_bucket{le="+Inf"}[5m]))
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "More than a tenth of the statements at {{ $labels.instance }} fail with 40001"
          description: "Shorten the transactions that share rows, or lock those rows with FOR UPDATE."

      - alert: PalisadeCertificateExpiring
        expr: palisade_certificate_expiry_timestamp_seconds - time() < 30 * 86400
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} or its authority has less than 30 days left"
          description: "`palisade doctor --config` shows which of the two. Renew or replace it."

      - alert: PalisadeCertificateReloadFailing
        expr: palisade_certificate_reload_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot use its changed TLS files"
          description: "The node keeps its old certificate, but would not start again. Its log names the cause."

      - alert: PalisadeAuditEventsLost
        expr: increase(palisade_audit_lost_events_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has lost audit events ({{ $labels.class }})"
          description: "Check the disk of the audit log, and look in it for a flood of logins or refusals."

      - alert: PalisadeDiskDamage
        expr: increase(palisade_damaged_tables_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} found a damaged SSTable"
          description: "Replace the disk if this happens again."

      - alert: PalisadeNodeRestarting
        expr: resets(process_cpu_seconds_total{job="palisade"}[30m]) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} restarts repeatedly"
          description: "Read the end of its log before each start."

      - alert: PalisadePeerSilent
        expr: max without (shard) (palisade_peer_silent_seconds) > 10
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} receives no heartbeats from {{ $labels.peer }}"
          description: "Check that node, and the network between the two."

      - alert: PalisadeReplicaLagging
        expr: max without (shard) (palisade_peer_lag_bytes) > 16 * 2^20
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} lags {{ $value | humanize1024 }}B behind {{ $labels.instance }}"
          description: "Check the disk and the network of the node that lags."

      - alert: PalisadeDataNearLimit
        expr: palisade_table_bytes / palisade_table_limit_bytes > 0.8
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its space"
          description: "Delete data, free disk space, or raise log.data_limit_bytes."

      - alert: PalisadeRetentionShortened
        expr: increase(palisade_shortened_histories_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} dropped versions within the retention"
          description: "Raise log.data_limit_bytes, or lower retention_s."

      - alert: PalisadeSlowSyncs
        expr: histogram_quantile(0.99, rate(palisade_stage_seconds_bucket{stage="log_sync"}[5m])) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} takes {{ $value | humanizeDuration }} for a sync (p99)"
          description: "Check the disk with `palisade doctor`."

      - alert: PalisadeOverloaded
        expr: rate(palisade_rejections_total{reason="overloaded"}[5m]) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Shard {{ $labels.shard }} of {{ $labels.instance }} sheds load"
          description: "Reduce the load, or spread it over more ranges and nodes."

      - alert: PalisadeUpgradeNotFinalized
        expr: max by (job) (palisade_program_version - palisade_cluster_version) > 0
        for: 1d
        labels:
          severity: info
        annotations:
          summary: "The upgrade of {{ $labels.job }} is not finalized"
          description: "Upgrade the remaining nodes, and finalize the upgrade."

# Alert rules for Prometheus. The group "etcd" expects scrapes of the client or metrics port under job="engram"; under a job such as kube-etcd, the stock rules
# for etcd take its place. The group "engram" works under any job.
groups:
  - name: etcd
    rules:
      - alert: EngramDown
        expr: up{job="engram"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
      - alert: EngramNoLeader
        expr: etcd_server_has_leader{job="engram"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no leader: nothing can be written"
      - alert: EngramLeaderChanges
        expr: increase(etcd_server_leader_changes_seen_total{job="engram"}[15m]) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saw {{ $value | humanize }} leader changes in 15 minutes"
      - alert: EngramProposalsFail
        expr: rate(etcd_server_proposals_failed_total{job="engram"}[15m]) > 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: writes fail, {{ $value | humanize }} a second"
      - alert: EngramRequestsFail
        expr: |
          sum by (instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="engram",
            grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job="engram"}[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of {{ $labels.grpc_method }} fail"
      - alert: EngramSlowLog
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="engram"}[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: p99 of log syncs is {{ $value }} s"
      - alert: EngramSlowCommits
        expr: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket{job="engram"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: p99 of db commits is {{ $value }} s"
      - alert: EngramQuotaNear
        expr: etcd_mvcc_db_total_size_in_bytes{job="engram"} / etcd_server_quota_backend_bytes{job="engram"} > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the db file is at {{ $value | humanizePercentage }} of its quota"
      - alert: EngramQuotaReachedSoon
        expr: |
          predict_linear(etcd_mvcc_db_total_size_in_bytes{job="engram"}[4h], 4 * 3600)
          > etcd_server_quota_backend_bytes{job="engram"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the quota will be reached within four hours"
      - alert: EngramAlarm
        expr: etcd_debugging_server_alarms{job="engram"} > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the alarm {{ $labels.alarm_type }} is active: writes are refused"
      # The series exists after the first request for /readyz.
      - alert: EngramNotReady
        expr: etcd_server_healthcheck{job="engram", type="readyz"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the check {{ $labels.name }} fails"
      - alert: EngramFragmented
        expr: |
          etcd_mvcc_db_total_size_in_use_in_bytes{job="engram"} / etcd_mvcc_db_total_size_in_bytes{job="engram"} < 0.5
          and etcd_mvcc_db_total_size_in_use_in_bytes{job="engram"} > 104857600
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }}: over half of the db file is free; defragment to reclaim it"
  - name: engram
    rules:
      - alert: EngramWatchersLag
        expr: engram_watch_lag_revisions > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a watcher is {{ $value }} revisions behind; its client does not read"
      - alert: EngramBackendBehind
        expr: engram_backend_pending_bytes > 67108864
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize1024 }}B wait for the db file; the disk cannot keep up"
      - alert: EngramCertificateExpiresSoon
        expr: engram_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: a certificate in {{ $labels.flag }} expires within 14 days; replace it"
      - alert: EngramCertificateExpired
        expr: engram_certificate_expiry_timestamp_seconds < time()
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: a certificate in {{ $labels.flag }} has expired; replace it, or remove it if it is an unused CA"
      - alert: EngramDamageFound
        expr: engram_damage_found_timestamp_seconds > 0 and time() - engram_damage_found_timestamp_seconds < 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} found damage in its {{ $labels.file }}; see its log, and check the disk"
      - alert: EngramMemberDisputed
        expr: engram_member_disputed > 0
        labels: {severity: critical}
        annotations:
          summary: "member {{ $labels.member_id }} serves data that differs from a peer's; run 'engramctl cluster status'"
      - alert: EngramMemberKeepsBeingRepaired
        # A restart resets the count, and several repairs may fall between two scrapes.
        expr: >-
          changes(engram_autopilot_last_action_timestamp_seconds{action="repair"}[1d]) > 2 or
          increase(engram_autopilot_actions_total{action="repair"}[1d]) > 2
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps fetching its db from a peer; its disk or memory may be failing"
      - alert: EngramScrubFails
        expr: increase(engram_scrub_failures_total[3h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot verify its files; see its log"
      - alert: EngramMemberReplaced
        expr: engram_autopilot_recent_replacements > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} lost its data and replaced itself; see its log, and delete its old files"
      - alert: EngramMemberKeepsBeingReplaced
        # A member that is wiped loses its count.
        expr: >-
          engram_autopilot_recent_replacements > 1 or
          ignoring (action) changes(engram_autopilot_last_action_timestamp_seconds{action="replace"}[1d]) > 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} replaced itself {{ $value }} times in a day; its disk may be failing"
      - alert: EngramClusterRecordFails
        expr: engram_cluster_record_failing > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its cluster record, so it may found an empty cluster if it is wiped; see its log"
      - alert: EngramFlagContradictsMembership
        expr: engram_flag_contradicts_membership > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: --{{ $labels.flag }} contradicts its stored membership, as after a restore without flags; see its log"
      - alert: EngramLearnerNotPromoted
        expr: etcd_server_is_learner == 1 and engram_data_files_missing
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has been a learner for an hour; promote it if it should vote"
      - alert: EngramLogLinesLost
        expr: increase(engram_log_lost_lines_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses log lines: nothing reads its output, or the log's disk is full"
      - alert: EngramDataFilesMissing
        expr: engram_data_files_missing == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: its data files were deleted or moved; save a snapshot before it stops"
      - alert: EngramDiskLow
        expr: engram_disk_free_bytes < 1073741824
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanize1024 }}B are free on the disk of the {{ $labels.disk }}; free or enlarge it, and check replaced/ in the data directory for old files"
      - alert: EngramDiskSmallerThanQuota
        expr: engram_disk_free_bytes{disk="db"} + ignoring (disk) etcd_mvcc_db_total_size_in_bytes < etcd_server_quota_backend_bytes
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: the disk is full at a db of {{ $value | humanize1024 }}B, before the quota; enlarge it, or lower the quota"
      - alert: EngramWatchersCompacted
        expr: increase(engram_watchers_compacted_total[1h]) > 0
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.instance }} cancelled watchers that needed compacted revisions; their clients have to list again"
      - alert: EngramGrowthRefused
        expr: engram_autopilot_refused_prefixes > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses growth of a prefix; find it with engramctl top, stop the writer and delete its keys"
      - alert: EngramStoreFilling
        expr: engram_autopilot_data_ratio > 0.75
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: live keys take {{ $value | humanizePercentage }} of the quota, and from 88% growth is refused; see 'engramctl top'"
      - alert: EngramStoreNearlyFull
        expr: engram_autopilot_data_ratio > 0.95
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: live keys fill the quota; delete some, or raise the limit"
      - alert: EngramCompactsEarly
        expr: increase(engram_autopilot_actions_total{action="compact"}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps compacting early; engramctl top shows the prefix that is rewritten"
      - alert: EngramAutopilotFails
        expr: increase(engram_autopilot_failures_total[1h]) > 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: autopilot keeps failing to {{ $labels.action }}; see its log"

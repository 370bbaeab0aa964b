# Alert rules for Prometheus over the keeper's metrics, scraped from `listen` under job="engram-keeper". Each text says what is at risk and what to do next.
# The thresholds fit the policies production and critical. While KeeperDown fires, no other rule can.
groups:
  - name: engram-keeper
    rules:
      - alert: KeeperDown
        expr: up{job="engram-keeper"} == 0 or absent(up{job="engram-keeper"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "engram-keeper cannot be scraped: perhaps nothing is backed up"
          action: "Look at `systemctl status engram-keeper` (or the static pod) on its host, then at its log; `engram-keeper check` names what is missing."
      - alert: KeeperNotProtected
        expr: engram_keeper_protected == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} is not protected"
          action: "`engram-keeper status {{ $labels.cluster }}` lists the reasons."
      - alert: KeeperLosesTooMuch
        expr: engram_keeper_rpo_seconds > 300
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value | humanizeDuration }} of changes would be lost now"
          action: "Run `engram-keeper status {{ $labels.cluster }}`: it says whether the cluster, a store or the spool delays the archive. `engram-keeper backup {{ $labels.cluster }}` takes a snapshot now."
      - alert: KeeperFullOverdue
        expr: time() - engram_keeper_last_full_timestamp_seconds > 7200
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the last snapshot is {{ $value | humanizeDuration }} old"
          action: "Try `engram-keeper backup {{ $labels.cluster }}` and read its error. With auth on, the Snapshot call needs the root role."
      - alert: KeeperUnproven
        expr: time() - engram_keeper_newest_proven_timestamp_seconds > 172800
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no backup of the last {{ $value | humanizeDuration }} is proven to equal what the cluster held"
          action: "Run `engram-keeper drill run {{ $labels.cluster }}`. If it fails, the report says why; older proven snapshots are in `engram-keeper list {{ $labels.cluster }}`."
      - alert: KeeperStoreDown
        expr: engram_keeper_store_up == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "store {{ $labels.store }} cannot be written: new backups wait in the spool"
          action: "Run `engram-keeper check`: it names the reason (credentials, certificate, full disk, network). The spool is uploaded once the store is back."
      - alert: KeeperStoreBehind
        expr: engram_keeper_store_behind_objects > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "store {{ $labels.store }} lacks {{ $value }} objects of {{ $labels.cluster }} that another store has"
          action: "If the number falls, wait. Otherwise raise the store's `bandwidth`, or run `engram-keeper copy {{ $labels.cluster }}`."
      - alert: KeeperHole
        expr: increase(engram_keeper_holes_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: revisions were compacted before they were archived, and can never be restored"
          action: "`engram-keeper windows {{ $labels.cluster }}` shows the gap. To prevent another, shorten `full_every` below the cluster's compaction window, and find out why the archive stalled."
      - alert: KeeperSuspectFull
        expr: engram_keeper_suspect > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the cluster came back empty or older, lost many keys, or its members disagree; retention is stopped"
          action: "`engram-keeper status {{ $labels.cluster }}` says what happened and prints the command that restores the last good point. If the change was intended, run `engram-keeper accept {{ $labels.cluster }}`."
      - alert: KeeperMassDeletion
        expr: engram_keeper_mass_deletion_objects > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} objects were deleted at once within the last hour"
          action: "`engram-keeper status {{ $labels.cluster }}` prints the `undelete` command that brings them back, and `engram-keeper changes {{ $labels.cluster }} --deleted` lists them. If such deletions are routine, raise `mass_deletion_objects`."
      - alert: KeeperSourceSuffers
        expr: increase(engram_keeper_source_paused_seconds_total[6h]) > 600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: snapshots were paused for {{ $value | humanizeDuration }} in 6 hours because members were overloaded"
          action: "Lower `snapshot_bandwidth`, raise `full_every`, or give the members faster disks. `engram-keeper describe` shows the pauses of a snapshot as `strain`."
      - alert: KeeperRetentionStopped
        expr: engram_keeper_retention_ok == 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: retention has not been able to delete expired backups for a day"
          action: "`engram-keeper status {{ $labels.cluster }}` says why: a suspect snapshot, a log with findings, or a store that is down or refuses deletion."
      - alert: KeeperClockSet
        expr: engram_keeper_clock_ahead_seconds != 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the clock of the keeper's machine jumped by {{ $value | humanizeDuration }}, or no keeper ran for that long"
          action: "Check the machine's time service. Retention waits while the clock is ahead; if the clock is right, `engram-keeper prune {{ $labels.cluster }} --clock-is-right --yes` does not wait. Where the clock showed a time twice, restore by revision."
      - alert: KeeperDrillFailed
        expr: engram_keeper_drill_success == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the last restore drill failed, so a real restore may fail too"
          action: "`engram-keeper drill history {{ $labels.cluster }}` names the phase and the reason. Fix it and run `engram-keeper drill run {{ $labels.cluster }}`."
      - alert: KeeperRestoreSlow
        expr: engram_keeper_drill_rto_seconds > 900
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the last drill took {{ $value | humanizeDuration }} to restore"
          action: "The drill's report times each phase. A nearer store, more bandwidth or a shorter `full_every` (fewer segments to replay) shorten it."
      - alert: KeeperCertificateExpires
        expr: engram_keeper_certificate_expiry_days < 21
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a certificate in the bundle expires in {{ $value }} days"
          action: "`engram-keeper bundle check {{ $labels.cluster }}` names it. Renew it (kubeadm: `kubeadm certs renew all`), then `engram-keeper bundle take {{ $labels.cluster }}`: a restore puts back what the bundle holds."
      - alert: KeeperSpoolFills
        expr: engram_keeper_spool_bytes > 5368709120
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanize1024 }}B wait in the spool for a store"
          action: "See which store is late in `engram-keeper status`. At `spool_max` the archive pauses, and a pause longer than the compaction window leaves a gap."

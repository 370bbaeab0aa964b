# Alert rules for Prometheus over the keeper's metrics, scraped from `listen` under job="engram-keeper". Each text says what is at risk and what to do next.
# Thresholds fit policies production and critical; a dev cluster wants longer ones. The rule on a silent daemon comes first, since no other can fire then.
groups:
  - name: engram-keeper
    rules:
      - alert: KeeperDown
        expr: up{job="engram-keeper"} == 0 or absent(up{job="engram-keeper"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "engram-keeper cannot be scraped: perhaps nothing is backed up"
          action: "Look at `systemctl status engram-keeper` (or the static pod) on its host, then at its log; `engram-keeper check` names what it misses."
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
          action: "Run `engram-keeper status {{ $labels.cluster }}`: it says whether the cluster, a store or the spool holds the archive up. `engram-keeper backup {{ $labels.cluster }}` takes a full at once."
      - alert: KeeperFullOverdue
        expr: time() - engram_keeper_last_full_timestamp_seconds > 7200
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the last full is {{ $value | humanizeDuration }} old"
          action: "Try `engram-keeper backup {{ $labels.cluster }}` and read its error. With auth on, the Snapshot call needs the root role."
      - alert: KeeperUnproven
        expr: time() - engram_keeper_newest_proven_timestamp_seconds > 172800
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no backup of the last {{ $value | humanizeDuration }} is proven to equal what the cluster held"
          action: "Run `engram-keeper drill run {{ $labels.cluster }}`. If it fails, the report says what; older proven points are in `engram-keeper list {{ $labels.cluster }}`."
      - alert: KeeperStoreDown
        expr: engram_keeper_store_up == 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "store {{ $labels.store }} cannot be written: new backups wait in the spool"
          action: "Run `engram-keeper check`: it names the reason (credentials, certificate, full disk, network). Copies are made up for by themselves once it is back."
      - alert: KeeperStoreBehind
        expr: engram_keeper_store_behind_objects > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "store {{ $labels.store }} misses {{ $value }} objects of {{ $labels.cluster }} that another store has"
          action: "If the number falls, wait; if not, its bandwidth is below what the cluster writes: raise `bandwidth`, or `engram-keeper copy --to {{ $labels.store }}`."
      - alert: KeeperHole
        expr: increase(engram_keeper_holes_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: revisions were compacted before they were archived, and can never be restored"
          action: "`engram-keeper windows {{ $labels.cluster }}` shows the hole. Before it comes again: shorten `full_every` below the cluster's compaction window, and find out why the keeper stood still."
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
          summary: "{{ $labels.cluster }}: fulls waited {{ $value | humanizeDuration }} in 6 hours for members whose disks became slow"
          action: "Fulls cost the members more than their disks have: set `snapshot_bandwidth`, take fulls less often, or give etcd a disk of its own. `engram-keeper describe` shows with each full how its member suffered (`strain`)."
      - alert: KeeperRetentionStopped
        expr: engram_keeper_retention_ok == 0
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: for a day retention could not delete what may go: the stores grow"
          action: "`engram-keeper status {{ $labels.cluster }}` says why: a suspect full, a log with findings, a store that is away or does not let its copies go. `engram-keeper prune {{ $labels.cluster }}` shows the same by hand."
      - alert: KeeperClockSet
        expr: engram_keeper_clock_ahead_seconds != 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the clock of the keeper's machine was set by {{ $value | humanizeDuration }}, or no keeper ran for so long"
          action: "See that the machine's time service works, and which time is right. Where the clock is ahead, retention waits: set it back, or wait; `engram-keeper prune {{ $labels.cluster }} --clock-is-right --yes` deletes what may go by the clock as it is. Restore to revisions, not to times, where the clock showed a time twice."
      - alert: KeeperDrillFailed
        expr: engram_keeper_drill_success == 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the last restore drill failed: a real restore would as well"
          action: "`engram-keeper drill history {{ $labels.cluster }}` names the phase and the reason. Mend it and run `engram-keeper drill run {{ $labels.cluster }}`."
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
          action: "See which store is late in `engram-keeper status`. At `spool_max` the archive pauses, and a pause longer than the compaction window becomes a hole."

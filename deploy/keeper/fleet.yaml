# One daemon backs up three clusters to two stores, one of them off-site. Replace the names, the addresses and the two recipients:
# `engram-keeper keys generate --identity FILE` creates an identity and prints its recipient. Keep the daily identity on this host, because drills
# read backups, and the recovery identity offline.
state_dir: /var/lib/engram-keeper # the writer's id, the spool, the audit log; safe to lose once the spool is empty
listen: 127.0.0.1:9380 # /metrics and /healthz
log_level: info
spool_max: 20GiB
stores:
  - name: disk
    type: file
    path: /backup/etcd
  - name: offsite
    type: s3
    endpoint: https://s3.example.org
    bucket: cp-backups
    prefix: prod
    region: eu-central-1
    credentials_file: /etc/engram-keeper/s3 # may write and read
    prune_credentials_file: /etc/engram-keeper/s3-prune # may delete; used by retention only
    ca_file: /etc/engram-keeper/s3-ca.pem
    bandwidth: 50MiB/s
encryption:
  recipients:
    - REPLACE-BY-THE-DAILY-KEY # age1...
    - REPLACE-BY-THE-RECOVERY-KEY # age1...
  identity_file: /etc/engram-keeper/identity
signing_key_file: /etc/engram-keeper/sign

clusters:
  # Changes reach the stores within about a second.
  - name: prod-trade
    endpoints: ["https://10.0.0.1:2379", "https://10.0.0.2:2379", "https://10.0.0.3:2379"]
    tls: &etcd-client
      ca_file: /etc/kubernetes/pki/etcd/ca.crt
      cert_file: /etc/engram-keeper/etcd.crt
      key_file: /etc/engram-keeper/etcd.key
    user: {name: backup, password_file: /etc/engram-keeper/prod-trade.password} # where auth is on
    policy: critical
    bundle:
      paths: [/etc/kubernetes/pki, /etc/kubernetes/manifests, /etc/kubernetes/enc.yaml]
      every: 1h
    retention: {window: 7d, hourly: 24, daily: 30, weekly: 8, monthly: 12, keep_proven: 3}
    drill:
      every: 1d
      server: engram
      kube_apiserver: /usr/local/bin/kube-apiserver
      known_keys: ["/registry/namespaces/kube-system"]

  - name: prod-search
    endpoints: ["https://10.0.1.1:2379", "https://10.0.1.2:2379", "https://10.0.1.3:2379"]
    tls: *etcd-client
    policy: production
    drill: {every: 7d}

  # A custom policy: snapshots as for staging, with an archive, kept for two days.
  - name: prod-ops
    endpoints: ["https://10.0.2.1:2379"]
    tls: *etcd-client
    policy: {like: staging, segment_every: 30s}
    retention: {window: 2d, hourly: 48, daily: 14, weekly: 0, monthly: 0, keep_proven: 2}
    stores: [disk]
    snapshot_bandwidth: 100MiB/s
    suspect_share: 0.8 # namespaces of tests come and go here

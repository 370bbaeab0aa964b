# One small cluster, backups in a folder, a snapshot every hour, no archive: for a laptop or a test lab. `engram-keeper --config dev.yaml check` says what
# is still missing. The backups are not encrypted; fleet.yaml shows how to encrypt them.
state_dir: /var/lib/engram-keeper
stores:
  - {name: disk, type: file, path: /var/backups/etcd}
encryption: none
signing_key_file: /etc/engram-keeper/sign # engram-keeper keys generate --signing /etc/engram-keeper/sign
clusters:
  - name: dev
    endpoints: ["http://127.0.0.1:2379"]
    policy: dev

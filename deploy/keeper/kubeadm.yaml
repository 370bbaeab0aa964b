# Backs up the cluster of a kubeadm control plane from one of its nodes, with the static pod or with the unit. Make the keys with
#   engram-keeper keys generate --identity /etc/engram-keeper/identity --signing /etc/engram-keeper/sign
#   engram-keeper keys generate --identity recovery-identity
# and put the two public keys that they print below. Keep recovery-identity offline, away from this host.
# On further nodes, use the same file and the same two key files. `engram-keeper init` does all this (docs/keeper/nodes.md).
stores:
  - {name: disk, type: file, path: /backup/etcd} # must exist; add a store on another machine (see fleet.yaml)
encryption:
  recipients:
    - REPLACE-BY-THE-DAILY-KEY # age1...
    - REPLACE-BY-THE-RECOVERY-KEY # age1...
  identity_file: /etc/engram-keeper/identity
signing_key_file: /etc/engram-keeper/sign
clusters:
  - name: kubernetes
    endpoints: ["https://127.0.0.1:2379"] # with several members, list the address of each instead
    tls:
      ca_file: /etc/kubernetes/pki/etcd/ca.crt
      cert_file: /etc/kubernetes/pki/etcd/healthcheck-client.crt
      key_file: /etc/kubernetes/pki/etcd/healthcheck-client.key
    policy: production
    bundle:
      paths: [/etc/kubernetes/pki, /etc/kubernetes/manifests] # add the encryption configuration, if there is one
      every: 1h
    retention: {window: 7d, hourly: 24, daily: 30, weekly: 8, monthly: 12, keep_proven: 3}
    verify: {every: 7d}
    drill: {every: 1d}

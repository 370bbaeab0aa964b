# The manual's page is docs/helm.md. Unknown keys are refused.

# Of the StatefulSet and the clients' Service. Empty: the release's name.
name: ""
# 0 stops the cluster and keeps its members.
replicas: 3

image:
  # The image with the keeper. Backups need it.
  repository: localhost/engram/etcd
  # Empty: this chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# Fixed at the first install.
storage:
  size: 8Gi
  # Empty: the default class.
  className: ""
  # The claims are named CLAIM-NAME-ORDINAL.
  claim: data
  # The member's folder in it is data, and the keeper's is keeper.
  mountPath: /var/lib/engram

# The user and group of the processes and the files.
user: 1001

# Turns auth on, with root's password from this key of this Secret.
auth:
  secret: ""
  key: password

# Either one turns mutual TLS on, for clients and peers. It can change only at one replica.
tls:
  # A Secret with tls.crt, tls.key and ca.crt.
  secret: ""
  # An issuer of cert-manager, such as {name: my-ca, kind: ClusterIssuer}. It writes the Secret NAME-tls.
  issuerRef: {}

backups:
  # Adds a keeper to each pod, with the Secret that `engram-keeper chart secret` made.
  secret: ""
  resources:
    requests: {cpu: 50m, memory: 64Mi}

# What the first pod restores when no pod has data.
restore:
  # From the backups: latest, never, a time such as 2027-01-08T14:30:00Z, or a revision.
  to: latest
  # Or a snapshot file: a volume, such as {persistentVolumeClaim: {claimName: snapshots}}, and the file's path in it.
  volume: {}
  file: ""
  # A time, a revision or a file is restored only if the backups end by this time. Give the present one.
  undoUntil: ""

# A ServiceMonitor and a PrometheusRule, with these labels.
monitoring:
  enabled: false
  labels: {}

# Further flags of the server, such as {auto-compaction-retention: 1h}.
flags: {}

resources:
  requests: {cpu: 100m, memory: 128Mi}
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
clusterDomain: cluster.local

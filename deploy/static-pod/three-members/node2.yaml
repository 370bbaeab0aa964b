# Member 2 of a new cluster of three. In all three files, replace 192.0.2.11 to 192.0.2.13 and node1 to node3 by the nodes' addresses and names.
# Load the image (docs/install.md), and copy this file to /etc/kubernetes/manifests/etcd.yaml on node2. It uses kubeadm's certificates, which must
# come from one CA on all nodes. The pods become ready once two of them run.
apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
  labels:
    component: etcd
    tier: control-plane
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://192.0.2.12:2379
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: etcd
      image: localhost/engram/etcd:3.7.3-engram.0.4.0
      imagePullPolicy: IfNotPresent
      command:
        - etcd
        - --name=node2
        - --data-dir=/var/lib/etcd
        - --initial-cluster=node1=https://192.0.2.11:2380,node2=https://192.0.2.12:2380,node3=https://192.0.2.13:2380
        - --initial-cluster-state=new
        - --initial-advertise-peer-urls=https://192.0.2.12:2380
        - --listen-peer-urls=https://192.0.2.12:2380
        - --listen-client-urls=https://127.0.0.1:2379,https://192.0.2.12:2379
        - --advertise-client-urls=https://192.0.2.12:2379
        - --listen-metrics-urls=http://127.0.0.1:2381
        - --client-cert-auth=true
        - --cert-file=/etc/kubernetes/pki/etcd/server.crt
        - --key-file=/etc/kubernetes/pki/etcd/server.key
        - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --peer-client-cert-auth=true
        - --peer-cert-file=/etc/kubernetes/pki/etcd/peer.crt
        - --peer-key-file=/etc/kubernetes/pki/etcd/peer.key
        - --peer-trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
        - --quota-backend-bytes=8589934592
        - --snapshot-count=10000
        - --watch-progress-notify-interval=5s
      env:
        - {name: ETCD_ENGRAM_CLUSTER_RECORD, value: /etc/kubernetes/pki/engram/cluster-record}
      resources:
        requests:
          cpu: 100m
          memory: 100Mi
      # Start-up reads the whole db file: it has time before the liveness probe counts.
      startupProbe:
        httpGet: {host: 127.0.0.1, path: /readyz, port: 2381, scheme: HTTP}
        periodSeconds: 5
        failureThreshold: 60
      livenessProbe:
        httpGet: {host: 127.0.0.1, path: /livez, port: 2381, scheme: HTTP}
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 8
      readinessProbe:
        httpGet: {host: 127.0.0.1, path: /readyz, port: 2381, scheme: HTTP}
        periodSeconds: 5
        timeoutSeconds: 15
        failureThreshold: 3
      volumeMounts:
        - {name: etcd-data, mountPath: /var/lib/etcd}
        - {name: etcd-certs, mountPath: /etc/kubernetes/pki/etcd, readOnly: true}
        - {name: cluster-record, mountPath: /etc/kubernetes/pki/engram}
  volumes:
    - name: etcd-data
      hostPath: {path: /var/lib/etcd, type: DirectoryOrCreate}
    - name: etcd-certs
      hostPath: {path: /etc/kubernetes/pki/etcd, type: Directory}
    # Below pki, so that `kubeadm reset` deletes it.
    - name: cluster-record
      hostPath: {path: /etc/kubernetes/pki/engram, type: DirectoryOrCreate}

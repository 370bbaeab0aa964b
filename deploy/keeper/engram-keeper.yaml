# The backup daemon as a static pod on a control plane node. It needs no API server, so it also runs when there is none. Load the image
# (docs/install.md), write /etc/engram-keeper/keeper.yaml (kubeadm.yaml in this folder fits the mounts below), create /backup/etcd, and copy this
# file to /etc/kubernetes/manifests/engram-keeper.yaml. It may run on several nodes: each writes under an id of its own.
# `engram-keeper init --static-pod` does all this, with the mounts that the node needs. This pod trusts only public CAs: give an S3 store with
# another one a `ca_file` in /etc/engram-keeper.
apiVersion: v1
kind: Pod
metadata:
  name: engram-keeper
  namespace: kube-system
  labels:
    component: engram-keeper
    tier: control-plane
spec:
  hostNetwork: true
  priorityClassName: system-node-critical
  automountServiceAccountToken: false
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: engram-keeper
      image: localhost/engram/etcd:3.7.3-engram.0.4.0
      imagePullPolicy: IfNotPresent
      command:
        - engram-keeper
        - --config=/etc/engram-keeper/keeper.yaml
        - run
      # Root with one capability, for keys and folders that belong to other users of the host.
      securityContext:
        runAsUser: 0
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
          add: [DAC_OVERRIDE]
      resources:
        requests:
          cpu: 50m
          memory: 128Mi
        # A drill runs a whole server in this container: allow the size of the database and 2 GiB more.
        limits:
          memory: 4Gi
      livenessProbe:
        httpGet: {host: 127.0.0.1, path: /healthz, port: 9380, scheme: HTTP}
        periodSeconds: 10
        timeoutSeconds: 15
        failureThreshold: 6
      volumeMounts:
        - {name: config, mountPath: /etc/engram-keeper, readOnly: true}
        - {name: state, mountPath: /var/lib/engram-keeper}
        - {name: backup, mountPath: /backup/etcd, mountPropagation: HostToContainer}
        - {name: kubernetes, mountPath: /etc/kubernetes, readOnly: true}
        - {name: member, mountPath: /var/lib/etcd, readOnly: true, mountPropagation: HostToContainer}
        - {name: kms, mountPath: /var/run/kmsplugin, readOnly: true}
        - {name: scratch, mountPath: /tmp}
  volumes:
    - name: config
      hostPath: {path: /etc/engram-keeper, type: Directory}
    - name: state
      hostPath: {path: /var/lib/engram-keeper, type: DirectoryOrCreate}
    # Not DirectoryOrCreate: that would hide a backup disk that is not mounted.
    - name: backup
      hostPath: {path: /backup/etcd, type: Directory}
    - name: kubernetes
      hostPath: {path: /etc/kubernetes, type: Directory}
    # The member's data directory; change both paths if it lies elsewhere. The keeper checks that a store is not on the same disk.
    - name: member
      hostPath: {path: /var/lib/etcd, type: DirectoryOrCreate}
    # The folder with the socket of a KMS plugin, as the encryption configuration names it. Bundles and drills call the plugin.
    - name: kms
      hostPath: {path: /var/run/kmsplugin, type: DirectoryOrCreate}
    - name: scratch
      emptyDir: {sizeLimit: 4Gi}

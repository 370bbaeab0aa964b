# For `kubeadm init`. The lab fills in the placeholders.
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {imagePullPolicy: Never}
skipPhases: [preflight, addon]
timeouts: {controlPlaneComponentHealthCheck: 10m, kubernetesAPICall: 5m}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v$version
controlPlaneEndpoint: api.lab:6443
imageRepository: localhost/k8s
encryptionAlgorithm: ECDSA-P256
dns: {imageTag: lab}
etcd: {local: $etcd}
apiServer:
  extraArgs:
    - {name: encryption-provider-config, value: /etc/kubernetes/encryption/config.yaml}
    - {name: encryption-provider-config-automatic-reload, value: "true"}
    - {name: etcd-compaction-interval, value: 30s}
    - {name: request-timeout, value: $request_timeout}
  # It panics when its cache and the store differ.
  extraEnvs: [{name: KUBE_WATCHCACHE_CONSISTENCY_CHECKER, value: "true"}]
  extraVolumes:
    - &programs {name: programs, hostPath: /opt/kubernetes, mountPath: /opt/kubernetes, readOnly: true}
    - {name: encryption, hostPath: /etc/kubernetes/encryption, mountPath: /etc/kubernetes/encryption, readOnly: true}
controllerManager: {extraVolumes: [*programs]}
scheduler: {extraVolumes: [*programs]}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: [none]
failSwapOn: false
protectKernelDefaults: true
oomScoreAdj: 0
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
fileCheckFrequency: 2s

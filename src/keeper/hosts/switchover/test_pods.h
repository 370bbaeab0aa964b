// A member's manifest as kubeadm writes it, and the images of the tests.
#pragma once

#include <string>

namespace switchover {

inline constexpr char kEtcd36[] = "registry.k8s.io/etcd:3.6.5-0";
inline constexpr char kEngram4[] = "localhost/engram/etcd:3.7.3-engram.0.4.0";
inline constexpr char kEngram5[] = "localhost/engram/etcd:3.7.3-engram.0.5.0";
inline constexpr char kRecordFile[] = "/etc/kubernetes/pki/etcd/cluster-record";

// `flags` are further lines of its command.
inline std::string KubeadmPod(const std::string& image, const std::string& flags = "") {
  return R"(apiVersion: v1
kind: Pod
metadata:
  name: etcd
  namespace: kube-system
spec:
  containers:
  - command:
    - etcd
    - --data-dir=/var/lib/etcd
)" + flags +
         "    image: " + image + R"(
    name: etcd
    volumeMounts:
    - mountPath: /etc/kubernetes/pki/etcd
      name: etcd-certs
  volumes:
  - hostPath:
      path: /etc/kubernetes/pki/etcd
    name: etcd-certs
)";
}

}  // namespace switchover

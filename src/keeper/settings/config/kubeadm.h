// What a kubeadm control-plane host says about its etcd. Thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "config/config.h"

namespace config {

// A file or folder of the host, and where a container sees it.
struct Mount {
  std::string host;
  std::string container;
};

// Where Debian and RPM hosts have KUBELET_EXTRA_ARGS.
inline constexpr const char* kKubeletExtraArguments[] = {"/etc/default/kubelet",
                                                         "/etc/sysconfig/kubelet"};

// Whether `path` is `folder` or below it.
bool IsInside(std::string_view path, std::string_view folder);

// Paths are those of the host, not of the API server's container.
struct ControlPlane {
  std::vector<std::string> endpoints;
  Tls tls;
  std::vector<std::string> paths;  // of the files that a new host would need
  std::vector<Mount> mounts;       // the API server's
  std::string encryption_config;   // may be empty
  Mount service_account_key;       // the private one; may be empty

  // Set by FindControlPlane.
  std::string folder;             // ROOT/etc/kubernetes
  std::string kubelet_folder;     // ROOT/var/lib/kubelet
  std::vector<Mount> kms_mounts;  // those of `mounts` that hold the sockets of KMS plugins
  std::string etcd_image;         // of this host's member; may be empty

  std::string member_data_dir;  // set by the caller that knows it
};

// From the static pod of kube-apiserver: `paths` are all that its flags name, but for its logs.
// InvalidArgument where it is no such pod. Pure.
absl::StatusOr<ControlPlane> ParseApiServerPod(std::string_view text);

// The same from ROOT/etc/kubernetes/manifests, with `root` ("" or a folder) before each path.
// `paths` are then what a bundle should hold: the PKI, the manifests, the kubeconfig files, the
// other named files that exist, and the kubelet's. NotFound on other hosts.
absl::StatusOr<ControlPlane> FindControlPlane(base::Files& files, const std::string& root);

// Whether a host may lack the file. kubeadm writes super-admin.conf on one node only and advises to
// move it away; it removes bootstrap-kubelet.conf once the node has joined.
inline bool IsOptionalKubeconfig(std::string_view path) {
  return path.ends_with("/super-admin.conf") || path.ends_with("/bootstrap-kubelet.conf");
}

}  // namespace config

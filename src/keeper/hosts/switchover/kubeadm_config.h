// `kubeadm upgrade` and `kubeadm join` write a member's manifest anew from the ConfigMap
// kubeadm-config, and would undo a move that it does not know of. Pure functions, thread-safe.
#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "switchover/server.h"

namespace switchover {

inline constexpr char kKubeadmConfigPath[] =
    "/api/v1/namespaces/kube-system/configmaps/kubeadm-config";
// On the ConfigMap: the image that ran while it had no imageTag. A return to that image removes the
// tag again, so that kubeadm goes on upgrading etcd.
inline constexpr char kDefaultEtcdAnnotation[] = "engram-keeper/default-etcd-image";

struct KubeadmWish {
  ImageName image;
  std::string record;      // the members' cluster record; empty: they have none
  std::string etcd_image;  // that they have, or had before Engram's; may be empty
};
// A JSON merge patch that applies only to this version of the ConfigMap. Null if it needs none, or
// if its etcd is external. InvalidArgument if it has no ClusterConfiguration.
absl::StatusOr<nlohmann::json> KubeadmPatch(const nlohmann::json& config_map,
                                            const KubeadmWish& wish);

}  // namespace switchover

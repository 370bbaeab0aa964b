// Where the member on the keeper's own host has its data. etcd does not tell that to its clients.
// Blocking; any thread.
#pragma once

#include <string>

#include "base/files.h"
#include "config/config.h"

namespace agent {

// From `member_data_dir`, from the member's static pod or its unit's settings in `bundle.paths`, or
// from the certificates of k3s, RKE2, Kubespray or kubeadm if the keeper uses them where they lie.
// Empty if it is not known.
std::string DataDirOfMember(const config::Cluster& cluster);

// An endpoint is served on this host, but no process uses the WAL in `data_dir`.
bool IsLeftOver(base::Files& files, const config::Cluster& cluster, const std::string& data_dir);

}  // namespace agent

// The member on the keeper's own host: whether there is one, and where its data lies. etcd does not
// tell that to its clients. Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "base/files.h"
#include "catalog/inventory.h"
#include "config/config.h"

namespace agent {

// Also true if an endpoint's name does not resolve. `members` may be more than the endpoints name.
bool MayHaveMember(const config::Cluster& cluster, const std::vector<catalog::Member>& members);

// From `member_data_dir`, from the member's static pod or its unit's settings in `bundle.paths`, or
// from the certificates of k3s, RKE2, Kubespray or kubeadm if the keeper uses them where they lie.
// Empty if it is not known.
std::string DataDirOfMember(const config::Cluster& cluster);

// An endpoint is served on this host, but no process uses the WAL in `data_dir`.
bool IsLeftOver(base::Files& files, const config::Cluster& cluster, const std::string& data_dir);

}  // namespace agent

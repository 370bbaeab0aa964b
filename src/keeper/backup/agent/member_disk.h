// Whether the backups would be lost with the disk of the member on this host. Blocking; any thread.
//
// The keeper knows where that member's data lies if `bundle.paths` has its static pod or its unit's
// settings, if it uses the certificates of k3s, RKE2, Kubespray or kubeadm where they lie, or if a
// packaged member serves it on this host's port 2379. A keeper in a pod may not see that directory,
// so each command on the host that can, such as `init` and `status`, leaves what it found in the
// state directory.
#pragma once

#include "config/config.h"
#include "repository/setup.h"

namespace agent {

// False also if that is not known.
bool StoresAreOnMemberDisk(repository::Environment env, const config::Config& config,
                           const config::Cluster& cluster);

}  // namespace agent

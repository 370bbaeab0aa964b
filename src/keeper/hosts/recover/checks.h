// Whether the members, Kubernetes and the keepers work, seen through their hosts; and the Node
// objects of hosts that changed. Blocking; thread-safe.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "drill/report.h"
#include "recover/fleet.h"
#include "recover/plan.h"

namespace recover {

// One attempt: whether the member serves a linearizable read. AlreadyExists if it does so for
// another cluster.
absl::StatusOr<Response> CheckMember(const engine::Fleet& fleet, const Member& member,
                                     uint64_t cluster_id);

// CheckMember() of each, and CompareData() of those that pass.
std::vector<absl::StatusOr<Response>> CompareServing(const engine::Fleet& fleet,
                                                     const std::vector<const Member*>& members,
                                                     uint64_t cluster_id, size_t voters);
// Fails if the member's data differs, or it cannot hash them. The user's rights and a compaction
// are no fault of the member.
absl::Status DataFault(const Response& response);

// Until it is ready. OK if the host has none.
absl::Status AwaitApiServer(const engine::Fleet& fleet, const Member& member);

// Gives the member's Node the labels and taints of the one that it replaces, and deletes the Nodes
// of hosts that are gone. Corrects the ConfigMaps that have its old address as the API server's.
absl::Status AdoptNode(const engine::Fleet& fleet, const Plan& plan, const Member& member,
                       absl::FunctionRef<void(const std::string&)> note);

using OnCheck = std::function<void(const drill::Phase&)>;
// The members, their lists of voters and their hashes; then, if they have API servers: ready,
// Secrets, custom resources, a write, and the leases of the controllers and of the nodes. Each
// waits for at most the fleet's timeout. Workers that Kubernetes had given up before the `journal`
// began are not waited for, and those of its nodes that the data lacks fail the check. The members
// must have reached `stored_revision`.
void CheckCluster(const engine::Fleet& fleet, const std::vector<Member>& members,
                  uint64_t cluster_id, int64_t stored_revision, const Journal& journal,
                  const OnCheck& on_check);

// Until every keeper says that the cluster is protected. `started` is why one could not be.
void CheckKeepers(const engine::Fleet& fleet, const std::vector<Member>& members,
                  const std::string& cluster, const absl::Status& started, const OnCheck& on_check);

}  // namespace recover

// The members of a restored cluster: their names, URLs and token. Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "cluster/membership.h"

namespace restore {

// The members of "m1=https://10.0.0.1:2380, m2=...", by name; a name that is repeated has several
// URLs. InvalidArgument says what is wrong, also where etcd would refuse the list.
absl::StatusOr<std::vector<cluster::Member>> ParseMembers(std::string_view initial_cluster);

std::string InitialCluster(const std::vector<cluster::Member>& members);

// The voting members that a backup records, by name. FailedPrecondition when there is none or one
// has no name.
absl::StatusOr<std::vector<cluster::Member>> VotersOf(std::vector<cluster::Member> recorded);

// One member as etcd's flags describe it. What is empty was not given.
struct MemberFlags {
  std::string name;
  std::string peer_urls;
  std::string initial_cluster;
};

// Fills in what was not given. Without `initial_cluster` the result is a cluster of one: the
// recorded member of that name, else the one named like `host`, else the one with `source_id`.
// etcd's defaults stand where nothing is recorded.
MemberFlags CompleteMember(MemberFlags given, const std::vector<cluster::Member>& recorded,
                           std::string_view host, uint64_t source_id);

// Whether two names mean one host: "cp1" and "CP1.example.org" do.
bool SameHost(std::string_view a, std::string_view b);

}  // namespace restore

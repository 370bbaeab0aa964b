// The membership as the db file and raft snapshots store it. Pure functions, thread-safe.
#pragma once

#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "cluster/membership.h"
#include "mvcc/backend.h"

namespace member {

// Returns whether to go on.
using PairVisitor = absl::FunctionRef<bool(std::string_view key, std::string_view value)>;

// The members, removed ones included, in the buckets that `for_each` walks. DataLoss, naming
// `path`, for pairs that are none.
absl::StatusOr<cluster::Membership::View> DecodeMembership(
    absl::FunctionRef<absl::Status(mvcc::Bucket, PairVisitor)> for_each, const std::string& path);

// The same for an mvcc::Backend's view or image.
template <typename Source>
absl::StatusOr<cluster::Membership::View> LoadMembership(const Source& source,
                                                         const std::string& path) {
  return DecodeMembership(
      [&source](mvcc::Bucket bucket, PairVisitor visit) { return source.ForEach(bucket, visit); },
      path);
}

// The membership as the data of a raft snapshot.
std::string V2StoreOf(const cluster::Membership::View& view);

// Whether a server of `own_version` may run on this membership's cluster version.
absl::Status CheckClusterVersion(const cluster::Membership::View& membership,
                                 const std::string& own_version);

}  // namespace member

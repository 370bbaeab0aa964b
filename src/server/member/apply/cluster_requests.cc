#include <fmt/format.h>

#include "base/bytes.h"
#include "base/log.h"
#include "member/apply/requests.h"
#include "proto/internal.pb.h"

namespace member {

namespace pb = etcdserverpb;
using mvcc::Bucket;

ApplyResult ApplyClusterVersionSetRequest(const ApplyContext& c) {
  pb::ClusterVersionSetRequest set;
  if (!set.ParseFromArray(c.request.message.data(), static_cast<int>(c.request.message.size()))) {
    return c.Failed(absl::InternalError("malformed cluster version in the log"));
  }
  c.state.set_version_index(c.index);  // before anybody can see the version
  c.state.membership().SetClusterVersion(set.ver());
  c.state.backend().Put(Bucket::kCluster, "clusterVersion", set.ver());
  // The storage version follows: the schema of this release differs from older ones by nothing but
  // this mark.
  if (set.ver() != cluster::kUndecidedClusterVersion)
    c.state.backend().Put(Bucket::kMeta, "storageVersion", set.ver());
  c.observer.OnClusterVersion(set.ver());
  return {.revision = c.state.store().current_revision()};
}

ApplyResult ApplyClusterMemberAttrSetRequest(const ApplyContext& c) {
  pb::ClusterMemberAttrSetRequest set;
  if (!set.ParseFromArray(c.request.message.data(), static_cast<int>(c.request.message.size()))) {
    return c.Failed(absl::InternalError("malformed member attributes in the log"));
  }
  const auto& attributes = set.member_attributes();
  if (c.state.membership().UpdateAttributes(
          set.member_id(), attributes.name(),
          {attributes.client_urls().begin(), attributes.client_urls().end()})) {
    const auto view = c.state.membership().view();
    c.state.backend().Put(Bucket::kMembers, base::IdToHex(set.member_id()),
                          cluster::EncodeMember(*view->Find(set.member_id())));
  }
  return {.revision = c.state.store().current_revision()};
}

ApplyResult ApplyDowngradeInfoSetRequest(const ApplyContext& c) {
  pb::DowngradeInfoSetRequest set;
  if (!set.ParseFromArray(c.request.message.data(), static_cast<int>(c.request.message.size()))) {
    return c.Failed(absl::InternalError("malformed downgrade info in the log"));
  }
  c.state.backend().Put(
      Bucket::kCluster, "downgrade",
      fmt::format(R"({{"target-version":{},"enabled":{}}})",
                  base::JsonString(set.enabled() ? set.ver() : ""), set.enabled()));
  return {.revision = c.state.store().current_revision()};
}

}  // namespace member

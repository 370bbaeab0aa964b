#include "member/controllers/version_monitor.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/check.h"
#include "base/log.h"
#include "proto/internal.pb.h"

namespace member {
namespace {

constexpr base::Duration kVersionCheckInterval = std::chrono::seconds(4);
constexpr base::Duration kVersionTimeout = std::chrono::seconds(1);

std::string ClusterVersionText(const cluster::Version& version) {
  return fmt::format("{}.{}.0", version.major, version.minor);
}

}  // namespace

void VersionMonitor::Tick(base::Duration now) {
  if (now >= next_check_ || context_.status.term != checked_term_) Check();
}

void VersionMonitor::Check() {
  // Before an entry of its term is applied, a leader's view of the members may be old.
  const MemberStatus& status = context_.status;
  if (!status.is_leader || status.applied_term != status.term || responses_missing_ > 0) return;
  next_check_ = context_.Now() + kVersionCheckInterval;
  checked_term_ = status.term;

  const auto own = cluster::ParseVersion(context_.options.version);
  CHECK(own.ok());
  lowest_ = *own;
  const auto view = context_.state.membership().view();
  for (const auto& [id, other] : view->members) {
    if (id == context_.id) continue;
    ++responses_missing_;
    context_.peers.ServerVersion(
        other, kVersionTimeout,
        context_.OnRaftLoop<cluster::Version>(
            [this, from = id](const absl::StatusOr<cluster::Version>& version) {
              OnVersion(from, version);
            }));
  }
  if (responses_missing_ == 0) Decide();
}

void VersionMonitor::OnVersion(uint64_t id, const absl::StatusOr<cluster::Version>& version) {
  if (!version.ok()) {
    LOG_WARN("failed to reach the peer URL", {"remote-member-id", base::IdToHex(id)},
             {"error", version.status()});
    lowest_.reset();
  } else if (lowest_.has_value()) {
    lowest_ = std::min(*lowest_, *version);
  }
  if (--responses_missing_ == 0 && context_.status.is_leader) Decide();
}

void VersionMonitor::Decide() {
  const auto view = context_.state.membership().view();
  if (view->cluster_version.empty()) {
    return ProposeVersion(lowest_ ? ClusterVersionText(*lowest_)
                                  : cluster::kUndecidedClusterVersion);
  }
  const auto present = cluster::ParseVersion(view->cluster_version);
  if (lowest_ && present.ok() && lowest_->major == present->major &&
      lowest_->minor > present->minor) {
    ProposeVersion(ClusterVersionText(*lowest_));
  }
}

void VersionMonitor::ProposeVersion(const std::string& version) {
  const std::string present = context_.state.membership().view()->cluster_version;
  if (present.empty()) {
    LOG_INFO("setting up initial cluster version using v3 API", {"cluster-version", version});
  } else {
    LOG_INFO("updating cluster version using v3 API", {"from", present}, {"to", version});
  }
  etcdserverpb::ClusterVersionSetRequest request;
  request.set_ver(version);
  context_.Propose(RequestKind::kClusterVersionSet, request);
}

}  // namespace member

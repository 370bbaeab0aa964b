#include "member/controllers/version_monitor.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/log.h"
#include "member/downgrade_state.h"
#include "proto/internal.pb.h"

namespace member {
namespace {

constexpr base::Duration kVersionCheckInterval = std::chrono::seconds(4);
constexpr base::Duration kVersionTimeout = std::chrono::seconds(1);

}  // namespace

void VersionMonitor::Tick(base::Duration now) {
  PrepareForDowngrade();
  ReportDowngrade(now);
  if (now >= next_check_ || context_.status.term != checked_term_) Check();
}

void VersionMonitor::PrepareForDowngrade() {
  const bool awaited = std::exchange(
      awaits_snapshot_, AwaitsDowngradeSnapshot(context_.state, context_.options.version,
                                                context_.status.snapshot_index));
  if (awaits_snapshot_) return context_.snapshotter.Request();
  if (!awaited) return;
  const auto target = ReadDowngradeTarget(context_.backend);
  if (target.ok() && target->has_value()) {
    LOG_INFO("The server is ready to downgrade", {"target-version", cluster::VersionText(**target)},
             {"server-version", context_.options.version});
  }
}

// A downgrade that was forgotten holds the cluster version down and keeps new members out.
void VersionMonitor::ReportDowngrade(base::Duration now) {
  const base::Duration interval = context_.options.downgrade_check_time;
  if (interval <= base::Duration{} || !context_.status.is_leader || now - last_report_ < interval)
    return;
  last_report_ = now;
  const auto target = ReadDowngradeTarget(context_.backend);
  if (!target.ok() || !target->has_value()) return;  // Decide() reports the error
  LOG_INFO("downgrade in progress: replace each member with the target version, or cancel it",
           {"target-version", cluster::VersionText(**target)},
           {"cluster-version", context_.state.membership().view()->cluster_version});
}

void VersionMonitor::Check() {
  // Before an entry of its term is applied, a leader's view of the members may be old.
  const MemberStatus& status = context_.status;
  if (!status.is_leader || status.applied_term != status.term || responses_missing_ > 0) return;
  next_check_ = context_.Now() + kVersionCheckInterval;
  checked_term_ = status.term;

  const auto own = cluster::ParseVersion(context_.options.version);
  CHECK(own.ok());
  versions_ = {*own};
  checked_view_ = context_.state.membership().view();
  for (const auto& [id, other] : checked_view_->members) {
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
  }
  versions_.push_back(version.ok() ? std::optional(*version) : std::nullopt);
  if (--responses_missing_ == 0 && context_.status.is_leader) Decide();
}

void VersionMonitor::Decide() {
  // A member that was added meanwhile may run an older version.
  const auto view = context_.state.membership().view();
  for (const auto& [id, other] : view->members) {
    if (checked_view_->Find(id) == nullptr) versions_.emplace_back();
  }
  const auto target = ReadDowngradeTarget(context_.backend);
  if (!target.ok()) {
    LOG_ERROR("cannot decide the cluster version", {"error", target.status()});
    return;
  }
  std::optional<cluster::Version> current;
  if (!view->cluster_version.empty()) {
    const auto parsed = cluster::ParseVersion(view->cluster_version);
    if (!parsed.ok()) {
      LOG_ERROR("cannot decide the cluster version", {"error", parsed.status()});
      return;
    }
    current = *parsed;
  }
  if (const auto next = cluster::NextClusterVersion(current, *target, versions_))
    ProposeVersion(*next);
}

void VersionMonitor::ProposeVersion(const cluster::Version& version) {
  etcdserverpb::ClusterVersionSetRequest request;
  request.set_ver(cluster::VersionText(version));
  const std::string present = context_.state.membership().view()->cluster_version;
  if (present.empty()) {
    LOG_INFO("setting up initial cluster version using v3 API", {"cluster-version", request.ver()});
  } else {
    LOG_INFO("updating cluster version using v3 API", {"from", present}, {"to", request.ver()});
  }
  context_.Propose(RequestKind::kClusterVersionSet, request);
}

}  // namespace member

#include "member/controllers/snapshot_backoff.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/log.h"

namespace member {
namespace {

constexpr base::Duration kSnapshotDelayMin = std::chrono::seconds(1);
constexpr base::Duration kSnapshotDelayMax = std::chrono::seconds(30);

}  // namespace

void SnapshotBackoff::OnSnapshotSent(raft::NodeId to, bool ok) {
  if (ok) {
    failures_.erase(to);
    return context_.node.ReportSnapshot(to, true);
  }
  Failure& failure = failures_[to];
  failure.delay = std::clamp(2 * failure.delay, kSnapshotDelayMin, kSnapshotDelayMax);
  failure.report_at = context_.Now() + failure.delay;
  failure.term = context_.node.term();
  LOG_INFO("waiting before another snapshot is sent", {"remote-peer-id", base::IdToHex(to)},
           {"delay", base::DurationText(failure.delay)});
}

void SnapshotBackoff::Tick(base::Duration now) {
  for (auto& [to, failure] : failures_) {
    if (now < failure.report_at) continue;
    failure.report_at = base::Duration::max();
    if (failure.term == context_.node.term()) context_.node.ReportSnapshot(to, false);
  }
}

}  // namespace member

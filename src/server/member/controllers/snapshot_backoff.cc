#include "member/controllers/snapshot_backoff.h"

#include "base/bytes.h"
#include "base/log.h"

namespace member {
namespace {

constexpr base::Duration kSnapshotDelay = std::chrono::seconds(1);

}  // namespace

void SnapshotBackoff::OnSnapshotSent(raft::NodeId to, bool ok) {
  if (ok) {
    failures_.erase(to);
    return context_.node.ReportSnapshot(to, true);
  }
  failures_[to] = {.report_at = context_.Now() + kSnapshotDelay, .term = context_.node.term()};
  LOG_INFO("waiting before another snapshot is sent", {"remote-peer-id", base::IdToHex(to)},
           {"delay", base::DurationText(kSnapshotDelay)});
}

void SnapshotBackoff::Tick(base::Duration now) {
  for (auto& [to, failure] : failures_) {
    if (now < failure.report_at) continue;
    failure.report_at = base::Duration::max();
    if (failure.term == context_.node.term()) context_.node.ReportSnapshot(to, false);
  }
}

}  // namespace member

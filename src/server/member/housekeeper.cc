#include "member/housekeeper.h"

#include <algorithm>
#include <string>
#include <vector>

#include "base/log.h"
#include "member/bootstrap.h"
#include "wal/snap_file.h"

namespace member {
namespace {

constexpr base::Duration kHousekeepingInterval = std::chrono::seconds(30);

}  // namespace

Housekeeper::Housekeeper(const MemberOptions& options, wal::Log& log, const MemberStatus& status,
                         base::Executor& executor)
    : options_(options), log_(log), status_(status), executor_(executor) {
  executor_.Post([this] { RunPeriodically(); });
}

void Housekeeper::Wake() {
  executor_.Post([this] { Run(/*periodic=*/false); });
}

void Housekeeper::RunPeriodically() {
  Run(/*periodic=*/true);
  executor_.PostAt(options_.clock->Monotonic() + kHousekeepingInterval,
                   [this] { RunPeriodically(); });
}

void Housekeeper::Run(bool periodic) {
  if (status_.failed) return;
  if (const absl::Status status = log_.PreallocateNext(); !status.ok())
    LOG_WARN("failed to preallocate the next log segment", {"error", status});

  const std::string snap_dir = PathsOf(options_).snap_dir;
  const auto segments = log_.Purge(options_.max_wals);
  if (!segments.ok()) LOG_WARN("failed to purge log segments", {"error", segments.status()});
  // These files are small, so they can stay as long as etcd's do.
  const auto snaps = periodic
                         ? wal::PurgeSnapFiles(*options_.files, snap_dir, options_.max_snapshots)
                         : std::vector<std::string>();
  if (!snaps.ok()) LOG_WARN("failed to purge snapshot files", {"error", snaps.status()});
  // Received, but overtaken by the log. One above the applied index may wait to be installed.
  const uint64_t overtaken = std::min(status_.snapshot_index.load(), status_.applied_index.load());
  const auto databases = wal::RemoveSnapDbsBelow(*options_.files, snap_dir, overtaken);
  if (!databases.ok())
    LOG_WARN("failed to remove received databases", {"error", databases.status()});

  for (const auto* names : {&segments, &snaps, &databases}) {
    if (!names->ok()) continue;
    for (const std::string& name : **names) LOG_INFO("purged", {"path", name});
  }
}

}  // namespace member

// What a keeper remembers of a cluster between two runs. While the stores are intact, its loss
// costs a new timeline's name and a proof at most. Blocking; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/files.h"
#include "capture/archiver.h"
#include "capture/timeline.h"
#include "catalog/breaks.h"
#include "catalog/inventory.h"
#include "maintenance/clock_watch.h"

namespace agent {

// How the daemon's retention went the last time.
struct RetentionRun {
  catalog::Time at{0};  // 0: never
  uint64_t objects = 0;
  uint64_t bytes = 0;
  std::string stopped;  // why nothing was deleted, or a store kept its copies; empty: all is well
};

// The newest suspect snapshot that nobody has accepted, in case the stores lose it.
struct OpenAlarm {
  std::string snapshot;  // its first name
  int64_t revision = 0;
  std::string why;
};

// The cluster as it was before a break. It may still be the real one.
struct LeftTimeline {
  catalog::Timeline timeline;
  capture::HistoryMark mark;
};

struct StateFile {
  catalog::Timeline timeline;
  capture::HistoryMark mark;  // the newest state of the cluster that was seen
  capture::ArchivePosition archive;
  catalog::Time watched_at{0};
  // The archive lacks digests or a lease's TTL up to here, so a snapshot has to follow.
  int64_t incomplete_until = 0;
  // Members that others have disagreed with, until a snapshot is proven again. If their data
  // changes, they were repaired.
  std::set<uint64_t> doubted_members;
  // The last full, whole facts; nothing before the first one.
  std::optional<catalog::Object> last_full;
  std::optional<catalog::Break> history_break;  // until the timeline's first snapshot is taken
  std::optional<OpenAlarm> alarm;
  std::optional<LeftTimeline> left;  // while there is a `history_break` or an `alarm`
  RetentionRun retention;
  maintenance::ClockState clock;  // as the daemon saw it last
};

// Where it lies.
std::string StatePath(const std::string& state_dir, const std::string& cluster);

// NotFound when there is none; DataLoss when it is damaged.
absl::StatusOr<StateFile> LoadState(base::Files& files, const std::string& path);
absl::Status SaveState(base::Files& files, const std::string& path, const StateFile& state);

}  // namespace agent

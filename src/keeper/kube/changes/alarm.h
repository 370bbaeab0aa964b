// The mass-deletion alarm: raised when many objects are deleted within a minute.
//
// Events, leases and leased keys never count. Pods and other objects that controllers replace count
// only while their namespace is being deleted.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <unordered_set>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "base/files.h"
#include "base/mutex.h"
#include "changes/archive.h"
#include "changes/describe.h"

namespace changes {

// How long after its last deletion an alarm sets the metric, and stays in `status`.
inline constexpr base::Duration kAlarmFiresFor = std::chrono::hours(1);
inline constexpr base::Duration kAlarmShownFor = std::chrono::hours(24);

struct MassDeletion {
  std::string timeline;
  catalog::Range revisions;
  catalog::Time began{0};
  catalog::Time ended{0};
  uint64_t objects = 0;
  // By the etcd key of the namespace or CRD that they belong to. "" stands for cluster-wide objects
  // and for what no longer fitted, "*" for keys that hold no Kubernetes object.
  std::map<std::string, uint64_t> scopes;
  // The namespaces and CRDs that were deleted themselves, by key: the revision at which they were
  // first seen terminating; 0: never.
  std::map<std::string, int64_t> heads;
  // Of the first objects that no controller makes: how many, and the hashes of the keys of those
  // that have not been created again.
  uint64_t followed = 0;
  std::set<uint64_t> missing;

  bool IsUndone() const { return followed > 0 && missing.empty(); }
};

// "214 objects were deleted at 2026-08-10 02:14:05Z, with namespace/shop". Not escaped.
std::string AlarmText(const MassDeletion& alarm);
// At least one.
std::vector<std::string> UndoCommands(const CommandTarget& target, const MassDeletion& alarm);

std::string AlarmsPath(const std::string& state_dir, const std::string& cluster);
// DataLoss if `text` is not what DeletionWatch saves.
absl::StatusOr<std::vector<MassDeletion>> ParseAlarms(std::string_view text);
// Those that ended less than `age` ago, oldest first. None if there is no file.
absl::StatusOr<std::vector<MassDeletion>> LoadAlarms(base::Files& files, const std::string& path,
                                                     catalog::Time now, base::Duration age);

// Watches a cluster's revisions and keeps the newest alarms in a file. Thread-safe.
class DeletionWatch {
 public:
  // Continues from the file. `threshold`: objects within a minute; 0: never.
  DeletionWatch(base::Files& files, std::string path, uint32_t threshold);

  // Revisions that it has seen before are ignored. A new alarm is saved before this returns; if
  // that fails, Flush tries again and reports it.
  void OnRevision(const catalog::Timeline& timeline, const events::RevisionView& revision);
  // Saves what changed since. Call it every second or so, and last.
  absl::Status Flush();

  // Oldest first, also those that are not saved yet.
  std::vector<MassDeletion> alarms() const;

 private:
  struct Deletion {
    int64_t revision = 0;
    catalog::Time time{0};
    std::string scope;
    bool of_head = false;  // its scope is being deleted as a whole, since `head_revision`
    int64_t head_revision = 0;
    bool in_alarm = false;
    uint64_t key_hash = 0;  // 0: its return is not followed
  };

  void OnPut(const Event& event) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void OnDelete(const Event& event) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void Count(Deletion deletion) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void AddToAlarm(Deletion* deletion) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::Status Save() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  base::Files& files_;
  const std::string path_;
  const uint32_t threshold_;

  mutable base::Mutex mutex_;
  std::vector<MassDeletion> alarms_ ABSL_GUARDED_BY(mutex_);
  bool unsaved_ ABSL_GUARDED_BY(mutex_) = false;
  bool raised_ ABSL_GUARDED_BY(mutex_) = false;  // by the current revision
  std::string timeline_ ABSL_GUARDED_BY(mutex_);
  int64_t revision_ ABSL_GUARDED_BY(mutex_) = 0;
  int64_t resumed_until_ ABSL_GUARDED_BY(mutex_) = 0;    // a little past the alarm that was loaded
  std::deque<Deletion> recent_ ABSL_GUARDED_BY(mutex_);  // the last `threshold_`
  size_t unexamined_ ABSL_GUARDED_BY(mutex_) = 0;        // at its end: came since it was last dense
  std::map<std::string, int64_t> terminating_ ABSL_GUARDED_BY(mutex_);  // as MassDeletion::heads
  std::unordered_set<size_t> leased_ ABSL_GUARDED_BY(mutex_);           // hashes of keys
};

}  // namespace changes

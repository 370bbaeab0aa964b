// Reasons to take a snapshot before the schedule asks for one. Not thread-safe.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "catalog/inventory.h"

namespace agent {

class SnapshotTriggers {
 public:
  explicit SnapshotTriggers(double suspect_share) : suspect_share_(suspect_share) {}

  // Any other reason.
  void Want(std::string why) { why_ = std::move(why); }
  // A revision came that created `keys_added` more keys than it deleted. When most keys of the last
  // snapshot are gone, only a new one can raise the alarm.
  void OnRevision(const catalog::Object& last_snapshot, int64_t revision, int64_t keys_added);

  // A snapshot is begun. It answers the reasons so far, unless it fails; not those that come later.
  void Begin();
  void End(bool taken);

  // Empty: none is wanted.
  const std::string& why() const { return why_; }

  // Whether the snapshot that has begun had a reason other than the schedule.
  bool was_requested() const { return !begun_why_.empty(); }
  // Counts lost keys from here on.
  void ForgetKeys() { keys_added_ = 0; }

 private:
  const double suspect_share_;
  std::string why_;
  int64_t keys_added_ = 0;
  // What the snapshot that is being taken answers.
  std::string begun_why_;
  int64_t begun_keys_added_ = 0;
};

}  // namespace agent

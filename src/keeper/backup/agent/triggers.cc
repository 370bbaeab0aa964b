#include "agent/triggers.h"

#include <utility>

#include "catalog/suspicion.h"

namespace agent {

void SnapshotTriggers::OnRevision(const catalog::Object& last_snapshot, int64_t revision,
                                  int64_t keys_added) {
  if (revision <= last_snapshot.last_revision) return;
  keys_added_ += keys_added;
  if (last_snapshot.key_count < catalog::SuspicionLimits().keys_min) return;
  const double lost = -static_cast<double>(keys_added_);
  if (lost > suspect_share_ * static_cast<double>(last_snapshot.key_count)) {
    why_ = "most keys were deleted";
  }
}

void SnapshotTriggers::Begin() {
  begun_why_ = std::exchange(why_, "");
  begun_keys_added_ = std::exchange(keys_added_, 0);
}

void SnapshotTriggers::End(bool taken) {
  if (taken) return;
  if (why_.empty()) why_ = begun_why_;
  keys_added_ += begun_keys_added_;
}

}  // namespace agent

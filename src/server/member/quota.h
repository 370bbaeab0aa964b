// The backend quota of one member. A write is refused up front by the member that takes it from the
// client. The others must apply it whatever their own size, and raise the NOSPACE alarm afterwards.
// Thread-safe.
#pragma once

#include <atomic>
#include <cstdint>

#include "member/options.h"
#include "mvcc/backend.h"

namespace member {

class Quota {
 public:
  Quota(const MemberOptions& options, const mvcc::Backend& backend)
      : backend_(backend),
        bytes_(options.quota_bytes == 0 ? kDefaultQuotaBytes : options.quota_bytes),
        counts_live_pages_(options.quota_counts_live_pages) {}

  // Negative when there is no quota.
  int64_t bytes() const { return bytes_; }
  // A request without cost always has room.
  bool HasRoom(uint64_t cost) const {
    if (cost == 0 || bytes_ < 0) return true;
    const mvcc::BackendSizes sizes = backend_.sizes();
    const uint64_t used = counts_live_pages_ ? sizes.live_bytes : sizes.file_bytes;
    return used + cost < static_cast<uint64_t>(bytes_);
  }

  // A write that another member has admitted is about to be applied.
  void NoteRemoteWrite(uint64_t cost) {
    if (!HasRoom(cost)) exceeded_.store(true);
  }
  // Whether one of them found no room since the last call.
  bool TakeExceeded() { return exceeded_.exchange(false); }

 private:
  const mvcc::Backend& backend_;
  const int64_t bytes_;
  const bool counts_live_pages_;
  std::atomic<bool> exceeded_{false};
};

}  // namespace member

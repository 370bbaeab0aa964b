#include "capture/assembler.h"

#include <algorithm>

#include "base/status.h"
#include "proto/rpc.pb.h"

namespace capture {

absl::Status Assembler::Take(const etcdserverpb::WatchResponse& response, base::Duration seen_from,
                             base::Duration seen_to,
                             absl::FunctionRef<void(std::string_view key, int64_t lease)> key_met,
                             absl::FunctionRef<absl::Status(WholeRevision&)> each) {
  for (const mvccpb::Event& event : response.events()) {
    const int64_t revision = event.kv().mod_revision();
    if (revision < next_revision_) {
      if (pending() || revision <= 0) {
        return base::MakeStatus(absl::StatusCode::kDataLoss,
                                "the watch delivered revision {} after {}", revision,
                                next_revision_);
      }
      continue;  // of a watch that was opened one earlier
    }
    if (pending() && revision > next_revision_) RETURN_IF_ERROR(Complete(each));
    if (revision != next_revision_) {
      return base::MakeStatus(absl::StatusCode::kDataLoss,
                              "the watch delivered revision {} where {} should come", revision,
                              next_revision_);
    }
    if (!pending()) seen_from_ = seen_from;
    seen_to_ = seen_to;
    PendingEvent& taken = events_.emplace_back();
    taken.tombstone = event.type() == mvccpb::Event::DELETE;
    taken.creates = !taken.tombstone && event.kv().version() == 1;
    taken.key_value = event.kv().SerializeAsString();
    pending_bytes_ += taken.key_value.size();
    key_met(event.kv().key(), event.kv().lease());
  }
  if (pending() && !response.fragment()) return Complete(each);
  return absl::OkStatus();
}

absl::Status Assembler::Complete(absl::FunctionRef<absl::Status(WholeRevision&)> each) {
  WholeRevision whole;
  whole.view.revision = next_revision_;
  // Between two of its fragments the clock may have been set back.
  whole.view.seen_from = std::min(seen_from_, seen_to_);
  whole.view.seen_to = seen_to_;
  for (const PendingEvent& event : events_) {
    whole.view.events.push_back({.tombstone = event.tombstone, .key_value = event.key_value});
    whole.keys_added += int64_t{event.creates} - int64_t{event.tombstone};
  }
  absl::Status status = each(whole);
  ++next_revision_;
  events_.clear();
  pending_bytes_ = 0;
  return status;
}

}  // namespace capture

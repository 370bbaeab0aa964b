#include "capture/states.h"

#include <algorithm>

#include "base/check.h"
#include "base/status.h"
#include "client/methods.h"
#include "mvcc/key_value.h"
#include "proto/rpc.pb.h"

namespace capture {
namespace {

constexpr base::Duration kPageTimeout = std::chrono::seconds(3);
// A member builds each page in memory, but also walks its index of all later keys for it.
constexpr size_t kPageBytes = size_t{2} << 20;
constexpr int64_t kPageKeysMax = 1000;
// Bounds the memory of a read that takes long, and the record of its witness.
constexpr size_t kWaitingChangesMax = 500'000;

}  // namespace

void States::Append(int64_t revision, events::StateDigest digest) {
  if (!digests.empty() && revision == last()) digests.pop_back();
  if (digests.empty() || revision != last() + 1) *this = {.first = revision};
  digests.push_back(digest);
}

void States::ForgetBefore(int64_t revision) {
  const int64_t count = std::min(revision, last()) - first;
  if (count <= 0) return;
  digests.erase(digests.begin(), digests.begin() + count);
  first += count;
}

absl::Status RunState::ReadPage(client::Client& member) {
  etcdserverpb::RangeRequest request;
  request.set_key(next_key_);
  request.set_range_end(std::string(1, '\0'));
  request.set_limit(page_keys_);
  request.set_revision(pinned_);
  request.set_serializable(true);
  const auto page =
      member.Call(client::kRange, request, {.timeout = kPageTimeout, .fail_fast = true});
  if (absl::IsOutOfRange(page.status()) && newest_ > pinned_) {
    PinNewest();
    return absl::OkStatus();
  }
  if (!page.ok()) {
    page_keys_ = std::max<int64_t>(1, page_keys_ / 4);
    return page.status();
  }

  size_t bytes = 0;
  std::string stored;
  for (const mvccpb::KeyValue& kv : page->kvs()) {
    kv.SerializeToString(&stored);
    rows_.Put(kv.key(), stored);
    bytes += stored.size();
  }
  all_read_ = !page->more() || page->kvs().empty();
  if (all_read_) return absl::OkStatus();
  next_key_ = page->kvs().rbegin()->key() + '\0';
  const int64_t fitting =
      page_keys_ * static_cast<int64_t>(kPageBytes) / static_cast<int64_t>(bytes + 1);
  page_keys_ = std::clamp<int64_t>(fitting, 1, std::min(4 * page_keys_, kPageKeysMax));
  return absl::OkStatus();
}

// The keys that were read stay right with the changes applied, and the others are still to be read.
void RunState::PinNewest() {
  for (const events::LiveRows::Change& change : waiting_) rows_.Apply(change);
  waiting_.clear();
  waiting_ends_.clear();
  pinned_ = newest_;
}

States RunState::Finish() {
  CHECK(all_read_ && !finished_);
  finished_ = true;
  States states{.first = pinned_, .digests = {rows_.DigestAt(pinned_)}};
  size_t next = 0;
  for (const size_t end : waiting_ends_) {
    for (; next < end; ++next) rows_.Apply(waiting_[next]);
    states.digests.push_back(rows_.DigestAt(states.last() + 1));
  }
  waiting_ = decltype(waiting_)();
  waiting_ends_ = decltype(waiting_ends_)();
  return states;
}

events::StateDigest RunState::Apply(const events::RevisionView& revision) {
  CHECK(revision.revision == newest_ + 1);
  newest_ = revision.revision;
  for (const events::EventView& event : revision.events) {
    std::string_view key;
    CHECK(mvcc::DecodeKey(event.key_value, &key));  // the assembler has encoded it
    const events::LiveRows::Change change = event.tombstone
                                                ? events::LiveRows::DeletionOf(key)
                                                : events::LiveRows::PutOf(key, event.key_value);
    if (finished_) {
      rows_.Apply(change);
    } else {
      waiting_.push_back(change);
    }
  }
  if (finished_) return rows_.DigestAt(newest_);
  waiting_ends_.push_back(waiting_.size());
  if (waiting_.size() > kWaitingChangesMax) PinNewest();
  return 0;
}

absl::StatusOr<events::StateDigest> ReadState(client::Client& member, int64_t revision) {
  RunState state(revision);
  while (!state.all_read()) RETURN_IF_ERROR(state.ReadPage(member));
  return state.Finish().At(revision);
}

}  // namespace capture

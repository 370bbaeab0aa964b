#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "base/wire.h"
#include "mvcc/key_queue.h"
#include "mvcc/store.h"
#include "mvcc/store_impl.h"

namespace mvcc {
namespace {

uint64_t ZigZag(int64_t v) {
  return static_cast<uint64_t>(v) << 1 ^ static_cast<uint64_t>(v >> 63);
}
int64_t UnZigZag(uint64_t v) { return static_cast<int64_t>(v >> 1 ^ (~(v & 1) + 1)); }

}  // namespace

struct RangeCursor::State {
  State(const Store& s, const RangeQuery& q)
      : store(s), query(q), key(q.key), range_end(q.range_end) {
    query.key = key;
    query.range_end = range_end;
  }

  const Store& store;
  RangeQuery query;
  const std::string key;
  const std::string range_end;
  ReadPoint point;
  std::unique_ptr<IndexWalk> walk;
  bool walking = true;                    // the walk has more
  std::vector<std::string_view> records;  // of the slice at hand, in the pinned view
  size_t next_record = 0;
  int64_t walked = 0;  // keys taken from the walk, at most the limit
  bool more = false;
  // A plan: where each record lies in the pinned view, as its address' difference from the one
  // before (zigzag) and its size, both varints.
  std::string plan;
  size_t plan_at = 0;
  uintptr_t plan_last = 0;
  int64_t count = -1;
  // Keys without values come from the index alone, in the place of records and a plan.
  const bool lists_keys = ListsKeys(query);
  KeyQueue keys;
  uint64_t key_bytes = 0;  // of all that were pushed, as in a response but without their tags

  absl::Status TakePoint();
  absl::Status MoveToNewDb();
  absl::StatusOr<Size> MakePlan(uint32_t field);
  void PushKey(std::string_view found, const KeyState& state);
  absl::Status SliceFromIndex();
  absl::Status AllSorted();
  void SliceFromPlan();
  absl::Status Refill();
  bool AtHand() const { return next_record < records.size() || !keys.empty(); }
  absl::Status Count();
};

RangeCursor::RangeCursor() = default;
RangeCursor::~RangeCursor() = default;

absl::StatusOr<std::unique_ptr<RangeCursor>> RangeCursor::Open(const Store& store,
                                                               const RangeQuery& query) {
  std::unique_ptr<RangeCursor> cursor(new RangeCursor);
  cursor->state_ = std::make_unique<State>(store, query);
  State& state = *cursor->state_;
  store.impl_->ranges.fetch_add(1, std::memory_order_relaxed);
  absl::Status counted;
  do {
    RETURN_IF_ERROR(state.TakePoint());
    counted = query.count_only ? state.Count() : absl::OkStatus();
  } while (MayBeginAnew(query.revision, counted));
  RETURN_IF_ERROR(counted);
  cursor->revision_ = state.point.revision;
  cursor->read_revision_ = state.point.at_main;
  return cursor;
}

// Begins at the revision asked for, or at what is current now.
absl::Status RangeCursor::State::TakePoint() {
  walking = !query.count_only;
  walked = 0;
  more = false;
  plan.clear();
  keys = {};
  key_bytes = 0;
  count = -1;
  {
    std::shared_lock lock(store.impl_->lock);
    RETURN_IF_ERROR(TakeReadPoint(store, *store.impl_, query, nullptr, &point));
    point.view = store.impl_->View(store.backend());
  }
  walk = std::make_unique<IndexWalk>(store, key, range_end, point);
  return absl::OkStatus();
}

// The walk goes on at the same revision. No record of the old database may be at hand.
absl::Status RangeCursor::State::MoveToNewDb() {
  std::shared_lock lock(store.impl_->lock);
  RETURN_IF_ERROR(TakeReadPoint(store, *store.impl_, {.revision = point.at_main}, nullptr, &point));
  point.view = store.impl_->View(store.backend());
  return absl::OkStatus();
}

void RangeCursor::State::PushKey(std::string_view found, const KeyState& state) {
  keys.Push(found, state);
  const size_t bytes = EncodedSize(KeyOnly(found, state));
  key_bytes += base::wire::VarintSize(bytes) + bytes;
}

absl::Status RangeCursor::State::SliceFromIndex() {
  std::vector<Revision> revisions;
  const auto visit = [&](std::string_view found, const KeyState& state) {
    if (query.limit > 0 && walked == query.limit) {
      more = true;
      return false;
    }
    ++walked;
    if (lists_keys) {
      PushKey(found, state);
    } else {
      revisions.push_back(state.mod);
    }
    return true;
  };
  ASSIGN_OR_RETURN(walking, walk->Slice(visit));
  next_record = 0;
  return LocateRecords(store, point, revisions, &records);
}

absl::Status RangeCursor::State::AllSorted() {
  RangeResult result;
  if (lists_keys) {
    const auto push = [this](std::string_view found, const KeyState& state) {
      PushKey(found, state);
    };
    RETURN_IF_ERROR(VisitSortedKeys(store, query, point, &result, push));
  } else {
    ASSIGN_OR_RETURN(records, SortedRecords(store, query, point, &result));
  }
  walked = result.returned;
  walking = false;
  more = result.more;
  count = result.count;
  return absl::OkStatus();
}

absl::Status RangeCursor::State::Count() {
  if (count >= 0) return absl::OkStatus();
  if (!query.count_only && !more) {
    count = walked;
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(count, IndexWalk(store, key, range_end, point).Count());
  return absl::OkStatus();
}

void RangeCursor::State::SliceFromPlan() {
  records.clear();
  next_record = 0;
  const char* p = plan.data() + plan_at;
  const char* const end = plan.data() + plan.size();
  while (p != end && records.size() < kKeysPerLock) {
    uint64_t delta = 0;
    uint64_t size = 0;
    CHECK(base::wire::Reader::ReadVarint(&p, end, &delta) &&
          base::wire::Reader::ReadVarint(&p, end, &size));
    plan_last += static_cast<uintptr_t>(UnZigZag(delta));
    records.emplace_back(reinterpret_cast<const char*>(plan_last), size);
  }
  plan_at = static_cast<size_t>(p - plan.data());
}

// Afterwards a record is at hand, unless there is none any more.
absl::Status RangeCursor::State::Refill() {
  while (!AtHand() && walking) RETURN_IF_ERROR(SliceFromIndex());
  if (!AtHand()) SliceFromPlan();
  return absl::OkStatus();
}

absl::StatusOr<RangeCursor::Size> RangeCursor::Plan(uint32_t field) {
  State& state = *state_;
  while (true) {
    absl::StatusOr<Size> size = state.MakePlan(field);
    if (!MayBeginAnew(state.query.revision, size.status())) return size;
    RETURN_IF_ERROR(state.TakePoint());
    revision_ = state.point.revision;
    read_revision_ = state.point.at_main;
  }
}

absl::StatusOr<RangeCursor::Size> RangeCursor::State::MakePlan(uint32_t field) {
  Size size;
  uintptr_t last = 0;
  std::string key_only;
  while (walking) {
    RETURN_IF_ERROR(InKeyOrder(query) ? SliceFromIndex() : AllSorted());
    for (size_t i = 0; i < records.size(); ++i) {
      const std::string_view stored = records[i];
      const auto address = reinterpret_cast<uintptr_t>(stored.data());
      base::wire::AppendVarint(&plan, ZigZag(static_cast<int64_t>(address - last)));
      base::wire::AppendVarint(&plan, stored.size());
      last = address;
      if (query.keys_only) {
        PrefetchBehind(records, i);
        key_only.clear();
        RETURN_IF_ERROR(AppendRecord(query, stored, field, &key_only));
        size.bytes += key_only.size();
      } else {
        size.bytes += FieldSize(field, stored.size());
      }
    }
    records.clear();
  }
  if (lists_keys)
    size.bytes =
        key_bytes + static_cast<uint64_t>(walked) * base::wire::VarintSize(uint64_t{field} << 3);
  records.shrink_to_fit();
  RETURN_IF_ERROR(Count());
  size.more = more;
  size.count = count;
  return size;
}

absl::StatusOr<RangeCursor::Chunk> RangeCursor::Next(size_t keys_max, uint64_t bytes_max,
                                                     std::string* out, uint32_t field) {
  State& state = *state_;
  if (state.walking && !InKeyOrder(state.query)) RETURN_IF_ERROR(Plan(field).status());
  const size_t size_before = out->size();
  Chunk chunk;
  std::vector<std::string_view> copied;
  // After the copy: with a slow client, the records were located long ago.
  const auto verify = [&] {
    absl::Status verified = state.point.view->Verify(copied);
    copied.clear();
    return verified;
  };
  const auto fill = [&]() -> absl::Status {
    RETURN_IF_ERROR(state.Refill());
    while (state.AtHand() && static_cast<size_t>(chunk.returned) < keys_max &&
           out->size() - size_before < bytes_max) {
      if (state.lists_keys) {
        const KeyQueue::Entry entry = state.keys.Pop();
        AppendKeyOnly(field, entry.key, entry.state, out);
      } else {
        PrefetchBehind(state.records, state.next_record);
        copied.push_back(state.records[state.next_record++]);
        RETURN_IF_ERROR(AppendRecord(state.query, copied.back(), field, out));
      }
      ++chunk.returned;
      if (copied.size() == kRecordsPerVerify) RETURN_IF_ERROR(verify());
      // At once, since the last chunk should know that it is the last.
      RETURN_IF_ERROR(state.Refill());
    }
    return state.AtHand() ? absl::OkStatus() : state.Count();
  };
  absl::Status status;
  while (status.ok()) {
    const absl::Status filled = fill();
    status = verify();
    status.Update(filled);
    if (!absl::IsAborted(status)) break;
    status = state.MoveToNewDb();
  }
  if (!status.ok()) {
    out->resize(size_before);
    return status;
  }
  chunk.done = !state.AtHand();
  if (chunk.done) {
    chunk.more = state.more;
    chunk.count = state.count;
  }
  return chunk;
}

}  // namespace mvcc

// Range queries: the steps of RangeRequest, in the order and with the quirks that clients know.
#include <algorithm>
#include <compare>

#include "base/check.h"
#include "base/prefetch.h"
#include "base/status.h"
#include "base/wire.h"
#include "mvcc/store.h"
#include "mvcc/store_impl.h"

namespace mvcc {
namespace {

// Left free behind the records of a response for what follows them, or all would be copied again.
constexpr size_t kRoomBehindRecords = 64;

// A key-value on its way into an answer.
struct Item {
  KeyState state;
  std::string_view stored;  // in the pinned view; located when needed
  std::string_view value;   // for sorting by value
  size_t place = 0;         // in key order
};

bool HasFilters(const RangeQuery& query) {
  return query.min_mod_revision != 0 || query.max_mod_revision != 0 ||
         query.min_create_revision != 0 || query.max_create_revision != 0;
}

bool Passes(const RangeQuery& query, const KeyState& state) {
  if (query.max_mod_revision != 0 && state.mod.main > query.max_mod_revision) return false;
  if (query.min_mod_revision != 0 && state.mod.main < query.min_mod_revision) return false;
  if (query.max_create_revision != 0 && state.created > query.max_create_revision) return false;
  return query.min_create_revision == 0 || state.created >= query.min_create_revision;
}

absl::Status MissingRecord(const Store& store, Revision revision) {
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "db file {}: expected a record of revision {}_{}, found none",
                          store.backend().path(), revision.main, revision.sub);
}

absl::StatusOr<std::string_view> FetchStored(const Store& store, const ReadPoint& point,
                                             const KeyState& state) {
  ASSIGN_OR_RETURN(const std::optional<std::string_view> stored, point.view->Find(state.mod));
  if (!stored.has_value()) return MissingRecord(store, state.mod);
  return *stored;
}

void AppendAsField(uint32_t field, const KeyValue& kv, std::string* out) {
  base::wire::AppendTag(out, field, base::wire::Type::kBytes);
  base::wire::AppendVarint(out, EncodedSize(kv));
  AppendKeyValue(kv, out);
}

}  // namespace

size_t FieldSize(uint32_t field, size_t bytes) {
  return base::wire::VarintSize(uint64_t{field} << 3) + base::wire::VarintSize(bytes) + bytes;
}

KeyValue KeyOnly(std::string_view key, const KeyState& state) {
  KeyValue kv;
  kv.key = key;
  kv.create_revision = state.created;
  kv.mod_revision = state.mod.main;
  kv.version = state.version;
  return kv;
}

void AppendKeyOnly(uint32_t field, std::string_view key, const KeyState& state, std::string* out) {
  AppendAsField(field, KeyOnly(key, state), out);
}

absl::Status AppendRecord(const RangeQuery& query, std::string_view stored, uint32_t field,
                          std::string* out) {
  if (!query.keys_only) {
    AppendField(field, stored, out);
    return absl::OkStatus();
  }
  ASSIGN_OR_RETURN(KeyValue kv, DecodeKeyValue(stored));
  kv.value = {};
  AppendAsField(field, kv, out);
  return absl::OkStatus();
}

absl::Status TakeReadPoint(const Store& store, const Store::Impl& impl, const RangeQuery& query,
                           const WriteTxn* txn, ReadPoint* point) {
  const int64_t current = store.current_revision();
  point->epoch = impl.epoch;
  point->revision = current;
  point->at_main = query.revision <= 0 ? current : query.revision;
  if (txn != nullptr) {
    point->revision = txn->header_revision();
    if (query.revision <= 0) point->at_main = txn->header_revision();
  }
  if (query.revision > current) return FutureRevisionError();
  if (point->at_main < store.compact_revision()) return CompactedError();
  return absl::OkStatus();
}

absl::Status LocateRecords(const Store& store, const ReadPoint& point,
                           std::span<const Revision> revisions,
                           std::vector<std::string_view>* records) {
  records->clear();
  records->reserve(revisions.size());
  std::vector<std::optional<std::string_view>> found;
  // In slices, because each lookup needs several times the memory of its result.
  for (; !revisions.empty(); revisions = revisions.subspan(found.size())) {
    found.assign(std::min(revisions.size(), kKeysPerLock), std::nullopt);
    RETURN_IF_ERROR(point.view->LocateMany(revisions.first(found.size()), found));
    for (size_t i = 0; i < found.size(); ++i) {
      if (!found[i].has_value()) return MissingRecord(store, revisions[i]);
      records->push_back(*found[i]);
    }
  }
  return absl::OkStatus();
}

void PrefetchBehind(std::span<const std::string_view> records, size_t at) {
  constexpr size_t kAhead = 4;
  constexpr size_t kLineBytes = 64;
  constexpr size_t kBytesMax = 2048;  // of a longer record the CPU guesses the rest
  if (at + kAhead >= records.size()) return;
  const std::string_view record = records[at + kAhead].substr(0, kBytesMax);
  // From the key before it, which is verified with it, to its last line.
  const auto begin = reinterpret_cast<uintptr_t>(record.data());
  for (uintptr_t line = (begin - kLineBytes / 2) & ~(kLineBytes - 1); line < begin + record.size();
       line += kLineBytes)
    base::Prefetch(reinterpret_cast<const char*>(line));
}

namespace {

// Sorts by anything but the key; ties have no promised order, and keep the key's. What lies beyond
// the limit stays unsorted.
void Sort(const RangeQuery& query, std::vector<Item>* items) {
  const auto compare = [&](const Item& a, const Item& b) -> std::strong_ordering {
    switch (query.sort_target) {
      case SortTarget::kKey:
        break;  // they are in key order
      case SortTarget::kVersion:
        return a.state.version <=> b.state.version;
      case SortTarget::kCreate:
        return a.state.created <=> b.state.created;
      case SortTarget::kMod:
        return a.state.mod.main <=> b.state.mod.main;
      case SortTarget::kValue:
        return a.value <=> b.value;
    }
    return std::strong_ordering::equal;
  };
  if (query.sort_target == SortTarget::kKey) {
    if (query.sort_order == SortOrder::kDescend) std::reverse(items->begin(), items->end());
    return;
  }
  const bool descending = query.sort_order == SortOrder::kDescend;
  const auto before = [&](const Item& a, const Item& b) {
    const std::strong_ordering order = descending ? compare(b, a) : compare(a, b);
    return order != std::strong_ordering::equal ? order == std::strong_ordering::less
                                                : a.place < b.place;
  };
  auto end = items->end();
  if (query.limit > 0 && query.limit < std::ssize(*items)) {
    end = items->begin() + query.limit;
    std::nth_element(items->begin(), end, items->end(), before);
  }
  std::sort(items->begin(), end, before);
}

}  // namespace

absl::Status IndexWalk::Check() const {
  if (impl_.epoch != point_.epoch) return absl::AbortedError("the database was replaced");
  if (point_.at_main < store_.compact_revision()) return CompactedError();
  return absl::OkStatus();
}

absl::StatusOr<bool> IndexWalk::Slice(
    absl::FunctionRef<bool(std::string_view, const KeyState&)> visit, size_t keys_max) {
  bool stopped = false;
  const auto until_stopped = [&](std::string_view key, const KeyState& state) {
    stopped = !visit(key, state);
    return !stopped;
  };
  std::shared_lock lock(impl_.lock);
  RETURN_IF_ERROR(Check());
  KeyIndex::Slice slice = impl_.index.Visit(key_, end_, point_.at_main, keys_max, until_stopped);
  if (slice.done || stopped) return false;
  key_ = std::move(slice.resume_key);
  return true;
}

absl::StatusOr<int64_t> IndexWalk::Count() {
  size_t count = 0;
  while (true) {
    std::shared_lock lock(impl_.lock);
    RETURN_IF_ERROR(Check());
    if (count == 0) {
      const std::optional<int64_t> quick = impl_.QuickCount(key_, end_, point_.at_main);
      if (quick.has_value()) return *quick;
    }
    KeyIndex::Slice slice = impl_.index.CountAt(key_, end_, point_.at_main, kKeysPerLock, &count);
    if (slice.done) return static_cast<int64_t>(count);
    key_ = std::move(slice.resume_key);
  }
}

bool Store::HasFewKeys(std::string_view key, std::string_view range_end, size_t keys_max) const {
  size_t live = 0;
  const std::shared_lock lock(impl_->lock);
  return impl_->index.CountAt(key, range_end, current_revision(), keys_max, &live).done;
}

absl::StatusOr<RangeResult> Store::Range(const RangeQuery& query, std::string* out,
                                         uint32_t field) const {
  impl_->ranges.fetch_add(1, std::memory_order_relaxed);
  const size_t size_before = out->size();
  while (true) {
    absl::StatusOr<RangeResult> result = RangeAt(query, nullptr, field, out);
    if (result.ok()) return result;
    out->resize(size_before);
    if (!MayBeginAnew(query.revision, result.status())) return result;
  }
}

namespace {

// The common case: one key.
absl::StatusOr<RangeResult> RangeOne(const Store& store, const RangeQuery& query,
                                     const ReadPoint& point, const std::optional<KeyState>& state,
                                     uint32_t field, std::string* out) {
  RangeResult result{.revision = point.revision,
                     .read_revision = point.at_main,
                     .count = state.has_value() ? 1 : 0,
                     .returned = 0,
                     .more = false};
  if (!state.has_value() || query.count_only || !Passes(query, *state)) return result;
  result.returned = 1;
  if (ListsKeys(query)) {
    AppendKeyOnly(field, query.key, *state, out);
    return result;
  }
  ASSIGN_OR_RETURN(const std::string_view stored, FetchStored(store, point, *state));
  if (!query.keys_only) out->reserve(out->size() + stored.size() + kRoomBehindRecords);
  RETURN_IF_ERROR(AppendRecord(query, stored, field, out));
  return result;
}

// Calls `use` with the place of each record, and verifies the records while they are in the CPU's
// cache.
absl::Status UseRecords(const ReadPoint& point, std::span<const std::string_view> records,
                        absl::FunctionRef<absl::Status(size_t)> use) {
  for (size_t first = 0; first < records.size(); first += kRecordsPerVerify) {
    const size_t count = std::min(kRecordsPerVerify, records.size() - first);
    absl::Status used;
    for (size_t i = first; i < first + count && used.ok(); ++i) {
      PrefetchBehind(records, i);
      used = use(i);
    }
    RETURN_IF_ERROR(point.view->Verify(records.subspan(first, count)));  // which explains more
    RETURN_IF_ERROR(used);
  }
  return absl::OkStatus();
}

absl::Status AppendRecords(const RangeQuery& query, const ReadPoint& point,
                           std::span<const std::string_view> records, uint32_t field,
                           std::string* out) {
  if (!query.keys_only && !records.empty()) {
    size_t bytes = out->size() + kRoomBehindRecords;
    for (const std::string_view stored : records) bytes += FieldSize(field, stored.size());
    out->reserve(bytes);
  }
  return UseRecords(point, records,
                    [&](size_t i) { return AppendRecord(query, records[i], field, out); });
}

// In key order and unfiltered. Stops after the limit.
absl::Status RangeInOrder(const Store& store, const RangeQuery& query, const ReadPoint& point,
                          uint32_t field, std::string* out, RangeResult* result) {
  IndexWalk walk(store, query.key, query.range_end, point);
  std::vector<Revision> revisions;
  const auto visit = [&](std::string_view key, const KeyState& state) {
    if (query.limit > 0 && result->returned == query.limit) {
      result->more = true;
      return false;
    }
    ++result->returned;
    if (query.keys_only) {
      AppendKeyOnly(field, key, state, out);
    } else {
      revisions.push_back(state.mod);
    }
    return true;
  };
  for (bool going = true; going;) {
    ASSIGN_OR_RETURN(going, walk.Slice(visit));
  }
  result->count = result->returned;
  if (result->more) {
    ASSIGN_OR_RETURN(result->count, IndexWalk(store, query.key, query.range_end, point).Count());
  }
  std::vector<std::string_view> records;
  RETURN_IF_ERROR(LocateRecords(store, point, revisions, &records));
  return AppendRecords(query, point, records, field, out);
}

absl::StatusOr<std::vector<std::string_view>> LocateItems(const Store& store,
                                                          const ReadPoint& point,
                                                          std::span<const Item> items) {
  std::vector<Revision> revisions;
  revisions.reserve(items.size());
  for (const Item& item : items) revisions.push_back(item.state.mod);
  std::vector<std::string_view> records;
  RETURN_IF_ERROR(LocateRecords(store, point, revisions, &records));
  return records;
}

absl::Status ReadValues(const Store& store, const ReadPoint& point, std::span<Item> items) {
  ASSIGN_OR_RETURN(const auto records, LocateItems(store, point, items));
  return UseRecords(point, records, [&](size_t i) -> absl::Status {
    ASSIGN_OR_RETURN(const KeyValue kv, DecodeKeyValue(records[i]));
    items[i].stored = records[i];
    items[i].value = kv.value;
    return absl::OkStatus();
  });
}

// Filtered, sorted and cut to the limit. `on_key` gets the keys in the order of their places.
absl::StatusOr<std::vector<Item>> SortedItems(const Store& store, const RangeQuery& query,
                                              const ReadPoint& point, RangeResult* result,
                                              absl::FunctionRef<void(std::string_view)> on_key) {
  // The limit cuts before sorting when the order asked for is none (whatever the target), or that
  // of keys.
  const bool early_limit =
      query.limit > 0 && !HasFilters(query) &&
      (query.sort_order == SortOrder::kNone ||
       (query.sort_target == SortTarget::kKey && query.sort_order == SortOrder::kAscend));
  std::vector<Item> items;
  bool cut = false;
  IndexWalk walk(store, query.key, query.range_end, point);
  const auto visit = [&](std::string_view key, const KeyState& state) {
    ++result->count;
    if (Passes(query, state)) {
      items.push_back({state, {}, {}, items.size()});
      on_key(key);
    }
    cut = early_limit && std::ssize(items) > query.limit;
    return !cut;
  };
  for (bool going = true; going;) {
    ASSIGN_OR_RETURN(going, walk.Slice(visit));
  }
  if (cut) {
    ASSIGN_OR_RETURN(result->count, IndexWalk(store, query.key, query.range_end, point).Count());
  }
  if (query.sort_target == SortTarget::kValue) RETURN_IF_ERROR(ReadValues(store, point, items));
  Sort(query, &items);
  if (query.limit > 0 && std::ssize(items) > query.limit) {
    items.resize(static_cast<size_t>(query.limit));
    result->more = true;
  }
  result->returned = std::ssize(items);
  return items;
}

}  // namespace

bool InKeyOrder(const RangeQuery& query) {
  return query.sort_target == SortTarget::kKey && query.sort_order != SortOrder::kDescend &&
         !HasFilters(query);
}

bool ListsKeys(const RangeQuery& query) {
  return query.keys_only && query.sort_target != SortTarget::kValue;
}

absl::StatusOr<std::vector<std::string_view>> SortedRecords(const Store& store,
                                                            const RangeQuery& query,
                                                            const ReadPoint& point,
                                                            RangeResult* result) {
  ASSIGN_OR_RETURN(const auto items,
                   SortedItems(store, query, point, result, [](std::string_view) {}));
  if (query.sort_target != SortTarget::kValue) return LocateItems(store, point, items);
  std::vector<std::string_view> records;
  records.reserve(items.size());
  for (const Item& item : items) records.push_back(item.stored);
  return records;
}

absl::Status VisitSortedKeys(const Store& store, const RangeQuery& query, const ReadPoint& point,
                             RangeResult* result,
                             absl::FunctionRef<void(std::string_view, const KeyState&)> visit) {
  std::string keys;
  std::vector<size_t> bounds = {0};  // in `keys`, by place
  const auto keep = [&](std::string_view key) { bounds.push_back(keys.append(key).size()); };
  ASSIGN_OR_RETURN(const auto items, SortedItems(store, query, point, result, keep));
  for (const Item& item : items)
    visit({keys.data() + bounds[item.place], keys.data() + bounds[item.place + 1]}, item.state);
  return absl::OkStatus();
}

absl::StatusOr<RangeResult> Store::RangeAt(const RangeQuery& query, const WriteTxn* txn,
                                           uint32_t field, std::string* out) const {
  ReadPoint point;
  const bool one = query.range_end.empty();
  std::optional<KeyState> state;
  {
    std::shared_lock lock(impl_->lock);
    RETURN_IF_ERROR(TakeReadPoint(*this, *impl_, query, txn, &point));
    if (one) state = impl_->index.Get(query.key, point.at_main);
    // Pinned under the lock: a physical compaction can have removed nothing that is visible at this
    // point.
    if (!query.count_only) point.view = impl_->View(backend_);
  }
  if (one) return RangeOne(*this, query, point, state, field, out);
  RangeResult result{.revision = point.revision,
                     .read_revision = point.at_main,
                     .count = 0,
                     .returned = 0,
                     .more = false};
  if (query.count_only) {
    ASSIGN_OR_RETURN(result.count, IndexWalk(*this, query.key, query.range_end, point).Count());
    return result;
  }
  if (InKeyOrder(query)) {
    RETURN_IF_ERROR(RangeInOrder(*this, query, point, field, out, &result));
    return result;
  }
  if (ListsKeys(query)) {
    RETURN_IF_ERROR(VisitSortedKeys(*this, query, point, &result, [&](auto key, const auto& found) {
      AppendKeyOnly(field, key, found, out);
    }));
    return result;
  }
  ASSIGN_OR_RETURN(const auto records, SortedRecords(*this, query, point, &result));
  RETURN_IF_ERROR(AppendRecords(query, point, records, field, out));
  return result;
}

}  // namespace mvcc

#include "member/apply/txn.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "base/check.h"
#include "base/log.h"
#include "base/status.h"
#include "base/wire.h"
#include "bolt/damage.h"
#include "member/apply/txn_size.h"
#include "member/errors.h"
#include "mvcc/key_for_log.h"
#include "mvcc/key_value.h"

namespace member {
namespace {

namespace wire = base::wire;

// Field numbers of the response messages.
constexpr uint32_t kHeader = 1;
constexpr uint32_t kHeaderRevision = 3;
constexpr uint32_t kPutPrevKv = 2;
constexpr uint32_t kDeleteCount = 2;
constexpr uint32_t kDeletePrevKvs = 3;
constexpr uint32_t kRangeMore = 3;
constexpr uint32_t kRangeCount = 4;
constexpr uint32_t kTxnSucceeded = 2;
constexpr uint32_t kTxnResponses = 3;
constexpr uint32_t kOpRange = 1;
constexpr uint32_t kOpPut = 2;
constexpr uint32_t kOpDelete = 3;
constexpr uint32_t kOpTxn = 4;

// Decodes the record that the index names for `key`. One that is damaged but still decodes would
// send this member down another branch than the others.
absl::StatusOr<mvcc::KeyValue> DecodeRecordOf(std::string_view key, std::string_view stored) {
  ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(stored));
  if (kv.key == key) return kv;
  return base::MakeStatus(absl::StatusCode::kDataLoss, "the db record of key {} is damaged",
                          base::JsonString(mvcc::KeyForLog(key)));
}

// Ends the process when a write fails half way: ending the transaction would publish that half.
// One that met a damaged page stays invisible, so that the member can go on to repair itself.
void CheckNotPartial(const mvcc::WriteTxn& txn, const absl::Status& status) {
  if (!status.ok() && txn.changed() && !bolt::IsDamage(status))
    base::CheckFailed(__FILE__, __LINE__, "the store is readable", base::Message(status));
}

// What the compares of a txn look at: the state before the txn.
class CompareSource {
 public:
  virtual ~CompareSource() = default;
  // Calls `visit` with each stored key-value of the interval, in key order, until it returns false.
  virtual absl::Status Visit(std::string_view key, std::string_view range_end, bool want_value,
                             absl::FunctionRef<bool(const mvcc::KeyValue&)> visit) = 0;
};

class WriteSource final : public CompareSource {
 public:
  explicit WriteSource(mvcc::WriteTxn& txn) : txn_(txn) {}
  absl::Status Visit(std::string_view key, std::string_view range_end, bool want_value,
                     absl::FunctionRef<bool(const mvcc::KeyValue&)> visit) override {
    absl::Status status;
    txn_.VisitStates(key, range_end, [&](std::string_view k, const mvcc::KeyState& state) {
      mvcc::KeyValue kv;
      if (want_value) {
        const auto stored = txn_.Stored(state);
        if (!stored.ok()) {
          status = stored.status();
          return false;
        }
        auto decoded = DecodeRecordOf(k, *stored);
        if (!decoded.ok()) {
          status = decoded.status();
          return false;
        }
        kv = *decoded;
      }
      kv.key = k;
      kv.create_revision = state.created;
      kv.mod_revision = state.mod.main;
      kv.version = state.version;
      return visit(kv);
    });
    return status;
  }

 private:
  mvcc::WriteTxn& txn_;
};

class ReadSource final : public CompareSource {
 public:
  ReadSource(const mvcc::Store& store, int64_t revision) : store_(store), revision_(revision) {}
  absl::Status Visit(std::string_view key, std::string_view range_end, bool want_value,
                     absl::FunctionRef<bool(const mvcc::KeyValue&)> visit) override {
    const mvcc::RangeQuery query{
        .key = key, .range_end = range_end, .revision = revision_, .keys_only = !want_value};
    std::string found;
    if (range_end.empty()) {
      RETURN_IF_ERROR(store_.Range(query, &found).status());
      return VisitEncoded(found, visit).status();
    }
    constexpr uint64_t kPieceBytes = 64 << 10;
    ASSIGN_OR_RETURN(const auto cursor, mvcc::RangeCursor::Open(store_, query));
    for (;; found.clear()) {
      ASSIGN_OR_RETURN(const auto chunk, cursor->Next(SIZE_MAX, kPieceBytes, &found));
      ASSIGN_OR_RETURN(const bool wants_more, VisitEncoded(found, visit));
      if (chunk.done || !wants_more) return absl::OkStatus();
    }
  }

 private:
  static absl::StatusOr<bool> VisitEncoded(std::string_view kvs,
                                           absl::FunctionRef<bool(const mvcc::KeyValue&)> visit) {
    for (wire::Reader r(kvs); r.Next();) {
      ASSIGN_OR_RETURN(const mvcc::KeyValue kv, mvcc::DecodeKeyValue(r.bytes()));
      if (!visit(kv)) return false;
    }
    return true;
  }

  const mvcc::Store& store_;
  const int64_t revision_;
};

template <typename T>
int Order(const T& a, const T& b) {
  return a < b ? -1 : (b < a ? 1 : 0);
}

bool Satisfies(CompareView::Result wanted, int order) {
  switch (wanted) {
    case CompareView::Result::kEqual:
      return order == 0;
    case CompareView::Result::kNotEqual:
      return order != 0;
    case CompareView::Result::kGreater:
      return order > 0;
    case CompareView::Result::kLess:
      return order < 0;
    default:
      return true;
  }
}

bool CompareOne(const CompareView& compare, const mvcc::KeyValue& kv) {
  int order = 0;
  switch (compare.target) {
    case CompareView::Target::kValue:
      order = Order(kv.value, compare.value);
      break;
    case CompareView::Target::kCreate:
      order = Order(kv.create_revision, compare.number);
      break;
    case CompareView::Target::kMod:
      order = Order(kv.mod_revision, compare.number);
      break;
    case CompareView::Target::kVersion:
      order = Order(kv.version, compare.number);
      break;
    case CompareView::Target::kLease:
      order = Order(kv.lease, compare.number);
      break;
    default:
      break;
  }
  return Satisfies(compare.result, order);
}

absl::StatusOr<bool> Holds(const CompareView& compare, CompareSource& source) {
  const bool want_value = compare.target == CompareView::Target::kValue ||
                          compare.target == CompareView::Target::kLease;
  bool any = false;
  bool all = true;
  RETURN_IF_ERROR(
      source.Visit(compare.key, compare.range_end, want_value, [&](const mvcc::KeyValue& kv) {
        any = true;
        all = CompareOne(compare, kv);
        return all;
      }));
  if (any) return all;
  // A missing key has no value that a compare could hold for; its numbers are 0.
  if (compare.target == CompareView::Target::kValue) return false;
  return CompareOne(compare, mvcc::KeyValue{});
}

// Which branch each txn of the tree takes, in the order of a walk through the chosen branches. All
// compares see the state before.
absl::Status ChoosePath(const TxnView& txn, CompareSource& source, std::vector<bool>* path) {
  bool succeeded = true;
  for (const CompareView& compare : txn.compares) {
    ASSIGN_OR_RETURN(succeeded, Holds(compare, source));
    if (!succeeded) break;
  }
  path->push_back(succeeded);
  for (const OpView& op : succeeded ? txn.success : txn.failure) {
    if (const auto* nested = std::get_if<TxnView>(&op)) {
      RETURN_IF_ERROR(ChoosePath(*nested, source, path));
    }
  }
  return absl::OkStatus();
}

absl::Status CheckPut(const mvcc::WriteTxn& txn, const lease::Lessor& lessor, const PutView& put) {
  if (put.lease != 0 && !lessor.Exists(put.lease)) return lease::LeaseNotFoundError();
  if ((put.ignore_value || put.ignore_lease) && !txn.State(put.key)) return KeyNotFoundError();
  return absl::OkStatus();
}

// Every operation on the chosen path is checked against the state before the txn, so that a failure
// leaves nothing behind.
absl::Status CheckPath(const TxnView& txn, const mvcc::WriteTxn& write, const mvcc::Store& store,
                       const lease::Lessor& lessor, const std::vector<bool>& path,
                       size_t* position) {
  const bool succeeded = path[(*position)++];
  for (const OpView& op : succeeded ? txn.success : txn.failure) {
    if (const auto* range = std::get_if<RangeView>(&op)) {
      const int64_t revision = range->query.revision;
      // As in etcd, a negative revision counts as compacted; -1 only after the first compaction.
      if (revision == 0) continue;
      if (revision > write.base_revision()) return mvcc::FutureRevisionError();
      if (revision < store.compact_revision()) return mvcc::CompactedError();
    } else if (const auto* put = std::get_if<PutView>(&op)) {
      RETURN_IF_ERROR(CheckPut(write, lessor, *put));
    } else if (const auto* nested = std::get_if<TxnView>(&op)) {
      RETURN_IF_ERROR(CheckPath(*nested, write, store, lessor, path, position));
    }
  }
  return absl::OkStatus();
}

// Appends the operations on the chosen path, in the order in which they run.
void ListPath(const TxnView& txn, const std::vector<bool>& path, size_t* position,
              std::vector<const OpView*>* ops) {
  for (const OpView& op : path[(*position)++] ? txn.success : txn.failure) {
    if (const auto* nested = std::get_if<TxnView>(&op)) {
      ListPath(*nested, path, position, ops);
    } else {
      ops->push_back(&op);
    }
  }
}

absl::StatusOr<bool> IsCertainlyTooLarge(const mvcc::Store& store, int64_t revision,
                                         const TxnView& txn, const std::vector<bool>& path,
                                         uint64_t range_bytes_max) {
  if (IsShort(txn)) return false;
  std::vector<const OpView*> ops;
  size_t position = 0;
  ListPath(txn, path, &position, &ops);
  return RangesCertainlyExceed(store, revision, ops, range_bytes_max);
}

void AppendHeader(int64_t revision, std::string* out) {
  std::string header;
  wire::AppendNonZero(&header, kHeaderRevision, static_cast<uint64_t>(revision));
  wire::AppendBytes(out, kHeader, header);
}

// What precedes a response of `bytes` in a TxnResponse. `field` is its kind in the ResponseOp.
void AppendOpHead(uint32_t field, size_t bytes, std::string* out) {
  wire::AppendTag(out, kTxnResponses, wire::Type::kBytes);
  wire::AppendVarint(out, 1 + wire::VarintSize(bytes) + bytes);
  wire::AppendTag(out, field, wire::Type::kBytes);
  wire::AppendVarint(out, bytes);
}

// One put within a transaction; the body of its response other than the header goes to *out.
absl::Status ExecutePut(mvcc::WriteTxn& txn, const PutView& put, std::string* out) {
  std::string_view value = put.value;
  int64_t lease = put.lease;
  // Copied: the bytes before may move while the new ones are written.
  std::string previous;
  if (put.prev_kv || put.ignore_value || put.ignore_lease) {
    ASSIGN_OR_RETURN(const auto stored, txn.Get(put.key));
    if (stored) {
      previous = *stored;
      ASSIGN_OR_RETURN(const mvcc::KeyValue kv, DecodeRecordOf(put.key, previous));
      if (put.ignore_value) value = kv.value;
      if (put.ignore_lease) lease = kv.lease;
      if (put.prev_kv) mvcc::AppendField(kPutPrevKv, previous, out);
    }
  }
  return txn.Put(put.key, value, lease);
}

class Executor {
 public:
  Executor(mvcc::WriteTxn& txn, const std::vector<bool>& path, uint64_t range_bytes_max)
      : txn_(txn), path_(path), range_bytes_max_(range_bytes_max) {}

  // The answer is given up; writes go on.
  void GiveUpResponse() { given_up_ = true; }
  bool given_up() const { return given_up_; }

  // Appends succeeded and responses; the caller has written the header.
  absl::Status Run(const TxnView& request, std::string* out) {
    const bool succeeded = path_[position_++];
    wire::AppendNonZero(out, kTxnSucceeded, succeeded ? 1 : 0);
    for (const OpView& op : succeeded ? request.success : request.failure) {
      // Written in place, since it may be large. Its head goes in front once its size is known.
      const size_t begin = out->size();
      uint32_t field = 0;
      RETURN_IF_ERROR(RunOp(op, out, &field));
      if (given_up_) {
        out->resize(begin);
      } else if (field == 0) {
        wire::AppendBytes(out, kTxnResponses, "");
      } else {
        std::string head;
        AppendOpHead(field, out->size() - begin, &head);
        out->insert(begin, head);
      }
    }
    return absl::OkStatus();
  }

 private:
  absl::Status RunOp(const OpView& op, std::string* response, uint32_t* field) {
    if (const auto* range = std::get_if<RangeView>(&op)) {
      if (given_up_) return absl::OkStatus();
      *field = kOpRange;
      const size_t begin = response->size();
      AppendHeader(txn_.header_revision(), response);
      ASSIGN_OR_RETURN(const mvcc::RangeResult result, txn_.Range(range->query, response));
      AppendRangeTail(result, response);
      range_bytes_ += response->size() - begin;
      given_up_ = range_bytes_ > range_bytes_max_;
    } else if (const auto* put = std::get_if<PutView>(&op)) {
      *field = kOpPut;
      AppendHeader(txn_.write_revision(), response);
      return ExecutePut(txn_, *put, response);
    } else if (const auto* deletion = std::get_if<DeleteRangeView>(&op)) {
      *field = kOpDelete;
      std::string previous;
      ASSIGN_OR_RETURN(const int64_t deleted,
                       txn_.DeleteRange(deletion->key, deletion->range_end,
                                        deletion->prev_kv ? &previous : nullptr, kDeletePrevKvs));
      AppendHeader(txn_.header_revision(), response);
      wire::AppendNonZero(response, kDeleteCount, static_cast<uint64_t>(deleted));
      response->append(previous);
    } else if (const auto* nested = std::get_if<TxnView>(&op)) {
      *field = kOpTxn;
      wire::AppendBytes(response, kHeader, "");
      return Run(*nested, response);
    }
    return absl::OkStatus();
  }

  mvcc::WriteTxn& txn_;
  const std::vector<bool>& path_;
  const uint64_t range_bytes_max_;
  uint64_t range_bytes_ = 0;
  bool given_up_ = false;
  size_t position_ = 0;
};

// Without `range_bytes_max` no response is built.
absl::StatusOr<Outcome> RunWriteTxn(mvcc::Store& store, const lease::Lessor& lessor,
                                    const TxnView& request,
                                    std::optional<uint64_t> range_bytes_max) {
  mvcc::WriteTxn txn = store.BeginWrite();
  Outcome outcome;
  const auto run = [&]() -> absl::Status {
    WriteSource source(txn);
    std::vector<bool> path;
    RETURN_IF_ERROR(ChoosePath(request, source, &path));
    size_t position = 0;
    RETURN_IF_ERROR(CheckPath(request, txn, store, lessor, path, &position));

    // The checks have passed, so every member performs the writes: any error below is a local one.
    absl::StatusOr<bool> no_response = true;
    if (range_bytes_max)
      no_response =
          IsCertainlyTooLarge(store, txn.base_revision(), request, path, *range_bytes_max);
    Executor executor(txn, path, range_bytes_max.value_or(0));
    if (no_response.value_or(true)) executor.GiveUpResponse();
    const absl::Status executed =
        no_response.ok() ? executor.Run(request, &outcome.body) : no_response.status();
    CheckNotPartial(txn, executed);
    if (!executed.ok()) return absl::DataLossError(executed.message());
    return range_bytes_max && executor.given_up() ? AnswerTooLargeError() : absl::OkStatus();
  };
  const absl::Status status = run();
  outcome.revision = txn.End();
  if (!status.ok()) return status;
  return outcome;
}

}  // namespace

void AppendRangeTail(const mvcc::RangeResult& result, std::string* body) {
  wire::AppendNonZero(body, kRangeMore, result.more ? 1 : 0);
  wire::AppendNonZero(body, kRangeCount, static_cast<uint64_t>(result.count));
}

bool IsReadOnly(const TxnView& request) {
  const auto ranges_only = [](const auto& ops) {
    return std::all_of(ops.begin(), ops.end(),
                       [](const OpView& op) { return std::holds_alternative<RangeView>(op); });
  };
  return ranges_only(request.success) && ranges_only(request.failure);
}

bool IsSerializable(const TxnView& request) {
  const auto serializable = [](const auto& ops) {
    return std::all_of(ops.begin(), ops.end(), [](const OpView& op) {
      const auto* range = std::get_if<RangeView>(&op);
      return range != nullptr && range->serializable;
    });
  };
  return serializable(request.success) && serializable(request.failure);
}

bool IsShort(const TxnView& request) {
  constexpr size_t kShortOpsMax = 8;
  const auto is_interval = [](const CompareView& compare) { return !compare.range_end.empty(); };
  const auto may_be_long = [](const OpView& op) {
    if (const auto* range = std::get_if<RangeView>(&op)) return !range->query.range_end.empty();
    if (const auto* deletion = std::get_if<DeleteRangeView>(&op))
      return !deletion->range_end.empty();
    return std::holds_alternative<TxnView>(op);
  };
  return request.compares.size() + request.success.size() + request.failure.size() <=
             kShortOpsMax &&
         std::none_of(request.compares.begin(), request.compares.end(), is_interval) &&
         std::none_of(request.success.begin(), request.success.end(), may_be_long) &&
         std::none_of(request.failure.begin(), request.failure.end(), may_be_long);
}

absl::StatusOr<Outcome> ApplyPut(mvcc::Store& store, const lease::Lessor& lessor,
                                 const PutView& put) {
  mvcc::WriteTxn txn = store.BeginWrite();
  Outcome outcome;
  absl::Status status = CheckPut(txn, lessor, put);
  if (status.ok()) status = ExecutePut(txn, put, &outcome.body);
  CheckNotPartial(txn, status);
  outcome.revision = txn.End();
  if (!status.ok()) return status;
  return outcome;
}

absl::StatusOr<Outcome> ApplyDeleteRange(mvcc::Store& store, const DeleteRangeView& request) {
  mvcc::WriteTxn txn = store.BeginWrite();
  std::string previous;
  const auto deleted = txn.DeleteRange(request.key, request.range_end,
                                       request.prev_kv ? &previous : nullptr, kDeletePrevKvs);
  CheckNotPartial(txn, deleted.status());
  Outcome outcome;
  outcome.revision = txn.End();
  RETURN_IF_ERROR(deleted.status());
  std::string count;
  wire::AppendNonZero(&count, kDeleteCount, static_cast<uint64_t>(*deleted));
  outcome.body = std::move(previous.insert(0, count));
  return outcome;
}

absl::StatusOr<Outcome> ApplyTxn(mvcc::Store& store, const lease::Lessor& lessor,
                                 const TxnView& request, uint64_t range_bytes_max) {
  return RunWriteTxn(store, lessor, request, range_bytes_max);
}

absl::StatusOr<Outcome> ApplyTxnWrites(mvcc::Store& store, const lease::Lessor& lessor,
                                       const TxnView& request) {
  return RunWriteTxn(store, lessor, request, std::nullopt);
}

namespace {

// Its size is found out first, so that its records are copied once, into memory that need not grow.
absl::Status AppendLongRangeOp(const mvcc::Store& store, const mvcc::RangeQuery& query,
                               std::string_view header, uint64_t body_bytes_max,
                               std::string* body) {
  ASSIGN_OR_RETURN(const auto cursor, mvcc::RangeCursor::Open(store, query));
  ASSIGN_OR_RETURN(const mvcc::RangeCursor::Size size, cursor->Plan());
  std::string tail;
  AppendRangeTail({.count = size.count, .more = size.more}, &tail);
  const size_t bytes = header.size() + size.bytes + tail.size();
  if (body->size() + bytes > body_bytes_max) return AnswerTooLargeError();

  AppendOpHead(kOpRange, bytes, body);
  body->reserve(body->size() + bytes);
  body->append(header);
  RETURN_IF_ERROR(cursor->Next(SIZE_MAX, UINT64_MAX, body).status());
  body->append(tail);
  return absl::OkStatus();
}

absl::StatusOr<Outcome> ReadTxnAt(const mvcc::Store& store, const TxnView& request,
                                  int64_t revision, uint64_t range_bytes_max) {
  ReadSource source(store, revision);
  std::vector<bool> path;
  RETURN_IF_ERROR(ChoosePath(request, source, &path));
  ASSIGN_OR_RETURN(const bool too_large,
                   IsCertainlyTooLarge(store, revision, request, path, range_bytes_max));
  if (too_large) return AnswerTooLargeError();
  const bool succeeded = path.front();
  Outcome outcome{.revision = revision};
  wire::AppendNonZero(&outcome.body, kTxnSucceeded, succeeded ? 1 : 0);
  for (const OpView& op : succeeded ? request.success : request.failure) {
    std::string response;
    AppendHeader(revision, &response);
    mvcc::RangeQuery query = std::get<RangeView>(op).query;
    if (query.revision <= 0) query.revision = revision;
    if (query.revision > revision) return mvcc::FutureRevisionError();
    if (!query.range_end.empty() && !query.count_only && query.limit != 1) {
      RETURN_IF_ERROR(AppendLongRangeOp(store, query, response, range_bytes_max, &outcome.body));
      continue;
    }
    ASSIGN_OR_RETURN(const mvcc::RangeResult result, store.Range(query, &response));
    AppendRangeTail(result, &response);
    if (outcome.body.size() + response.size() > range_bytes_max) return AnswerTooLargeError();
    AppendOpHead(kOpRange, response.size(), &outcome.body);
    outcome.body.append(response);
  }
  return outcome;
}

}  // namespace

absl::StatusOr<Outcome> ReadTxn(const mvcc::Store& store, const TxnView& request,
                                uint64_t range_bytes_max) {
  while (true) {
    const int64_t revision = store.current_revision();
    auto outcome = ReadTxnAt(store, request, revision, range_bytes_max);
    // A compaction that overtook the pinned revision is not the client's fault: read again at the
    // newer one.
    if (outcome.ok() || store.compact_revision() <= revision) return outcome;
  }
}

}  // namespace member

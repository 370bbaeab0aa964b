#include "api/validate.h"

#include <algorithm>
#include <array>
#include <iterator>
#include <map>
#include <string>
#include <string_view>
#include <unordered_set>
#include <utility>

#include "base/limit.h"
#include "base/status.h"
#include "base/wire.h"
#include "member/errors.h"

namespace api {
namespace {

using Ops = std::vector<member::OpView>;

absl::Status ValidateOps(const member::TxnView& txn, int64_t allowed);

absl::Status ValidateOp(const member::OpView& op, int64_t allowed) {
  if (const auto* range = std::get_if<member::RangeView>(&op)) return ValidateRange(*range);
  if (const auto* put = std::get_if<member::PutView>(&op)) return ValidatePut(*put);
  if (const auto* deletion = std::get_if<member::DeleteRangeView>(&op))
    return ValidateDeleteRange(*deletion);
  if (const auto* nested = std::get_if<member::TxnView>(&op)) return ValidateOps(*nested, allowed);
  return member::KeyNotFoundError();
}

absl::Status ValidateOps(const member::TxnView& txn, int64_t allowed) {
  const int64_t ops =
      std::max({std::ssize(txn.compares), std::ssize(txn.success), std::ssize(txn.failure)});
  if (ops > allowed) return member::TooManyOpsError();
  for (const member::CompareView& compare : txn.compares) {
    if (compare.key.empty()) return member::EmptyKeyError();
  }
  for (const Ops* branch : {&txn.success, &txn.failure}) {
    for (const member::OpView& op : *branch) RETURN_IF_ERROR(ValidateOp(op, allowed - ops));
  }
  return absl::OkStatus();
}

// Of compares, success and failure. The parts of a repeated field merge, so theirs add up.
using ListLengths = std::array<int64_t, 3>;

// Leaves what is malformed to the decoder.
absl::Status ScreenLists(std::string_view txn, int64_t allowed, int depth, ListLengths* lengths,
                         bool* nests) {
  constexpr uint32_t kNestedTxn = 4;
  constexpr int kScreenedDepthMax = 5000;  // the decoder's
  if (depth > kScreenedDepthMax) return absl::OkStatus();
  for (base::wire::Reader list(txn); list.Next();) {
    if (list.type() != base::wire::Type::kBytes || list.field() < 1 || list.field() > 3) continue;
    if (++(*lengths)[list.field() - 1] > allowed) {
      base::LimitReached(base::Limit::kTxnOps);
      return member::TooManyOpsError();
    }
    const bool is_compare = list.field() == 1;
    if (list.bytes().empty())
      return is_compare ? member::EmptyKeyError() : member::KeyNotFoundError();
    if (is_compare) continue;
    ListLengths nested{};
    for (base::wire::Reader op(list.bytes()); op.Next();) {
      if (op.type() != base::wire::Type::kBytes || op.field() != kNestedTxn) continue;
      *nests = true;
      RETURN_IF_ERROR(ScreenLists(op.bytes(), allowed - 1, depth + 1, &nested, nests));
    }
  }
  return absl::OkStatus();
}

using KeySet = std::unordered_set<std::string_view>;

// Moves the fewer to the more.
void Merge(KeySet from, KeySet* into) {
  if (into->size() < from.size()) into->swap(from);
  into->merge(from);
}

// The keys that a branch deletes. A range_end of one zero byte reaches to the end of the key space;
// etcd overlooks those (R02).
class DeleteSet {
 public:
  void Add(const member::DeleteRangeView& request) {
    if (request.range_end.empty()) {
      keys_.insert(request.key);
    } else if (request.range_end == std::string_view("\0", 1)) {
      AddInterval(request.key, kToTheEnd);
    } else if (request.key < request.range_end) {
      AddInterval(request.key, request.range_end);
    }
  }
  void AddAll(DeleteSet other) {
    Merge(std::move(other.keys_), &keys_);
    if (intervals_.size() < other.intervals_.size()) intervals_.swap(other.intervals_);
    for (const auto& [begin, end] : other.intervals_) AddInterval(begin, end);
  }
  bool Covers(std::string_view key) const {
    if (keys_.contains(key)) return true;
    const auto after = intervals_.upper_bound(key);
    return after != intervals_.begin() && Reaches(std::prev(after)->second, key);
  }

 private:
  static constexpr std::string_view kToTheEnd{};
  static bool Reaches(std::string_view end, std::string_view key) {
    return end == kToTheEnd || key < end;
  }

  void AddInterval(std::string_view begin, std::string_view end) {
    auto it = intervals_.upper_bound(begin);
    if (it != intervals_.begin() && Reaches(std::prev(it)->second, begin)) {
      --it;
      begin = it->first;
    }
    while (it != intervals_.end() && (end == kToTheEnd || it->first <= end)) {
      if (Reaches(it->second, end) && end != kToTheEnd) end = it->second;
      it = intervals_.erase(it);
    }
    intervals_.emplace(begin, end);
  }

  KeySet keys_;
  std::map<std::string_view, std::string_view> intervals_;  // begin and end; none overlap
};

// Puts and deletes of one branch, nested txns included; DuplicateKey where they meet. Keys put in
// both branches of one nested txn do not meet, since only one of them runs. Nested txns are held
// against each other in any order (R45).
absl::Status CheckBranch(const Ops& ops, KeySet* puts, DeleteSet* deletes) {
  for (const member::OpView& op : ops) {
    if (const auto* deletion = std::get_if<member::DeleteRangeView>(&op)) deletes->Add(*deletion);
  }
  KeySet nested_puts;
  for (const member::OpView& op : ops) {
    const auto* nested = std::get_if<member::TxnView>(&op);
    if (nested == nullptr) continue;
    KeySet here;
    DeleteSet deletes_here;
    for (const Ops* branch : {&nested->success, &nested->failure}) {
      KeySet branch_puts;
      DeleteSet branch_deletes;
      RETURN_IF_ERROR(CheckBranch(*branch, &branch_puts, &branch_deletes));
      for (const std::string_view key : branch_puts) {
        if (nested_puts.contains(key) || deletes->Covers(key)) return member::DuplicateKeyError();
      }
      Merge(std::move(branch_puts), &here);
      deletes_here.AddAll(std::move(branch_deletes));
    }
    // A put of an earlier sibling under a delete of this one would give two changes of a key one
    // revision.
    for (const std::string_view key : nested_puts) {
      if (deletes_here.Covers(key)) return member::DuplicateKeyError();
    }
    Merge(std::move(here), &nested_puts);
    deletes->AddAll(std::move(deletes_here));
  }
  for (const member::OpView& op : ops) {
    const auto* put = std::get_if<member::PutView>(&op);
    if (put == nullptr) continue;
    const std::string_view key = put->key;
    if (nested_puts.contains(key) || !puts->insert(key).second || deletes->Covers(key)) {
      return member::DuplicateKeyError();
    }
  }
  Merge(std::move(nested_puts), puts);
  return absl::OkStatus();
}

}  // namespace

absl::Status ValidateRange(const member::RangeView& range) {
  if (range.query.key.empty()) return member::EmptyKeyError();
  if (range.raw_sort_order < 0 || range.raw_sort_order > 2 || range.raw_sort_target < 0 ||
      range.raw_sort_target > 4) {
    return member::InvalidSortOptionError();
  }
  return absl::OkStatus();
}

absl::Status ValidatePut(const member::PutView& put) {
  if (put.key.empty()) return member::EmptyKeyError();
  if (put.ignore_value && !put.value.empty()) return member::ValueProvidedError();
  if (put.ignore_lease && put.lease != 0) return member::LeaseProvidedError();
  return absl::OkStatus();
}

absl::Status ValidateDeleteRange(const member::DeleteRangeView& request) {
  return request.key.empty() ? member::EmptyKeyError() : absl::OkStatus();
}

absl::Status ScreenTxn(std::string_view request, int64_t max_ops, uint64_t max_request_bytes) {
  // Up to here decoding is cheap, and ValidateTxn chooses among several errors as etcd does.
  constexpr size_t kAlwaysDecodedBytes = 64 << 10;
  ListLengths lengths{};
  if (request.size() <= kAlwaysDecodedBytes) return absl::OkStatus();
  bool nests = false;
  RETURN_IF_ERROR(ScreenLists(request, max_ops, 0, &lengths, &nests));
  // One that nests is always proposed. Any other has few operations.
  if (!nests || request.size() <= max_request_bytes) return absl::OkStatus();
  base::LimitReached(base::Limit::kRequestBytes);
  return member::RequestTooLargeError();
}

absl::Status ValidateTxn(const member::TxnView& txn, int64_t max_ops) {
  RETURN_IF_ERROR(ValidateOps(txn, max_ops));
  for (const Ops* branch : {&txn.success, &txn.failure}) {
    // One operation meets no other, and kube-apiserver never sends more.
    if (branch->size() == 1 && !std::holds_alternative<member::TxnView>(branch->front())) continue;
    KeySet puts;
    DeleteSet deletes;
    RETURN_IF_ERROR(CheckBranch(*branch, &puts, &deletes));
  }
  return absl::OkStatus();
}

}  // namespace api

// The requests of the KV service (proto/rpc.proto) as views into their bytes, which must outlive
// them: no key or value is copied. Each Decode is false for malformed bytes, and reads what it
// accepts as protobuf libraries do, since the members of a cluster have to read an entry alike: a
// field of another type than its own is an unknown one, and a message that comes twice is merged.
// Pure functions, thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>
#include <variant>
#include <vector>

#include "mvcc/store.h"

namespace member {

// The last value of one field, for requests too small to need a view. Unlike the C++ protobuf
// library these get past every unknown field that an etcd member may have copied into the log.
uint64_t VarintField(std::string_view message, uint32_t field);
std::optional<std::string_view> BytesField(std::string_view message, uint32_t field);

struct PutView {
  std::string_view key;
  std::string_view value;
  int64_t lease = 0;
  bool prev_kv = false;
  bool ignore_value = false;
  bool ignore_lease = false;
};
bool DecodePut(std::string_view bytes, PutView* out);

struct DeleteRangeView {
  std::string_view key;
  std::string_view range_end;
  bool prev_kv = false;
};
bool DecodeDeleteRange(std::string_view bytes, DeleteRangeView* out);

// `serializable` is the API's business.
struct RangeView {
  mvcc::RangeQuery query;
  bool serializable = false;
  // As sent: values that are no SortOrder or SortTarget are for the validation to refuse.
  int64_t raw_sort_order = 0;
  int64_t raw_sort_target = 0;
};
bool DecodeRange(std::string_view bytes, RangeView* out);

struct CompareView {
  // Both hold any number that was sent.
  enum class Result : int32_t { kEqual, kGreater, kLess, kNotEqual };
  enum class Target : int32_t { kVersion, kCreate, kMod, kValue, kLease };
  Result result = Result::kEqual;
  Target target = Target::kVersion;
  std::string_view key;
  std::string_view range_end;
  // The operand. One that belongs to another target counts as 0 or empty.
  int64_t number = 0;
  std::string_view value;
};

struct TxnView;
// std::monostate: a RequestOp without a request.
using OpView = std::variant<std::monostate, RangeView, PutView, DeleteRangeView, TxnView>;

struct TxnView {
  std::vector<CompareView> compares;
  std::vector<OpView> success;
  std::vector<OpView> failure;
};
// Of any nesting that etcd takes.
bool DecodeTxn(std::string_view bytes, TxnView* out);

}  // namespace member

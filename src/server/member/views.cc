#include "member/views.h"

#include "base/wire.h"

namespace member {
namespace {

namespace wire = base::wire;

// The depth is for max-txn-ops to limit, and a log may hold what another member has let through:
// etcd's parser reads 10,000 levels of messages, two for each txn.
constexpr int kTxnDepthMax = 5000;

bool DecodeCompare(std::string_view bytes, CompareView* out) {
  // The operands have the order of the targets.
  constexpr uint32_t kFirstOperand = 4;
  constexpr uint32_t kValueOperand = 7;
  constexpr uint32_t kLastOperand = 8;
  uint32_t operand = kFirstOperand;
  wire::Reader r(bytes);
  while (r.Next()) {
    const uint32_t field = r.field();
    const bool is_bytes = field == 3 || field == kValueOperand || field == 64;
    if (r.type() != (is_bytes ? wire::Type::kBytes : wire::Type::kVarint)) continue;
    if (field == 1) out->result = static_cast<CompareView::Result>(r.varint());
    if (field == 2) out->target = static_cast<CompareView::Target>(r.varint());
    if (field == 3) out->key = r.bytes();
    if (field == 64) out->range_end = r.bytes();
    if (field >= kFirstOperand && field <= kLastOperand) {
      operand = field;
      out->number = static_cast<int64_t>(r.varint());
      out->value = r.bytes();
    }
  }
  if (static_cast<CompareView::Target>(operand - kFirstOperand) != out->target) {
    out->number = 0;
    out->value = {};
  }
  return r.ok();
}

// A oneof: the same member again goes on where it was, another one replaces it.
template <typename View>
View* Choose(OpView* op) {
  if (!std::holds_alternative<View>(*op)) op->emplace<View>();
  return std::get_if<View>(op);
}

bool DecodeTxnAt(int depth, std::string_view bytes, TxnView* out);

bool DecodeOp(int depth, std::string_view bytes, OpView* out) {
  wire::Reader r(bytes);
  bool ok = true;
  while (ok && r.Next()) {
    if (r.type() != wire::Type::kBytes) continue;
    if (r.field() == 1) ok = DecodeRange(r.bytes(), Choose<RangeView>(out));
    if (r.field() == 2) ok = DecodePut(r.bytes(), Choose<PutView>(out));
    if (r.field() == 3) ok = DecodeDeleteRange(r.bytes(), Choose<DeleteRangeView>(out));
    if (r.field() == 4) ok = DecodeTxnAt(depth + 1, r.bytes(), Choose<TxnView>(out));
  }
  return ok && r.ok();
}

bool DecodeTxnAt(int depth, std::string_view bytes, TxnView* out) {
  wire::Reader r(bytes);
  bool ok = depth <= kTxnDepthMax;
  while (ok && r.Next()) {
    if (r.type() != wire::Type::kBytes) continue;
    if (r.field() == 1) ok = DecodeCompare(r.bytes(), &out->compares.emplace_back());
    if (r.field() == 2) ok = DecodeOp(depth, r.bytes(), &out->success.emplace_back());
    if (r.field() == 3) ok = DecodeOp(depth, r.bytes(), &out->failure.emplace_back());
  }
  return ok && r.ok();
}

}  // namespace

uint64_t VarintField(std::string_view message, uint32_t field) {
  uint64_t value = 0;
  for (wire::Reader r(message); r.Next();) {
    if (r.field() == field && r.type() == wire::Type::kVarint) value = r.varint();
  }
  return value;
}

std::optional<std::string_view> BytesField(std::string_view message, uint32_t field) {
  std::optional<std::string_view> value;
  for (wire::Reader r(message); r.Next();) {
    if (r.field() == field && r.type() == wire::Type::kBytes) value = r.bytes();
  }
  return value;
}

bool DecodePut(std::string_view bytes, PutView* out) {
  wire::Reader r(bytes);
  while (r.Next()) {
    switch (r.field()) {
      case 1:
        if (r.type() == wire::Type::kBytes) out->key = r.bytes();
        break;
      case 2:
        if (r.type() == wire::Type::kBytes) out->value = r.bytes();
        break;
      case 3:
        if (r.type() == wire::Type::kVarint) out->lease = static_cast<int64_t>(r.varint());
        break;
      case 4:
        if (r.type() == wire::Type::kVarint) out->prev_kv = r.varint() != 0;
        break;
      case 5:
        if (r.type() == wire::Type::kVarint) out->ignore_value = r.varint() != 0;
        break;
      case 6:
        if (r.type() == wire::Type::kVarint) out->ignore_lease = r.varint() != 0;
        break;
      default:
        break;
    }
  }
  return r.ok();
}

bool DecodeDeleteRange(std::string_view bytes, DeleteRangeView* out) {
  wire::Reader r(bytes);
  while (r.Next()) {
    if (r.field() == 1 && r.type() == wire::Type::kBytes) out->key = r.bytes();
    if (r.field() == 2 && r.type() == wire::Type::kBytes) out->range_end = r.bytes();
    if (r.field() == 3 && r.type() == wire::Type::kVarint) out->prev_kv = r.varint() != 0;
  }
  return r.ok();
}

bool DecodeRange(std::string_view bytes, RangeView* out) {
  wire::Reader r(bytes);
  mvcc::RangeQuery& q = out->query;
  while (r.Next()) {
    if (r.field() <= 2) {
      if (r.type() != wire::Type::kBytes) continue;
      (r.field() == 1 ? q.key : q.range_end) = r.bytes();
      continue;
    }
    if (r.field() > 13 || r.type() != wire::Type::kVarint) continue;
    const auto v = static_cast<int64_t>(r.varint());
    switch (r.field()) {
      case 3:
        q.limit = v;
        break;
      case 4:
        q.revision = v;
        break;
      case 5:
        out->raw_sort_order = static_cast<int32_t>(v);
        q.sort_order = static_cast<mvcc::SortOrder>(v);
        break;
      case 6:
        out->raw_sort_target = static_cast<int32_t>(v);
        q.sort_target = static_cast<mvcc::SortTarget>(v);
        break;
      case 7:
        out->serializable = v != 0;
        break;
      case 8:
        q.keys_only = v != 0;
        break;
      case 9:
        q.count_only = v != 0;
        break;
      case 10:
        q.min_mod_revision = v;
        break;
      case 11:
        q.max_mod_revision = v;
        break;
      case 12:
        q.min_create_revision = v;
        break;
      default:
        q.max_create_revision = v;
        break;
    }
  }
  return r.ok();
}

bool DecodeTxn(std::string_view bytes, TxnView* out) { return DecodeTxnAt(0, bytes, out); }

}  // namespace member

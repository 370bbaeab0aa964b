#include "member/apply/cost.h"

#include <algorithm>

namespace member {
namespace {

// The flat part of a put's cost: its record beside key and value.
constexpr uint64_t kRecordOverheadBytes = 256;

uint64_t BranchCost(const std::vector<OpView>& ops) {
  uint64_t cost = 0;
  for (const OpView& op : ops) {
    if (const auto* put = std::get_if<PutView>(&op))
      cost += PutCost(put->key.size(), put->value.size());
    if (const auto* nested = std::get_if<TxnView>(&op)) cost += TxnCost(*nested);
  }
  return cost;
}

}  // namespace

uint64_t PutCost(uint64_t key_bytes, uint64_t value_bytes) {
  return kRecordOverheadBytes + key_bytes + value_bytes;
}

uint64_t TxnCost(const TxnView& request) {
  return std::max(BranchCost(request.success), BranchCost(request.failure));
}

}  // namespace member

// One timeline's archive as a sequence of changes. One thread.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "catalog/coverage.h"
#include "catalog/inventory.h"
#include "events/segment.h"
#include "mvcc/key_value.h"

namespace changes {

// One put or delete. The views are valid during the call that it is passed to.
struct Event {
  int64_t revision = 0;
  catalog::Time time{0};  // when the keeper received it
  bool deleted = false;
  mvcc::KeyValue kv;  // of a deletion, only the key
};
using OnEvent = absl::FunctionRef<void(const Event&)>;

// Returns the plain, verified bytes of a segment.
using FetchSegment = std::function<absl::StatusOr<std::string>(const catalog::Object&)>;

// Each archived revision once, in order. The pieces point into `inventory`.
std::vector<catalog::Piece> ArchivedPieces(const catalog::Inventory& inventory,
                                           const catalog::Timeline& timeline);

// DataLoss if an event is malformed.
absl::Status ForEachEvent(const events::RevisionView& revision, OnEvent each);
absl::Status ForEachEvent(const FetchSegment& fetch, const catalog::Piece& piece, OnEvent each);

}  // namespace changes

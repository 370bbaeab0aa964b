// The same `store move` begins a move, finishes one, gives one up, or brings along a keeper that
// has missed one. The kit's record in the stores tells which. Blocking; any thread; writes nothing.
#pragma once

#include <memory>
#include <optional>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/store_move.h"
#include "stores/store.h"

namespace ops {

struct Passage {
  MoveStage stage = MoveStage::kNew;
  config::Config config;  // that of the context, where the cluster has `to` as its first store
  config::Store to;
  std::optional<config::Store> from;  // none: no store is left
  // Why `from` is not copied. Only a store that is given up, or was left earlier, may be lost.
  absl::Status lost;
  std::vector<StoreLocation> former_stores;

  // It refers to this passage.
  Context ContextOf(const Context& context) const;
};
absl::StatusOr<Passage> FindPassage(const Context& context, const StoreMove& move);

// That of one keeper. Its `from` is one of the keeper's stores, which may be a former one, or none
// if the keeper has `to`. kUsage if it has none of these.
struct KeeperPassage {
  Passage passage;
  ParsedKeeper keeper;
  config::Store store;  // the keeper's `from`, or else its `to`
};
absl::StatusOr<KeeperPassage> FindPassageOf(const Context& context, const StoreMove& move,
                                            const FoundKeeper& keeper);

// That `to` answers, and has nothing but a copy of `from`.
absl::Status CheckPassage(const Context& context, const Passage& passage);

absl::StatusOr<std::shared_ptr<stores::Store>> OpenForMove(const Context& context,
                                                           const Passage& passage,
                                                           const config::Store& store);

}  // namespace ops

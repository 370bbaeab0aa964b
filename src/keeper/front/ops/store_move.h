// Moving a cluster's backups to another store must leave no reader behind in the old one. This is
// what it does to the stores and the kit; its progress is in the stores, and nothing is deleted.
// The order is: CheckMove, MirrorStore, BeginMove; for each keeper: stop it, MirrorForKeeper, apply
// MoveKeeper, start it; FinishMove. Each may be repeated. The contexts are made from a kit that can
// sign. Blocking; any thread.
#pragma once

#include <string>

#include "absl/status/statusor.h"
#include "maintenance/mirror.h"
#include "ops/context.h"
#include "ops/keeper_keys.h"
#include "ops/kit.h"

namespace ops {

struct StoreMove {
  std::string from;  // a location; empty: the cluster's only store, or its only bucket
  StoreLocation to;
};
using maintenance::Mirrored;

enum class MoveStage {
  kNew,
  kBegun,
  kBack,  // `to` is the source of an unfinished move, which is given up
  kOver,  // the cluster has `to`; a keeper may still lack it, or get other credentials
};

// Writes nothing. kUnsafe if `to` has other backups under the cluster's name, or a damaged copy.
absl::StatusOr<MoveStage> CheckMove(const Context& context, const StoreMove& move);
// Copies what `to` lacks.
absl::StatusOr<Mirrored> MirrorStore(const Context& context, const StoreMove& move,
                                     const OnProgress& on_progress = nullptr);
// The same, from the store that this keeper leaves. That may be the source of an earlier move.
absl::StatusOr<Mirrored> MirrorForKeeper(const Context& context, const StoreMove& move,
                                         const FoundKeeper& keeper,
                                         const OnProgress& on_progress = nullptr);
// From then on, every copy of the kit reads both stores, or fails.
absl::Status BeginMove(const Context& context, const StoreMove& move);
// `to_on_host` has the options with which that host reaches the store. Without credentials among
// them, a bucket of the same service keeps those of the old one. With them, a keeper that has the
// store gets them in the place of its own. It writes nothing.
absl::StatusOr<KeeperChange> MoveKeeper(const Context& context, const StoreMove& move,
                                        const FoundKeeper& keeper, const StoreLocation& to_on_host);
// Copies once more, and writes a copy of the kit that names the new store.
absl::StatusOr<OpenedKit> FinishMove(const Context& context, const StoreMove& move);

}  // namespace ops

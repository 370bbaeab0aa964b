// Replacing keys touches the kit, the stores and every keeper, and may be interrupted anywhere.
// This is what it does to the first two; its progress is in the stores. The order is:
// BeginRotation, RenewKeeper and a restart for each keeper, FinishRotation. Blocking; any thread.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "ops/context.h"
#include "ops/keeper_keys.h"
#include "ops/kit.h"

namespace ops {

enum class Renewal {
  kUpgrade,  // the kit gets a signing key, and endorses the keys that the keepers have
  kRoutine,  // a new identity and new signing keys; a kit that cannot sign is upgraded too
  kStolen,   // also a new kit, for all its clusters; every earlier signer is revoked
};

struct ClusterKeepers {
  std::string cluster;
  std::vector<FoundKeeper> keepers;  // those that could be read
};

// Clusters on which another job may be working with the old kit, and why. That job would endorse
// keys that a revocation which has begun does not know, so their stores stay as they are.
using BusyClusters = std::map<std::string, absl::Status>;

// `context` is that of any cluster of the kit. Clusters that share a keeper with one of `clusters`
// are covered too. It continues a rotation that is unfinished. A new kit is written before anything
// else, beside the old one, where a repeated command finds it. After a theft it goes on without
// clusters that are `busy` or whose stores fail: the result has them as `unusable`.
absl::StatusOr<OpenedKit> BeginRotation(const Context& context, Renewal why,
                                        const std::vector<ClusterKeepers>& clusters,
                                        const BusyClusters& busy = {});

// After a theft: kKey if the kits that have replaced the given one lie beside it, but the newest is
// missing. BeginRotation checks that too; this writes nothing.
absl::Status CheckLaterKits(const Context& context);

// The error with which a command ends that has left a cluster out after a theft.
absl::Status KeepsStolenKeys(const std::string& cluster, const absl::Status& why);

// What the keepers' hosts have told of their folder stores, which this machine may not reach.
struct FoldersOfKeepers {
  std::set<std::string> paths;
  std::string signature_lines;
};
// For each cluster, with a context of that result. After a theft it lists what the old keys have
// signed meanwhile, for the last time. It does nothing where no rotation has begun.
absl::Status FinishRotation(const Context& context, const FoldersOfKeepers& folders = {});

}  // namespace ops

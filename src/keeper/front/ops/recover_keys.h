// A recovery plan is pure, so the keys that it makes for new keepers are known to nobody. This lets
// the kit issue theirs before they start: the kit then stays valid, and they read all history.
// Blocking; any thread.
#pragma once

#include "absl/status/status.h"
#include "ops/context.h"
#include "recover/fleet.h"
#include "recover/plan.h"

namespace ops {

// For the members whose keeper has a signer that the stores do not fully trust. If no other has a
// keeper, the cluster gets a new identity. Their files change on the hosts, and in `plan`. It does
// nothing without a kit that can sign, and may be repeated.
absl::Status IssueKeysToNewKeepers(const Context& context, const recover::Fleet& fleet,
                                   recover::Plan* plan);

// kKey if `keys rotate --stolen` has replaced the context's kit for this cluster: new keepers would
// encrypt to the thief.
absl::Status CheckKitIsNotStolen(const Context& context);

// Whether keepers may have gone on with keys that the context's kit has revoked.
bool IsRevocationUnfinished(const Context& context);

// By the record of the context's kit, or of the one that its configuration names.
recover::LeftStores StoresThatWereLeft(const Context& context);

}  // namespace ops

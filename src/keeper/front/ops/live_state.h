// Whether the cluster still has the data that was backed up. Blocking.
#pragma once

#include <cstdint>
#include <optional>

#include "catalog/inventory.h"
#include "ops/context.h"

namespace ops {

// For a cluster whose newest revision is the timeline's: after a revert it may have reached that
// with other writes. So this reads all keys of a member, and compares their digest. True where the
// backups have none; false where the keys cannot be read.
bool HasBackedUpState(const Context& context, const catalog::Inventory& inventory,
                      const catalog::Timeline& timeline, int64_t revision);

// Whether the cluster at the endpoints has had the state in which a snapshot or segment ends. None
// where it cannot tell: it has no quorum or another id, or has compacted that revision.
std::optional<bool> ClusterHasEndOf(const Context& context, const catalog::Inventory& inventory,
                                    const catalog::Object& object);

}  // namespace ops

// What a reader can restore who has only some of the identities, or only some of the stores. Pure
// functions, thread-safe; pointers into an inventory are valid as long as it is unchanged.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "absl/functional/function_ref.h"
#include "catalog/inventory.h"
#include "catalog/plan.h"
#include "catalog/windows.h"

namespace catalog {

// Whether the identity of one of `recipients` decrypts the object, or it is not encrypted.
bool OpensFor(const Object& object, std::span<const std::string> recipients);

Parts Only(Parts parts, absl::FunctionRef<bool(const Object&)> wanted);

// The newest revision that `parts` restore; 0: none.
int64_t NewestRestorable(const Parts& parts);

// Returns `point` with a snapshot and segments from `parts`, or nothing if these do not restore its
// revision. A suspect snapshot never replaces a sound one.
std::optional<RestorePoint> Replan(const Inventory& inventory, const Parts& parts,
                                   RestorePoint point);

}  // namespace catalog

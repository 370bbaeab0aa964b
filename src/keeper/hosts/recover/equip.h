// Gives each member of a plan its place and its files: from its host, from its bundle, or derived
// from another member's. Internal to this folder; pure functions, thread-safe.
#pragma once

#include <vector>

#include "absl/status/statusor.h"
#include "recover/plan.h"

namespace recover {

// From each former address that no member has now to the present one.
Renames MovedAddresses(const std::vector<Member>& members);

// The setup that the host has for this seat; Service::kUnknown if it has none.
Setup OwnSetup(const Host& host, const Seat& seat);

// The seat with the address and name that it gets on this host. Errors as Decide's.
absl::StatusOr<Seat> SeatOn(const Host& host, const Roster::Entry& entry, const Known& known);

// If a host lacks the settings of Engram's unit: the files of those that have them, as bundles.
std::vector<Bundle> BorrowedBundles(const Observations& seen, const Roster& roster);

// Sets `setup`, `node`, `files` and `install` of each member. Errors as Decide's.
absl::Status Equip(const Observations& seen, const Request& request, Plan* plan);

}  // namespace recover

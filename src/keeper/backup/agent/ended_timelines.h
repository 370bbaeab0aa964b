// The signed records that `recover` has ended a timeline. They lie beside the cluster's folder,
// where earlier releases do not look. Format: docs/keeper/formats.md. Blocking; any thread.
#pragma once

#include <set>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "repository/repository.h"

namespace agent {

// Tries every store, and returns the first error.
absl::Status RecordEnded(const repository::Repository& backups, const catalog::Timeline& timeline);

// Where `recover` leaves an empty file with the name of each ended timeline, for the keeper of this
// state directory to sign.
std::string EndedInbox(const std::string& state_dir, const std::string& cluster);
// Records those, and removes them.
absl::Status RecordEndedInbox(const repository::Repository& backups);

// Those of an opened repository's timelines that have ended. A record that is damaged or not
// trusted is logged and left out. Fails if a store stops responding.
absl::StatusOr<std::set<catalog::Timeline>> ReadEnded(const repository::Repository& backups);

}  // namespace agent

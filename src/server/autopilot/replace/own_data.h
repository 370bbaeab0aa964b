// The data directory of a member that is not running. Blocking; one thread.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "member/options.h"
#include "replace/decide.h"

namespace replace {

// Empty if the member can try to start. `found` is what an earlier try has shown. Adds the peer
// URLs that the db names to `peer_urls`.
std::optional<OwnData> InspectOwnData(const member::MemberOptions& options,
                                      std::optional<Cause> found, std::set<std::string>* peer_urls);

// Renames the member directory, and the files of a separate WAL directory. Returns where they are
// now. After a crash every file is in its old or its new place.
absl::StatusOr<std::vector<std::string>> MoveAside(const member::MemberOptions& options);

}  // namespace replace

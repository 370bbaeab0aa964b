// The file beside an object in the spool that says what it is. Blocking; any thread.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "catalog/inventory.h"
#include "ledger/log.h"

namespace depot {

inline constexpr std::string_view kFactsEnding = ".facts";

// The object as `place` would log it, whichever writer of this state directory spooled it. None if
// it is not of that cluster and timeline.
absl::StatusOr<std::optional<catalog::Object>> ReadSpoolFacts(base::Files& files,
                                                              const std::string& path,
                                                              const ledger::Place& place);

}  // namespace depot

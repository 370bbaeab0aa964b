// Finds objects and keys by a part of their name, also those that were deleted: the resource
// `search` of docs/keeper/api.md. Blocking; one thread.
#pragma once

#include <cstddef>
#include <nlohmann/json_fwd.hpp>
#include <string>

#include "absl/status/statusor.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace dashboard {

inline constexpr size_t kSearchTextBytesMax = 512;
inline constexpr size_t kSearchMatchesMax = 200;
inline constexpr int kSearchTimelinesMax = 8;

struct SearchRequest {
  std::string text;      // words; a key matches if it has each of them, in any case
  std::string since;     // what was deleted earlier may be left out; as for `changes`
  std::string timeline;  // empty: the newest ones
};

// Of each timeline, reads the last snapshot before `since` and all that follows it. Memory is
// bounded.
absl::StatusOr<nlohmann::json> Search(const ops::Context& context, const ops::Backups& backups,
                                      const SearchRequest& request);

}  // namespace dashboard

// Reads the log of a running member from the device and checks its CRCs. Blocking; any thread.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "base/files.h"
#include "wal/entry_map.h"

namespace wal {

// Checks all that lies before `end`, which is Log::end(). Returns what is wrong, by the sequence
// number of the segment. `pace` gets the size of each record, and ends the scrub with false.
absl::StatusOr<std::map<uint64_t, absl::Status>> Scrub(base::Files& files, const std::string& dir,
                                                       Position end,
                                                       absl::FunctionRef<bool(uint64_t)> pace);

}  // namespace wal

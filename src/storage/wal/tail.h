// Tells a torn write from damage at the end of the last segment. Changes nothing; thread-safe,
// blocking. The rules and their reasons: docs/decisions/0022.
#pragma once

#include <cstdint>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "wal/segment_reader.h"

namespace wal {

// Whether `file` holds only zeros from `offset` on.
absl::StatusOr<bool> IsBlankFrom(const base::File& file, uint64_t offset);

// Examines what lies in `file` behind the record at which `stopped` has ended. False: only zeros.
// True: what a power cut may leave of a write. DataLoss: something that was synced is unreadable.
// `last_index` is the highest index of the entries and snapshot records read so far.
absl::StatusOr<bool> HasTornTail(const base::File& file, const SegmentReader& stopped,
                                 uint64_t last_index);

}  // namespace wal

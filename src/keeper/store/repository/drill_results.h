// The result of each drill, in a record of its own (dated_records.h). A drill's full report expires
// with the backups that it tested, and only the catalog finds it. Blocking; any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "absl/status/status.h"
#include "repository/dated_records.h"

namespace repository {

struct RecordedDrill {
  catalog::Time began{0};
  bool passed = false;
  base::Duration rto{0};
  std::optional<base::Duration> rpo;  // none, like the revision: it ended without a report
  int64_t revision = 0;
};

// OK if a store took it.
absl::Status RecordDrill(const Repository& backups, const RecordedDrill& drill);

// Adds to `failures` what cannot be read. Oldest first.
std::vector<RecordedDrill> ReadDrills(const RecordSource& source, catalog::Time since,
                                      catalog::Time until, std::vector<absl::Status>* failures);

}  // namespace repository

// Where `top` gets its numbers: a snapshot file, or a running member. Blocking; main thread only.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "base/clock.h"
#include "client/client.h"
#include "snapshot/usage.h"

namespace engramctl {

// Of a snapshot or a db file, which is verified first and never changed.
absl::StatusOr<snapshot::UsageReport> UsageOfFile(const std::string& path,
                                                  const snapshot::Grouping& grouping);

// Of a snapshot that is streamed into a file without a name in `temp_dir`, so that no copy of the
// data outlives the process. A watch over the whole history would need no disk, but it stalls
// etcd's writes. `timeout` 0: unbounded.
absl::StatusOr<snapshot::UsageReport> UsageOfMember(client::Client& client,
                                                    const snapshot::Grouping& grouping,
                                                    const std::string& temp_dir,
                                                    base::Duration timeout);

struct WriteRate {
  double writes_per_second = 0;
  double bytes_per_second = 0;  // of keys and values
};
using WriteRates = std::map<std::string, WriteRate, std::less<>>;  // by group

// Watches the grouping's keys for `period`.
absl::StatusOr<WriteRates> SampleWrites(client::Client& client, const snapshot::Grouping& grouping,
                                        base::Duration period);

struct CountedUsage {
  snapshot::UsageReport report;
  WriteRates rates;
  bool folded = false;  // small prefixes were added to their parents
};
// Of the counters that a member with autopilot keeps; nothing from any other member. The rates are
// the differences after `period`, unless that is 0.
absl::StatusOr<std::optional<CountedUsage>> UsageOfCounters(client::Client& client,
                                                            const client::CallOptions& options,
                                                            base::Duration period);

}  // namespace engramctl

// What commands do with repository/setup_records.h. Blocking; any thread.
#pragma once

#include <string>
#include <vector>

#include "absl/status/status.h"
#include "config/kit.h"
#include "ops/backups.h"
#include "ops/context.h"

namespace ops {

// Records the retention and the stores of a keeper that may have no daemon. A failure is a warning.
void RecordSetup(const Context& context);

// Adds a note if the configuration asks for less than the stores record.
void TellOfLongerRetention(const Context& context, const config::Retention& longest);
void TellOfLongerRetention(const Context& context, const Backups& backups);

// Adds to a cluster of `config`, whose stores are those of a kit, the stores that its keepers have
// written to since. Buckets get `bucket_options`. Fails with kUnreachable if one that they used
// last cannot be read: it may have newer backups than all others.
absl::Status FollowStores(repository::Environment env,
                          const std::vector<std::string>& bucket_options, Messages& messages,
                          const std::string& cluster, config::Config* config);

}  // namespace ops

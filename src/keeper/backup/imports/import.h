// Takes snapshots that other tools made into a cluster's stores. Blocking; any thread.
//
// A file says neither which cluster it is from nor how it relates to another. So imports are kept
// under a cluster name of their own, where they can neither become the cluster's `latest` nor fall
// to its retention, and each is a timeline of its own, whose id is the start of its SHA-256.
#pragma once

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "config/config.h"
#include "repository/setup.h"

namespace imports {

// The name under which a cluster's imports are stored.
std::string ImportedName(const std::string& cluster);

// Makes the newest file the current timeline, in whatever order they were imported. Leaves an
// inventory alone that has other snapshots.
void OrderImportsByTime(catalog::Inventory* inventory);

inline constexpr uint64_t kImportBytesMax = uint64_t{128} << 30;

struct ImportResult {
  catalog::Object object;
  bool is_new = true;  // false: every store had it
};

// `path` holds a snapshot as `etcdctl snapshot save` writes it: plain, compressed with gzip or
// zstd, or as the only file of a zip archive. It is only read. OK means that every store of
// `cluster` has it; `known` is what they hold under ImportedName. DataLoss: it is no whole
// snapshot.
absl::StatusOr<ImportResult> ImportSnapshot(repository::Environment env,
                                            const config::Config& config,
                                            const config::Cluster& cluster,
                                            const catalog::Inventory& known,
                                            const std::string& path, catalog::Time taken_at,
                                            base::Duration timeout);

}  // namespace imports

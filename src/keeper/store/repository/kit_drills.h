// A drill with the recovery kit, from another machine, is the best proof that a cluster can be
// recovered. But the kit has no log: a reader that does not know it would take one for damage. So
// its reports are files of the kit's folder. Format: docs/keeper/formats.md. Blocking; one thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "repository/kit_folder.h"

namespace repository {

// Takes a whole name, or one below the folder.
bool IsKitDrill(const std::string& name);

struct KitDrill {
  catalog::Object object;  // as a log would state the report
  std::string report;      // JSON
};
// Pure. DataLoss.
absl::StatusOr<KitDrill> DecodeKitDrill(std::string_view line);

// The newest 16, oldest first.
std::vector<catalog::Object> ReadKitDrills(KitFolders& folders, const ledger::Trusted& trusted);
// `name` is that of one of them.
absl::StatusOr<std::string> ReadKitDrillReport(const Repository& loaded, const std::string& name);

// Signs it with the kit of the configuration, and returns its name.
absl::StatusOr<std::string> WriteKitDrill(const Repository& backups, const KitDrill& drill);

}  // namespace repository

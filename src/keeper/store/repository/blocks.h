// Reads blocks: runs of segments in a roll-up, of which the catalog knows only the whole. None of
// this needs the roll-up's index. Blocking; any thread.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "stores/store.h"
#include "vault/age_keys.h"

namespace repository {

// Its stored bytes. DataLoss unless they have its checksum.
absl::StatusOr<std::string> ReadBlock(stores::Store& store, const catalog::Object& block,
                                      const catalog::Extent& extent,
                                      const stores::Deadline& deadline);

// One plain segment with all its revisions. PermissionDenied when no identity opens it.
absl::StatusOr<std::string> JoinBlock(const catalog::Object& block, std::string_view bytes,
                                      std::span<const vault::Identity> identities);

// Its segments as an index lists them, under the names that their headers and times give.
absl::StatusOr<std::vector<catalog::Object>> ScanBlock(const catalog::Object& block,
                                                       std::string_view bytes,
                                                       std::span<const vault::Identity> identities);

}  // namespace repository

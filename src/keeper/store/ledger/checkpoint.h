// A checkpoint is a signed copy of the catalog, with the position up to which it has each log. A
// load begins with the newest one, so the records before it can go. Format: docs/keeper/formats.md.
// Pure functions, any thread.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "ledger/load.h"
#include "vault/signing.h"

namespace ledger {

// The child of known.checkpoint. `known` was loaded without mark_missing and has no findings.
absl::StatusOr<std::string> EncodeCheckpoint(const std::string& name, const Catalog& known,
                                             const vault::SigningKey& key);

// Checks only the signature and the digest. PermissionDenied when the signer is not trusted, else
// DataLoss.
absl::Status CheckCheckpoint(std::string_view name, std::string_view bytes,
                             const std::vector<vault::VerifyingKey>& trusted);

// Sets the inventory (but for `decided`), acknowledgements, store_ids, beginnings, decisions and
// checkpoint.
absl::StatusOr<Catalog> DecodeCheckpoint(const std::string& name, std::string_view bytes,
                                         const std::vector<vault::VerifyingKey>& trusted);

}  // namespace ledger

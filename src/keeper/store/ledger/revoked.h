// Whoever has a revoked key must not stop retention or a recovery by writing on. Unlike an unknown
// signer, such a signature says nothing of the reader's kit or of the backups, so it is no finding.
// For this layer's own use; pure.
#pragma once

#include <algorithm>
#include <optional>
#include <string_view>

#include "absl/status/status.h"
#include "ledger/signed.h"

namespace ledger {

// Whether `checked`, the outcome of checking `bytes`, failed only because their signer had been
// revoked.
inline bool IsSignedAfterRevocation(const absl::Status& checked, std::string_view bytes,
                                    const Trusted& trusted) {
  if (!absl::IsPermissionDenied(checked)) return false;
  const std::optional<ClaimedSignature> claimed = SignatureOf(bytes);
  return claimed.has_value() && std::ranges::any_of(trusted, [&](const vault::VerifyingKey& key) {
           return key.limited() && key.Id() == claimed->key_id;
         });
}

}  // namespace ledger

// An identity opens all that was ever encrypted to it, also other clusters' backups. The key of an
// age file opens only that file, so these are what one holder of backups passes on to the next.
// That an identity has decrypted a list of them stays true, so the process remembers it, and
// OpenHeader() uses that list for that identity alone. Thread-safe.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "base/sha256.h"
#include "vault/age_header.h"

namespace vault {

struct MarkedFileKey {
  std::array<uint8_t, 8> mark{};  // the beginning of the MAC of the file's header
  FileKey key;
};

// Of the file with this header. Errors: OpenHeader's.
absl::StatusOr<MarkedFileKey> FileKeyOf(std::string_view header,
                                        std::span<const Identity> identities);
Secret EncodeFileKeys(std::span<const MarkedFileKey> keys);
// DataLoss.
absl::StatusOr<std::vector<MarkedFileKey>> DecodeFileKeys(std::string_view bytes);

// `holder` has decrypted these keys, of files that were encrypted to `recipients`.
void RememberFileKeys(const Identity& holder, std::span<const MarkedFileKey> keys,
                      const std::vector<std::string>& recipients);
// The candidates for a header with this MAC. Only the whole MAC tells whether one is right.
std::vector<FileKey> RememberedFileKeys(const Identity& holder, const base::Digest& mac);
// Those of the identities, and of the files whose keys they have.
std::vector<std::string> RecipientsOpenedBy(std::span<const Identity> identities);

}  // namespace vault

// What makes a data object usable without the log: its signed manifest, and for a roll-up the
// signed index of its segments. Format: docs/keeper/formats.md. Pure functions, any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "catalog/inventory.h"
#include "ledger/record.h"
#include "vault/signing.h"

namespace ledger {

struct Manifest {
  catalog::Object object;  // says nothing of stores, and has no parts
  Beginning timeline;
  Time at{0};  // when the object was complete
  // What a roll-up holds directly, by offset.
  std::vector<catalog::Object> blocks;
  std::vector<catalog::Part> roll_ups;
};

// A manifest other than a roll-up's has at most so many bytes: statistics are left out to fit.
inline constexpr size_t kSmallManifestBytesMax = size_t{1} << 20;

std::string EncodeManifest(const Manifest& manifest, const vault::SigningKey& key);
// `name` is that of the object. PermissionDenied when the signer is not trusted, else DataLoss.
absl::StatusOr<Manifest> DecodeManifest(std::string_view name, std::string_view bytes,
                                        const std::vector<vault::VerifyingKey>& trusted);

// `segments` are those that the roll-up holds directly, by container_offset.
absl::StatusOr<std::string> EncodeIndex(std::string_view roll_up,
                                        std::span<const catalog::Object> segments,
                                        const vault::SigningKey& key);
absl::StatusOr<std::vector<catalog::Object>> DecodeIndex(
    std::string_view roll_up, std::string_view bytes,
    const std::vector<vault::VerifyingKey>& trusted);

// A block ends at either limit, so that it can be held in memory. A larger segment is one alone.
inline constexpr uint32_t kBlockSegmentsMax = 256;
inline constexpr uint64_t kBlockPlainBytesMax = uint64_t{4} << 20;

// Reads stored bytes of a roll-up.
using ReadRange = absl::FunctionRef<absl::StatusOr<std::string>(uint64_t offset, uint64_t bytes)>;

// Groups the segments of a roll-up, which are by container_offset, into blocks. Where the bytes are
// damaged each segment is a block of its own, whose digest is known without reading it.
absl::StatusOr<std::vector<catalog::Object>> MakeBlocks(const std::string& roll_up,
                                                        std::span<const catalog::Object> segments,
                                                        ReadRange read);

// The segments of `index` that a block stands for, with all that is known of the block. Nothing
// when the index does not fit it.
std::optional<std::vector<catalog::Object>> Unfold(const catalog::Object& block,
                                                   std::span<const catalog::Object> index);
// The other way: `block`, of a manifest, in the place of those among `segments` (by
// container_offset) that it stands for. Nothing when that would lose something known of them.
std::optional<catalog::Object> Fold(const catalog::Object& block,
                                    std::span<const catalog::Object* const> segments);

}  // namespace ledger

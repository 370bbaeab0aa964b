// Manifests and indexes in the stores: reading, checking and writing them. Blocking; one thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "ledger/copies.h"
#include "ledger/load.h"
#include "ledger/manifest.h"

namespace ledger {

// The bytes of an object's sidecars.
struct Sidecars {
  std::string manifest;
  std::string index;  // empty: it has none
};

// `parts` are what a roll-up holds directly, by container_offset; `read` reads its bytes.
absl::StatusOr<Sidecars> DescribeRollUp(Manifest manifest, std::vector<catalog::Object> parts,
                                        ReadRange read, const vault::SigningKey& key);
// A ReadRange of a file.
absl::StatusOr<std::string> ReadFileRange(const base::File& file, uint64_t offset, uint64_t bytes);

// Stores a small object, in the place of any other of its name, and confirms its size.
absl::Status PutOver(stores::Store& store, const std::string& name, std::string_view bytes,
                     const stores::Deadline& deadline);
// The manifest goes last: it says that the store has the object. Of a roll-up it says too that it
// was read back there.
absl::Status PutSidecars(stores::Store& store, std::string_view object, const Sidecars& sidecars,
                         const stores::Deadline& deadline);

// The manifest of `object` in a store. NotFound; DataLoss when it is damaged, not trusted or of
// other bytes; other errors are the store's. The same holds for the index.
absl::StatusOr<Manifest> ReadManifest(stores::Store& store, const catalog::Object& object,
                                      const std::vector<vault::VerifyingKey>& trusted,
                                      const stores::Deadline& deadline);
absl::StatusOr<std::vector<catalog::Object>> ReadIndex(
    stores::Store& store, const std::string& roll_up,
    const std::vector<vault::VerifyingKey>& trusted, const stores::Deadline& deadline);

// Whether a store that has the object should have its manifest. Segments that it holds in a roll-up
// have none.
bool NeedsManifest(const catalog::Object& object, const std::string& store);

// Replaces the blocks that are `wanted` by their segments. Where no store has the index the block
// stays, and the first such error is returned. Invalidates pointers into the inventory.
absl::Status OpenBlocks(const std::vector<ReadableStore>& stores, const NextDeadline& deadline,
                        absl::FunctionRef<bool(const catalog::Object&)> wanted, Catalog* known);

// Writes the sidecars of objects that are in a catalog.
class SidecarWriter {
 public:
  // Recovers the segments of a block from its data, with their container_offset.
  using ScanBlock =
      std::function<absl::StatusOr<std::vector<catalog::Object>>(const catalog::Object& block)>;

  // The references outlive it. Without `scan`, a lost index is only copied from another store.
  SidecarWriter(const Catalog& known, const std::vector<ReadableStore>& stores,
                const vault::SigningKey& key, NextDeadline deadline, ScanBlock scan = nullptr);

  // Reads the object's sidecars in a store that has it, and writes those that are not intact.
  absl::Status Ensure(const catalog::Object& object, const ReadableStore& store);
  // The same for a roll-up and all the roll-ups in it.
  absl::Status EnsureNested(const catalog::Object& roll_up, const ReadableStore& store);

  // Ensure for every object that a store lists: with `check` all of them, else those whose sidecars
  // it does not list.
  std::vector<BadCopy> EnsureAll(bool check);

  uint64_t written() const { return written_; }

 private:
  const std::vector<const catalog::Object*>& PartsOf(const catalog::Object& roll_up) const;
  bool NeedsIndex(const catalog::Object& object) const;
  absl::Status EnsureAllIn(const ReadableStore& store, bool check, std::vector<BadCopy>* failed);
  absl::StatusOr<Manifest> ManifestFor(const catalog::Object& object, const ReadableStore& store);
  absl::StatusOr<std::vector<catalog::Object>> IndexFor(const catalog::Object& roll_up);
  absl::Status EnsureIndex(const catalog::Object& object, const ReadableStore& store);

  const Catalog& known_;
  const std::vector<ReadableStore>& stores_;
  const vault::SigningKey& key_;
  const NextDeadline deadline_;
  const ScanBlock scan_;
  std::vector<vault::VerifyingKey> trusted_;
  std::map<std::string_view, std::vector<const catalog::Object*>> parts_;  // by container_offset
  uint64_t written_ = 0;
};

}  // namespace ledger

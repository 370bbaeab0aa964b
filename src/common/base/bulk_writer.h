// Writes a large file from its start. Small writes leave small pages in the kernel's cache, which
// cost six times as much to map later, and a sync at the end finds the disk idle until then. So
// bytes are gathered into aligned pieces, and the disk begins with them at once. One thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "base/files.h"

namespace base {

enum class Durability {
  kScratch,  // it need never reach the disk, or a BackgroundWriteback sees to that
  kDurable,  // its owner will sync it
};

class BulkWriter {
 public:
  static constexpr size_t kPieceBytes = size_t{1} << 20;

  // With `sync_every_bytes` above 0 the file is synced in such steps, which leaves a shared disk to
  // others in between. `file` outlives the writer.
  BulkWriter(File& file, Durability durability, uint64_t sync_every_bytes = 0)
      : file_(file), durability_(durability), sync_every_bytes_(sync_every_bytes) {}

  absl::Status Write(std::string_view data);
  // Writes what was held back. Does not sync.
  absl::Status Flush();
  // What the file has so far.
  uint64_t written_bytes() const { return written_bytes_; }

 private:
  absl::Status WriteOut(std::string_view piece);

  File& file_;
  const Durability durability_;
  const uint64_t sync_every_bytes_;
  std::string held_;
  uint64_t written_bytes_ = 0;
  uint64_t started_bytes_ = 0;  // that the disk was told to write
};

}  // namespace base

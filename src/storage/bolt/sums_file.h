// The checksum file, which tells which pages are damaged. Whether any is, the digest in the meta
// page tells. So this file is never synced, and is ignored unless it adds up to that digest.
// Format: docs/internals/checksums.md. One thread at a time.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "absl/status/status.h"
#include "base/files.h"
#include "bolt/page_sums.h"

namespace bolt::internal {

std::string EncodeSumsFile(const PageSums& sums, uint32_t page_bytes);
// Returns nothing unless `bytes` is a checksum file for a db of this geometry.
std::optional<PageSums> DecodeSumsFile(std::string_view bytes, uint32_t page_bytes,
                                       PageId page_count);
// Returns nothing unless the file can be read and belongs to the commit `meta`.
std::optional<PageSums> ReadSumsFile(base::Files& files, const std::string& path, const Meta& meta);

class SumsFileWriter {
 public:
  SumsFileWriter(base::Files& files, std::string path, uint32_t page_bytes)
      : files_(files), path_(std::move(path)), page_bytes_(page_bytes) {}

  void NoteChanged(PageId id);
  // Writes what has changed; the first time, a new file. A failure is logged, and a later call
  // makes a new file.
  void Write(const PageSums& sums);
  // Makes a new file unless the present one belongs to `meta`.
  void Refresh(const Meta& meta, const PageSums& sums);

 private:
  absl::Status WriteNew(const PageSums& sums);
  absl::Status WriteChanged(const PageSums& sums);

  base::Files& files_;
  const std::string path_;
  const uint32_t page_bytes_;
  std::unique_ptr<base::File> file_;
  std::set<PageId> changed_blocks_;
  int writes_to_skip_ = 0;
  bool failing_ = false;
};

}  // namespace bolt::internal

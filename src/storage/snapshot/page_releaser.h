// Keeps the resident memory of a pass over a large db file small. Every mapped page that was read
// counts as the process's own until it is unmapped. Not thread-safe.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "base/files.h"
#include "snapshot/inspect.h"

namespace snapshot {

// Only for files of base::PosixFiles(): other mappings would lose their content.
class PageReleaser {
 public:
  PageReleaser();
  // Called for each page or record that is read. Now and then it unmaps all pages of `tx`. Pointers
  // stay valid: the kernel maps a page again when it is touched.
  void OnRead(const bolt::ReadTx& tx);

 private:
  // Resident pages of all the process's files. 0 without /proc; nothing is released then.
  uint64_t MappedBytes() const;

  std::unique_ptr<base::File> statm_;
  uint64_t reads_ = 0;
  uint64_t bytes_after_release_ = 0;
};

// OpenChecked on base::PosixFiles().
absl::StatusOr<OpenedDb> OpenChecked(const std::string& path, const ReadOptions& options,
                                     PageReleaser& releaser);

}  // namespace snapshot

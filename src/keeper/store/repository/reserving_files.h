// Keeps the keeper from filling a disk, which a member may share: writes below the guarded folders
// fail with ResourceExhausted before the last free space is used. Thread-safe.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "base/files.h"
#include "base/mutex.h"

namespace repository {

// What stays free on the disk of a path: a tenth of it, and 1 GiB at most.
uint64_t ReserveOfDisk(const std::string& path);

// With less free space than this, 15% of the disk, a kubelet evicts pods by default.
uint64_t KubeletShareOfDisk(const std::string& path);

class ReservingFiles : public base::Files {
 public:
  // Files up to this size may use half of the reserve, so that the archive and the logs go on when
  // snapshots no longer fit.
  static constexpr uint64_t kSmallFileBytes = uint64_t{256} << 10;

  // `real` outlives it.
  ReservingFiles(base::Files& real, std::function<uint64_t(const std::string&)> reserve_of)
      : real_(real), reserve_of_(std::move(reserve_of)) {}

  // Prefixes of paths. Applies to files that are opened from now on.
  void Guard(std::vector<std::string> prefixes);

  absl::StatusOr<std::unique_ptr<base::File>> Open(const std::string& path,
                                                   const base::OpenOptions& options) override;
  // Below a guarded folder, without the reserve.
  absl::StatusOr<uint64_t> FreeBytes(const std::string& path) override;

  absl::StatusOr<base::FileInfo> Stat(const std::string& path) override { return real_.Stat(path); }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return real_.List(dir);
  }
  absl::Status MakeDirectory(const std::string& path, uint32_t mode) override {
    return real_.MakeDirectory(path, mode);
  }
  absl::Status Rename(const std::string& from, const std::string& to) override {
    return real_.Rename(from, to);
  }
  absl::Status RenameNew(const std::string& from, const std::string& to) override {
    return real_.RenameNew(from, to);
  }
  absl::Status Remove(const std::string& path) override { return real_.Remove(path); }
  absl::Status SyncDirectory(const std::string& dir) override { return real_.SyncDirectory(dir); }

 private:
  uint64_t ReserveFor(const std::string& path);

  base::Files& real_;
  const std::function<uint64_t(const std::string&)> reserve_of_;
  base::Mutex mutex_;
  std::vector<std::string> prefixes_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace repository

#include "repository/reserving_files.h"

#include <sys/statvfs.h>

#include <algorithm>
#include <utility>

#include "base/page_cache.h"
#include "base/status.h"

namespace repository {
namespace {

class ReservingFile final : public base::File, public base::CachedFile {
 public:
  ReservingFile(std::unique_ptr<base::File> file, base::Files& real, uint64_t reserve_bytes)
      : file_(std::move(file)),
        real_(real),
        folder_(base::DirName(file_->path())),
        reserve_bytes_(reserve_bytes) {}

  absl::Status WriteAt(uint64_t offset, std::string_view data) override {
    RETURN_IF_ERROR(MayGrowTo(offset + data.size()));
    return file_->WriteAt(offset, data);
  }
  absl::Status Append(std::string_view data) override {
    ASSIGN_OR_RETURN(const uint64_t size, Size());
    RETURN_IF_ERROR(MayGrowTo(size + data.size()));
    return file_->Append(data);
  }
  absl::Status Allocate(uint64_t size) override {
    RETURN_IF_ERROR(MayGrowTo(size));
    return file_->Allocate(size);
  }

  const std::string& path() const override { return file_->path(); }
  absl::StatusOr<size_t> ReadAt(uint64_t offset, char* out, size_t n) const override {
    return file_->ReadAt(offset, out, n);
  }
  absl::StatusOr<uint64_t> Size() const override { return file_->Size(); }
  absl::Status Truncate(uint64_t size) override { return file_->Truncate(size); }
  absl::Status Sync() override { return file_->Sync(); }
  absl::StatusOr<std::unique_ptr<base::Mapping>> Map(uint64_t reserve_bytes) override {
    return file_->Map(reserve_bytes);
  }
  absl::StatusOr<bool> TryLock(base::LockKind kind) override { return file_->TryLock(kind); }
  absl::StatusOr<bool> IsInPlace() const override { return file_->IsInPlace(); }
  absl::StatusOr<size_t> ReadDeviceAt(uint64_t offset, char* out, size_t n) const override {
    return base::ReadFromDevice(*file_, offset, out, n);
  }
  absl::Status StartWriteback(uint64_t offset, uint64_t bytes) override {
    return base::StartWriteback(*file_, offset, bytes);
  }
  void ReadAhead(uint64_t offset, uint64_t bytes) const override {
    base::ReadAhead(*file_, offset, bytes);
  }

 private:
  absl::Status MayGrowTo(uint64_t end) const {
    ASSIGN_OR_RETURN(const uint64_t size, Size());
    if (end <= size) return absl::OkStatus();
    // A disk that cannot tell is left to refuse the write itself.
    const uint64_t free = real_.FreeBytes(folder_).value_or(UINT64_MAX);
    const bool small = end <= ReservingFiles::kSmallFileBytes;
    if (free >= end - size + (small ? reserve_bytes_ / 2 : reserve_bytes_)) return absl::OkStatus();
    return base::MakeStatus(absl::StatusCode::kResourceExhausted,
                            "write {}: no space left on device, except for the {} KiB that the "
                            "keeper leaves to other programs",
                            path(), reserve_bytes_ >> 10);
  }

  const std::unique_ptr<base::File> file_;
  base::Files& real_;
  const std::string folder_;
  const uint64_t reserve_bytes_;
};

// 0: unknown.
uint64_t BytesOfDisk(const std::string& path) {
  struct statvfs disk {};
  return ::statvfs(path.c_str(), &disk) == 0 ? uint64_t{disk.f_blocks} * disk.f_frsize : 0;
}

}  // namespace

uint64_t ReserveOfDisk(const std::string& path) {
  return std::min(BytesOfDisk(path) / 10, uint64_t{1} << 30);
}

uint64_t KubeletShareOfDisk(const std::string& path) { return BytesOfDisk(path) / 100 * 15; }

void ReservingFiles::Guard(std::vector<std::string> prefixes) {
  const base::MutexLock lock(mutex_);
  prefixes_ = std::move(prefixes);
}

uint64_t ReservingFiles::ReserveFor(const std::string& path) {
  {
    const std::string below = path + "/";
    const base::MutexLock lock(mutex_);
    const auto guards = [&](const std::string& prefix) { return below.starts_with(prefix); };
    if (std::ranges::none_of(prefixes_, guards)) return 0;
  }
  return reserve_of_(path);
}

absl::StatusOr<std::unique_ptr<base::File>> ReservingFiles::Open(const std::string& path,
                                                                 const base::OpenOptions& options) {
  ASSIGN_OR_RETURN(std::unique_ptr<base::File> file, real_.Open(path, options));
  const uint64_t reserve = options.write ? ReserveFor(path) : 0;
  if (reserve > 0) file = std::make_unique<ReservingFile>(std::move(file), real_, reserve);
  return file;
}

absl::StatusOr<uint64_t> ReservingFiles::FreeBytes(const std::string& path) {
  ASSIGN_OR_RETURN(const uint64_t free, real_.FreeBytes(path));
  return free - std::min(free, ReserveFor(path));
}

}  // namespace repository

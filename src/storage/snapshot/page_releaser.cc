#include "snapshot/page_releaser.h"

#include <sys/mman.h>
#include <unistd.h>

#include <sstream>
#include <utility>

#include "bolt/tx.h"

namespace snapshot {

PageReleaser::PageReleaser() {
  if (auto opened = base::PosixFiles().Open("/proc/self/statm", {}); opened.ok())
    statm_ = *std::move(opened);
}

void PageReleaser::OnRead(const bolt::ReadTx& tx) {
  constexpr uint64_t kReadsPerCheck = 32;
  constexpr uint64_t kGrowthBytesMax = 16 << 20;
  if (++reads_ % kReadsPerCheck != 0 || MappedBytes() < bytes_after_release_ + kGrowthBytesMax)
    return;
  // Advice only: if it fails, the pages stay until the kernel needs them.
  ::madvise(const_cast<char*>(tx.source().data), tx.size_bytes(), MADV_DONTNEED);
  bytes_after_release_ = MappedBytes();
}

uint64_t PageReleaser::MappedBytes() const {
  if (statm_ == nullptr) return 0;
  std::string text(128, '\0');
  if (!statm_->ReadAt(0, text.data(), text.size()).ok()) return 0;
  uint64_t total = 0;
  uint64_t resident = 0;
  uint64_t of_files = 0;
  std::istringstream(text) >> total >> resident >> of_files;
  return of_files * static_cast<uint64_t>(::sysconf(_SC_PAGESIZE));
}

}  // namespace snapshot

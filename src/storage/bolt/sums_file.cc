#include "bolt/sums_file.h"

#include <algorithm>

#include "base/bytes.h"
#include "base/log.h"
#include "base/status.h"

namespace bolt::internal {
namespace {

constexpr std::string_view kSumsMagic = "ENGRSUMS";
constexpr uint32_t kSumsVersion = 1;
constexpr size_t kSumsHeaderBytes = 16;
constexpr PageId kSumsPerBlock = 1024;
constexpr int kWritesSkippedAfterFailure = 100;

uint64_t EntryOffset(PageId id) { return kSumsHeaderBytes + id * sizeof(uint32_t); }

std::string SumsHeader(uint32_t page_bytes) {
  std::string header(kSumsMagic);
  header.resize(kSumsHeaderBytes);
  base::StoreLe(header.data() + 8, kSumsVersion);
  base::StoreLe(header.data() + 12, page_bytes);
  return header;
}

std::string EncodeEntries(const PageSums& sums, PageId begin, PageId end) {
  std::string bytes((end - begin) * sizeof(uint32_t), '\0');
  for (PageId id = begin; id < end; ++id)
    base::StoreLe(bytes.data() + (id - begin) * sizeof(uint32_t), sums.at(id));
  return bytes;
}

}  // namespace

std::string EncodeSumsFile(const PageSums& sums, uint32_t page_bytes) {
  return SumsHeader(page_bytes) + EncodeEntries(sums, 0, sums.page_count());
}

std::optional<PageSums> DecodeSumsFile(std::string_view bytes, uint32_t page_bytes,
                                       PageId page_count) {
  if (bytes.size() != EntryOffset(page_count) || !bytes.starts_with(SumsHeader(page_bytes)))
    return std::nullopt;
  PageSums sums(page_count);
  for (PageId id = 0; id < page_count; ++id) {
    const auto sum = base::LoadLe<uint32_t>(bytes.data() + EntryOffset(id));
    if (sum != 0) sums.Add(id, sum);
  }
  return sums;
}

std::optional<PageSums> ReadSumsFile(base::Files& files, const std::string& path,
                                     const Meta& meta) {
  if (path.empty() || !meta.digest.has_value()) return std::nullopt;
  const auto info = files.Stat(path);
  if (!info.ok() || info->size_bytes != EntryOffset(meta.page_count)) return std::nullopt;
  const absl::StatusOr<std::string> bytes = base::ReadFile(files, path);
  if (!bytes.ok()) return std::nullopt;
  std::optional<PageSums> sums = DecodeSumsFile(*bytes, meta.page_bytes, meta.page_count);
  if (sums.has_value() && sums->digest() != meta.digest) sums.reset();
  return sums;
}

void SumsFileWriter::NoteChanged(PageId id) { changed_blocks_.insert(id / kSumsPerBlock); }

void SumsFileWriter::Write(const PageSums& sums) {
  if (writes_to_skip_ > 0) {
    --writes_to_skip_;
    return;
  }
  const absl::Status written = file_ == nullptr ? WriteNew(sums) : WriteChanged(sums);
  changed_blocks_.clear();
  const bool was_failing = std::exchange(failing_, !written.ok());
  if (written.ok()) return;
  file_.reset();
  writes_to_skip_ = kWritesSkippedAfterFailure;
  if (was_failing) return;
  LOG_WARN("cannot write the checksum file; damage is still detected, but may not be located",
           {"error", written});
}

void SumsFileWriter::Refresh(const Meta& meta, const PageSums& sums) {
  if (ReadSumsFile(files_, path_, meta).has_value()) return;
  file_.reset();
  writes_to_skip_ = 0;
  Write(sums);
}

// The old file may belong to another user, or be linked into a backup.
absl::Status SumsFileWriter::WriteNew(const PageSums& sums) {
  if (absl::Status removed = files_.Remove(path_); !removed.ok() && !absl::IsNotFound(removed))
    return removed;
  ASSIGN_OR_RETURN(file_, files_.Open(path_, {.write = true, .create = true, .exclusive = true}));
  return file_->WriteAt(0, EncodeSumsFile(sums, page_bytes_));
}

absl::Status SumsFileWriter::WriteChanged(const PageSums& sums) {
  for (const PageId block : changed_blocks_) {
    const PageId begin = block * kSumsPerBlock;
    const PageId end = std::min(begin + kSumsPerBlock, sums.page_count());
    RETURN_IF_ERROR(file_->WriteAt(EntryOffset(begin), EncodeEntries(sums, begin, end)));
  }
  return absl::OkStatus();
}

}  // namespace bolt::internal

#include "base/bulk_writer.h"

#include <algorithm>
#include <utility>

#include "base/page_cache.h"
#include "base/status.h"

namespace base {
namespace {

constexpr uint64_t kWritebackBytes = uint64_t{8} << 20;

}  // namespace

absl::Status BulkWriter::Write(std::string_view data) {
  const size_t piece_bytes = sync_every_bytes_ > 0 ? sync_every_bytes_ : kPieceBytes;
  while (!data.empty()) {
    const std::string_view part = data.substr(0, piece_bytes - held_.size());
    data.remove_prefix(part.size());
    if (part.size() == piece_bytes) {
      RETURN_IF_ERROR(WriteOut(part));
    } else {
      held_.append(part);
      if (held_.size() < piece_bytes) break;
      RETURN_IF_ERROR(Flush());
    }
    if (sync_every_bytes_ > 0) RETURN_IF_ERROR(file_.Sync());
  }
  return absl::OkStatus();
}

absl::Status BulkWriter::Flush() {
  if (held_.empty()) return absl::OkStatus();
  RETURN_IF_ERROR(WriteOut(held_));
  held_.clear();
  return absl::OkStatus();
}

absl::Status BulkWriter::WriteOut(std::string_view piece) {
  RETURN_IF_ERROR(file_.WriteAt(written_bytes_, piece));
  written_bytes_ += piece.size();
  if (durability_ == Durability::kScratch || written_bytes_ - started_bytes_ < kWritebackBytes)
    return absl::OkStatus();
  const uint64_t from = std::exchange(started_bytes_, written_bytes_);
  return StartWriteback(file_, from, written_bytes_ - from);
}

}  // namespace base

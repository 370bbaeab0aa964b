#include "wal/scrub.h"

#include <optional>
#include <vector>

#include "base/status.h"
#include "wal/replay.h"
#include "wal/scan.h"
#include "wal/segment_reader.h"
#include "wal/tail.h"

namespace wal {
namespace {

// `written` is given for the segment that is being appended to. Returns the running CRC.
absl::StatusOr<uint32_t> ScrubSegment(base::Files& files, const std::string& path,
                                      std::optional<uint64_t> written, uint32_t crc,
                                      absl::FunctionRef<bool(uint64_t)> pace) {
  ASSIGN_OR_RETURN(const auto file, files.Open(path, {}));
  ASSIGN_OR_RETURN(const uint64_t size, file->Size());
  SegmentReader reader(*file, path,
                       {.limit = written.value_or(size), .crc = crc, .from_device = true});
  for (RecordView record;;) {
    ASSIGN_OR_RETURN(const ReadOutcome outcome, reader.Next(&record));
    if (outcome != ReadOutcome::kRecord) break;
    if (record.type == 0 || record.type > static_cast<uint64_t>(RecordType::kSnapshot))
      return Damage("unexpected block type", path, record.offset);
    if (!pace(reader.offset() - record.offset)) return absl::CancelledError("interrupted");
  }
  bool whole = reader.offset() == written;
  if (!written.has_value() && reader.offset() > 0) {
    ASSIGN_OR_RETURN(whole, IsBlankFrom(*file, reader.offset()));
  }
  if (!whole) return Damage("unexpected end of the records", path, reader.offset());
  return reader.crc();
}

}  // namespace

absl::StatusOr<std::map<uint64_t, absl::Status>> Scrub(base::Files& files, const std::string& dir,
                                                       Position end,
                                                       absl::FunctionRef<bool(uint64_t)> pace) {
  ASSIGN_OR_RETURN(const std::vector<SegmentName> names, ListSegments(files, dir));
  std::map<uint64_t, absl::Status> damaged;
  uint32_t crc = 0;
  for (const SegmentName& name : names) {
    if (name.sequence > end.sequence) break;
    const std::string path = base::JoinPath(dir, FormatSegmentName(name));
    const auto written = name.sequence == end.sequence ? std::optional(end.offset) : std::nullopt;
    const absl::StatusOr<uint32_t> read = ScrubSegment(files, path, written, crc, pace);
    crc = read.value_or(0);
    if (read.ok() || absl::IsNotFound(files.Stat(path).status())) continue;  // purged meanwhile
    if (!absl::IsDataLoss(read.status())) return read.status();
    damaged[name.sequence] = read.status();
  }
  if (names.empty() || names.back().sequence < end.sequence) {
    damaged[end.sequence] = base::MakeStatus(
        absl::StatusCode::kDataLoss, "wal: segment {}, which is being written, is missing from {}",
        end.sequence, dir);
  }
  return damaged;
}

}  // namespace wal

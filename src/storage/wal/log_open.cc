// How a log comes to be: Create, Read and Resume of class Log.
#include <algorithm>
#include <array>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "wal/log.h"
#include "wal/replay.h"
#include "wal/scan.h"
#include "wal/segment_reader.h"
#include "wal/tail.h"

namespace wal {
namespace {

constexpr uint64_t kCopyBytes = 1U << 20;
constexpr std::string_view kBrokenSuffix = ".broken";

// Copies a whole file. Runs of zeros, which are most of a preallocated segment, stay holes in the
// copy.
absl::Status CopyFile(base::Files& files, const base::File& from, const std::string& to) {
  ASSIGN_OR_RETURN(
      const auto copy,
      files.Open(to, {.write = true, .create = true, .truncate = true, .mode = kFileMode}));
  ASSIGN_OR_RETURN(const uint64_t size, from.Size());
  std::string chunk;
  for (uint64_t offset = 0; offset < size; offset += chunk.size()) {
    chunk.resize(std::min(kCopyBytes, size - offset));
    ASSIGN_OR_RETURN(const size_t got, from.ReadAt(offset, chunk.data(), chunk.size()));
    if (got == 0) break;
    chunk.resize(got);
    if (chunk.find_first_not_of('\0') != std::string::npos)
      RETURN_IF_ERROR(copy->WriteAt(offset, chunk));
  }
  RETURN_IF_ERROR(copy->Truncate(size));
  return copy->Sync();
}

// The first segment of a new log, under a name that makes no log yet.
absl::Status WriteFirstSegment(base::Files& files, const std::string& path,
                               const Metadata& metadata, const LogOptions& options) {
  ASSIGN_OR_RETURN(
      auto file,
      files.Open(path, {.write = true, .create = true, .truncate = true, .mode = kFileMode}));
  RETURN_IF_ERROR(file->Allocate(options.segment_bytes));
  SegmentWriter writer(std::move(file), 0, 0);
  writer.AppendCrc();
  std::string encoded;
  EncodeMetadata(metadata, &encoded);
  writer.Append(RecordType::kMetadata, encoded);
  encoded.clear();
  EncodeSnapshot({}, &encoded);
  writer.Append(RecordType::kSnapshot, encoded);
  // The disk has room. Resume reserves it again, and Read need not go through its zeros.
  return writer.Finish();
}

}  // namespace

absl::StatusOr<std::unique_ptr<Log>> Log::Create(base::Files& files, const std::string& dir,
                                                 const Metadata& metadata,
                                                 const LogOptions& options) {
  ASSIGN_OR_RETURN(const bool exists, HasLog(files, dir));
  if (exists) {
    return base::MakeStatus(absl::StatusCode::kAlreadyExists,
                            "wal: the directory {} holds a log already", dir);
  }
  RETURN_IF_ERROR(base::RemoveTree(files, dir + ".tmp"));  // etcd builds a new log there
  // The directory may be there and hold something else: the top of a file system has lost+found.
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, dir, kDirectoryMode));
  const std::string scratch = base::JoinPath(dir, "0.tmp");
  const std::string path = base::JoinPath(dir, FormatSegmentName({}));
  absl::Status status = WriteFirstSegment(files, scratch, metadata, options);
  if (status.ok()) status = files.Rename(scratch, path);
  if (!status.ok()) {
    files.Remove(scratch).IgnoreError();  // it does no harm, and the first error is the one to tell
    return status;
  }
  if (status = files.SyncDirectory(dir); !status.ok()) {
    // Not known to be durable, so it must not be taken for a log that was in use. Both errors are
    // told.
    if (const absl::Status undone = files.Remove(path); !undone.ok()) {
      return base::Annotate(
          status, fmt::format("wal: {} must be removed by hand ({})", path, base::Message(undone)));
    }
    return status;
  }
  ASSIGN_OR_RETURN(Opened opened, Open(files, dir, {}, options));
  return std::move(opened.log);
}

absl::StatusOr<Log::Opened> Log::Read(base::Files& files, const std::string& dir,
                                      const SnapshotRecord& start, const LogOptions& options) {
  ASSIGN_OR_RETURN(const std::vector<SegmentName> all, ListSegments(files, dir));
  ASSIGN_OR_RETURN(const std::vector<SegmentName> names, SelectSegments(all, start.index, dir));
  Opened opened;
  opened.log.reset(new Log(files, dir, options));
  RETURN_IF_ERROR(opened.log->LockSegments(names));
  RETURN_IF_ERROR(opened.log->ReplaySegments(start, &opened.recovered));
  return opened;
}

absl::Status Log::Resume() {
  if (tail_ != nullptr) return absl::OkStatus();
  RETURN_IF_ERROR(RemoveNextFiles());
  if (torn_tail_.has_value()) RETURN_IF_ERROR(KeepTornTail());
  return PrepareTail();
}

absl::StatusOr<Log::Opened> Log::Open(base::Files& files, const std::string& dir,
                                      const SnapshotRecord& start, const LogOptions& options) {
  ASSIGN_OR_RETURN(Opened opened, Read(files, dir, start, options));
  RETURN_IF_ERROR(opened.log->Resume());
  return opened;
}

absl::Status Log::LockSegments(const std::vector<SegmentName>& names) {
  for (const SegmentName& name : names) {
    const std::string path = PathOf(name);
    ASSIGN_OR_RETURN(auto file, files_.Open(path, {.write = true}));
    ASSIGN_OR_RETURN(const bool locked, file->TryLock(base::LockKind::kOfdWrite));
    if (!locked) {
      return base::MakeStatus(
          absl::StatusCode::kFailedPrecondition,
          "wal: lock {}: resource temporarily unavailable (another process uses this log)", path);
    }
    segments_.push_back({.name = name, .file = std::move(file)});
  }
  return absl::OkStatus();
}

// What a process that did not stop cleanly had prepared.
absl::Status Log::RemoveNextFiles() {
  for (const std::string_view name : {"0.tmp", "1.tmp"}) {
    absl::Status status = files_.Remove(base::JoinPath(dir_, name));
    if (!status.ok() && !absl::IsNotFound(status)) return status;
  }
  return absl::OkStatus();
}

// Reads all segments and sets the members that describe the log.
absl::Status Log::ReplaySegments(const SnapshotRecord& start, Recovered* recovered) {
  Replay replay(start, &entries_);
  for (const Segment& segment : segments_) {
    const bool last = &segment == &segments_.back();
    const std::string path = PathOf(segment.name);
    ASSIGN_OR_RETURN(const uint64_t size, segment.file->Size());
    SegmentReader reader(*segment.file, path,
                         {.limit = size, .crc = tail_crc_, .last_segment = last});
    RecordView record;
    ReadOutcome outcome = ReadOutcome::kEnd;
    while (true) {
      ASSIGN_OR_RETURN(outcome, reader.Next(&record));
      if (outcome != ReadOutcome::kRecord) break;
      RETURN_IF_ERROR(replay.Apply(record, segment.name.sequence, path));
    }
    tail_crc_ = reader.crc();
    tail_written_ = reader.offset();
    if (tail_written_ == 0 || !replay.has_metadata())
      return Damage("no metadata record found", path, 0);
    if (!last) {
      if (outcome == ReadOutcome::kEnd) continue;
      return Damage("unexpected end of a segment that is not the last", path, tail_written_);
    }
    ASSIGN_OR_RETURN(const bool torn, HasTornTail(*segment.file, reader, replay.highest_index()));
    if (!torn) continue;
    torn_tail_ = TornTail{.path = path,
                          .broken_path = path + std::string(kBrokenSuffix),
                          .offset = tail_written_,
                          .cut_bytes = size - tail_written_};
  }
  metadata_ = replay.metadata();
  metadata_bytes_ = replay.metadata_bytes();
  state_ = replay.state();
  last_index_ = start.index + replay.entries().size();
  *recovered = {.metadata = metadata_,
                .state = state_,
                .entries = std::move(replay.entries()),
                .snapshot_found = replay.snapshot_found(),
                .torn_tail = torn_tail_,
                .last_segment = PathOf(segments_.back().name)};
  return absl::OkStatus();
}

absl::Status Log::KeepTornTail() {
  RETURN_IF_ERROR(CopyFile(files_, *segments_.back().file, torn_tail_->broken_path));
  return files_.SyncDirectory(dir_);
}

// Zeroes what lies behind the last record, by cutting it off and allocating again, and makes what
// was read durable: a process that was killed may have left it in the page cache, and raft will
// vouch for it from now on.
absl::Status Log::PrepareTail() {
  auto file = std::move(segments_.back().file);
  ASSIGN_OR_RETURN(const uint64_t former_bytes, file->Size());
  RETURN_IF_ERROR(file->Truncate(tail_written_));
  if (torn_tail_.has_value()) RETURN_IF_ERROR(file->Sync());
  absl::Status reserved = file->Allocate(std::max(former_bytes, options_.segment_bytes));
  // A full disk must not keep a member from starting, or nobody could free space through it.
  // Without the reserve appends extend the file, and report the lack of space themselves.
  if (!reserved.ok() && !absl::IsResourceExhausted(reserved)) return reserved;
  RETURN_IF_ERROR(file->Sync());
  tail_ = std::make_unique<SegmentWriter>(std::move(file), tail_written_, tail_crc_);
  opened_at_ = tail_written_;
  return absl::OkStatus();
}

}  // namespace wal

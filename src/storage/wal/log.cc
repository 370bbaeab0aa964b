#include "wal/log.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "wal/replay.h"
#include "wal/scan.h"
#include "wal/segment_reader.h"

namespace wal {
namespace {

// The names a file has before it is a segment. Two, because a helper may prepare one while a cut is
// busy with another.
constexpr std::string_view kNextNames[] = {"0.tmp", "1.tmp"};

absl::Status NotInLog(uint64_t index) {
  return base::MakeStatus(absl::StatusCode::kOutOfRange,
                          "wal: entry {} is not available in the log", index);
}

// Whether the entry `index` at `position` is followed by a rewrite that supersedes it.
bool Superseded(const std::vector<EntryMap::Rewrite>& rewrites, uint64_t index,
                const Position& position) {
  return std::any_of(rewrites.begin(), rewrites.end(), [&](const EntryMap::Rewrite& rewrite) {
    return rewrite.position > position && rewrite.index <= index;
  });
}

}  // namespace

Log::Log(base::Files& files, std::string dir, const LogOptions& options)
    : files_(files), dir_(std::move(dir)), options_(options) {}

Log::~Log() = default;

std::string Log::PathOf(const SegmentName& name) const {
  return base::JoinPath(dir_, FormatSegmentName(name));
}

absl::Status Log::CheckUsable() const {
  if (!failure_.ok()) return failure_;
  if (closed_)
    return absl::FailedPreconditionError(base::ToAbsl("wal: the log in " + dir_ + " is closed"));
  CHECK(tail_ != nullptr);
  return absl::OkStatus();
}

absl::Status Log::Fail(const absl::Status& status) {
  failure_ = base::Annotate(status, "wal");
  return failure_;
}

void Log::AppendState(const HardState& state) {
  if (state.empty()) return;
  scratch_.clear();
  EncodeState(state, &scratch_);
  tail_->Append(RecordType::kState, scratch_);
  if (unconfirmed_snapshot_ <= state.commit) unconfirmed_snapshot_ = 0;
}

void Log::AppendPendingState() {
  if (!state_pending_) return;
  AppendState(state_);
  state_pending_ = false;
}

void Log::AppendHead(SegmentWriter* writer) {
  writer->AppendCrc();
  writer->Append(RecordType::kMetadata, metadata_bytes_);
  if (state_.empty()) return;
  scratch_.clear();
  EncodeState(state_, &scratch_);
  writer->Append(RecordType::kState, scratch_);
}

// Writes what is appended, then lets readers see it.
absl::Status Log::WriteAndPublish() {
  if (absl::Status status = tail_->Write(); !status.ok()) return Fail(status);
  const std::lock_guard lock(mutex_);
  const uint64_t sequence = segments_.back().name.sequence;
  for (const StagedEntry& entry : staged_)
    entries_.Add(entry.index, {sequence, entry.offset}, entry.crc_before);
  staged_.clear();
  tail_written_ = tail_->written_bytes();
  return absl::OkStatus();
}

absl::Status Log::Save(std::span<const EntryView> entries, const std::optional<HardState>& state,
                       bool sync) {
  RETURN_IF_ERROR(CheckUsable());
  if (state.has_value()) {
    state_ = *state;
    state_pending_ = true;
  }
  if (entries.empty() && !sync) return absl::OkStatus();
  if (!entries.empty() && state_pending_ && unconfirmed_snapshot_ != 0 &&
      state_.commit >= unconfirmed_snapshot_) {
    // Entries behind a received snapshot can only be read by a start from it. Were the write torn
    // between them and the state, the log would have a gap; so the state that confirms the snapshot
    // goes first. It must not claim more than the snapshot: the entries may be what is lost.
    AppendState({.term = state_.term, .vote = state_.vote, .commit = unconfirmed_snapshot_});
  }
  for (const EntryView& entry : entries) {
    // A gap would make the log unreadable at the next start.
    CHECK_OP(entry.index, >, 0U);
    CHECK_OP(entry.index, <=, last_index_ + 1);
    if (&entry != entries.data()) CHECK_OP(entry.index, ==, last_index_ + 1);
    staged_.push_back({entry.index, tail_->appended_bytes(), tail_->crc()});
    char head[kEntryHeadBytesMax];
    const size_t head_bytes = EncodeEntryHead(entry, head);
    tail_->Append(RecordType::kEntry, {head, head_bytes}, entry.data);
    last_index_ = entry.index;
  }
  if (sync || tail_->appended_bytes() >= options_.segment_bytes) AppendPendingState();
  RETURN_IF_ERROR(WriteAndPublish());
  if (tail_->written_bytes() >= options_.segment_bytes || (sync && cut_requested_))
    return Cut();  // which syncs
  if (!sync) return absl::OkStatus();
  if (absl::Status status = tail_->Sync(); !status.ok()) return Fail(status);
  return absl::OkStatus();
}

absl::Status Log::SaveSnapshotRecord(const SnapshotRecord& record) {
  RETURN_IF_ERROR(CheckUsable());
  if (record.index > 0 && record.conf_state.voters.empty()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "wal: snapshot record {} has no voters", record.index);
  }
  // The record counts only if a commit index at or above it is recorded, so a state that waits must
  // not come later.
  AppendPendingState();
  if (record.index > state_.commit) unconfirmed_snapshot_ = record.index;
  scratch_.clear();
  EncodeSnapshot(record, &scratch_);
  tail_->Append(RecordType::kSnapshot, scratch_);
  RETURN_IF_ERROR(WriteAndPublish());
  if (absl::Status status = tail_->Sync(); !status.ok()) return Fail(status);
  if (record.index > last_index_) {
    last_index_ = record.index;
    const std::lock_guard lock(mutex_);
    entries_.Clear();
  }
  return absl::OkStatus();
}

absl::Status Log::Sync() {
  RETURN_IF_ERROR(CheckUsable());
  AppendPendingState();
  RETURN_IF_ERROR(WriteAndPublish());
  if (absl::Status status = tail_->Sync(); !status.ok()) return Fail(status);
  return absl::OkStatus();
}

Position Log::end() const {
  const std::lock_guard lock(mutex_);
  return {segments_.back().name.sequence, tail_written_};
}

void Log::RequestCut(uint64_t sequence) {
  const std::lock_guard lock(mutex_);
  if (segments_.back().name.sequence == sequence) cut_requested_ = true;
}

// Order: the old segment is whole and durable, then the new one with its head, then the new one's
// name. A crash in between leaves a full last segment, which is cut after the next save.
absl::Status Log::Cut() {
  if (absl::Status status = tail_->Finish(); !status.ok()) return Fail(status);
  auto next = TakeNextFile();
  if (!next.ok()) return Fail(next.status());
  auto writer = std::make_unique<SegmentWriter>(std::move(next->file), 0, tail_->crc());
  AppendHead(writer.get());
  if (absl::Status status = writer->Write(); !status.ok()) return Fail(status);
  if (absl::Status status = writer->Sync(); !status.ok()) return Fail(status);
  const SegmentName name{.sequence = segments_.back().name.sequence + 1, .index = last_index_ + 1};
  if (absl::Status status = files_.Rename(next->path, PathOf(name)); !status.ok())
    return Fail(status);
  if (absl::Status status = files_.SyncDirectory(dir_); !status.ok()) return Fail(status);
  {
    const std::lock_guard lock(mutex_);
    segments_.back().file = tail_->TakeFile();
    segments_.push_back({.name = name, .file = nullptr});
    tail_written_ = writer->written_bytes();
    cutting_path_.clear();
    cut_requested_ = false;
  }
  earlier_segments_bytes_ += tail_->written_bytes();
  tail_ = std::move(writer);
  ++cuts_;
  return absl::OkStatus();
}

std::string Log::NextPathBeside(const std::string& in_use) const {
  std::string path = base::JoinPath(dir_, kNextNames[0]);
  return path != in_use ? path : base::JoinPath(dir_, kNextNames[1]);
}

absl::StatusOr<Log::NextFile> Log::TakeNextFile() {
  NextFile made;
  {
    const std::lock_guard lock(mutex_);
    if (next_.file != nullptr) {
      cutting_path_ = next_.path;
      return std::exchange(next_, {});
    }
    made.path = NextPathBeside(next_.path);
    cutting_path_ = made.path;
  }
  ASSIGN_OR_RETURN(made.file, MakeNextFile(made.path));
  return made;
}

// Allocated, not filled with zeros: that pays only ahead of small writes (SegmentWriter::Write).
absl::StatusOr<std::unique_ptr<base::File>> Log::MakeNextFile(const std::string& path) const {
  ASSIGN_OR_RETURN(
      auto file,
      files_.Open(path, {.write = true, .create = true, .truncate = true, .mode = kFileMode}));
  ASSIGN_OR_RETURN(const bool locked, file->TryLock(base::LockKind::kOfdWrite));
  if (!locked)
    return absl::FailedPreconditionError(
        base::ToAbsl("lock " + path + ": held by another process"));
  RETURN_IF_ERROR(file->Allocate(options_.segment_bytes));
  return file;
}

absl::Status Log::PreallocateNext() {
  std::string path;
  {
    const std::lock_guard lock(mutex_);
    if (!next_.path.empty()) return absl::OkStatus();
    path = NextPathBeside(cutting_path_);
    next_.path = path;
  }
  auto file = MakeNextFile(path);
  const std::lock_guard lock(mutex_);
  if (!file.ok()) {
    next_ = {};
    return file.status();
  }
  next_.file = std::move(*file);
  return absl::OkStatus();
}

void Log::ReleaseTo(uint64_t index) {
  const std::lock_guard lock(mutex_);
  size_t needed = 0;  // the first segment that stays locked
  for (size_t i = 0; i < segments_.size(); ++i) {
    if (segments_[i].name.index < index) needed = i;
  }
  for (size_t i = 0; i < needed; ++i) segments_[i].file.reset();
}

absl::StatusOr<std::vector<std::string>> Log::Purge(uint64_t files_max) {
  std::vector<std::string> deleted;
  if (files_max == 0) return deleted;
  ASSIGN_OR_RETURN(const std::vector<SegmentName> names, ListSegments(files_, dir_));
  for (size_t i = 0; names.size() - i > files_max; ++i) {
    const std::string path = PathOf(names[i]);
    {
      ASSIGN_OR_RETURN(const auto file, files_.Open(path, {.write = true}));
      // The log's own locks refuse this handle as well as anybody else's do.
      ASSIGN_OR_RETURN(const bool locked, file->TryLock(base::LockKind::kOfdWrite));
      if (!locked) break;
      RETURN_IF_ERROR(files_.Remove(path));
    }
    deleted.push_back(FormatSegmentName(names[i]));
    const std::lock_guard lock(mutex_);
    while (!segments_.empty() && segments_.front().name.sequence <= names[i].sequence)
      segments_.pop_front();
    entries_.ForgetBefore(names[i].sequence + 1);
  }
  if (!deleted.empty()) RETURN_IF_ERROR(files_.SyncDirectory(dir_));
  return deleted;
}

absl::StatusOr<std::vector<Entry>> Log::ReadEntries(uint64_t from, uint64_t to,
                                                    uint64_t data_bytes_max) const {
  if (from >= to) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "wal: empty range of entries [{}, {})", from, to);
  }
  std::optional<EntryMap::Mark> mark;
  std::vector<EntryMap::Rewrite> rewrites;
  std::vector<SegmentName> names;
  uint64_t tail_written = 0;
  {
    const std::lock_guard lock(mutex_);
    mark = entries_.Find(from);
    if (!mark.has_value()) return NotInLog(from);
    to = std::min(to, entries_.last_index() + 1);
    rewrites = entries_.RewritesAfter(mark->position);
    for (const Segment& segment : segments_) {
      if (segment.name.sequence >= mark->position.sequence) names.push_back(segment.name);
    }
    tail_written = tail_written_;
  }

  std::vector<Entry> entries;
  uint64_t data_bytes = 0;
  uint64_t offset = mark->position.offset;
  uint32_t crc = mark->crc_before;
  for (const SegmentName& name : names) {
    const std::string path = PathOf(name);
    auto file = files_.Open(path, {});
    if (absl::IsNotFound(file.status())) return NotInLog(from);  // purged in this moment
    RETURN_IF_ERROR(file.status());
    uint64_t limit = tail_written;
    if (name != names.back()) {
      ASSIGN_OR_RETURN(limit, (*file)->Size());
    }
    SegmentReader reader(**file, path,
                         {.limit = limit, .offset = offset, .crc = crc, .last_segment = false});
    while (true) {
      RecordView record;
      ASSIGN_OR_RETURN(const ReadOutcome outcome, reader.Next(&record));
      if (outcome == ReadOutcome::kEnd) break;
      if (outcome == ReadOutcome::kTorn)
        return Damage("unexpected end of the segment", path, reader.offset());
      if (record.type != static_cast<uint64_t>(RecordType::kEntry)) continue;
      EntryView entry;
      if (!DecodeEntry(record.data, &entry))
        return Damage("malformed entry record", path, record.offset);
      if (entry.index < from || Superseded(rewrites, entry.index, {name.sequence, record.offset}))
        continue;
      if (entry.index != from + entries.size()) {
        return Damage(
            fmt::format("entry {} found where {} was expected", entry.index, from + entries.size()),
            path, record.offset);
      }
      data_bytes += entry.data.size();
      if (!entries.empty() && data_bytes > data_bytes_max) return entries;
      entries.push_back({.term = entry.term,
                         .index = entry.index,
                         .type = entry.type,
                         .data = std::string(entry.data)});
      if (entry.index + 1 == to) return entries;
    }
    offset = 0;
    crc = reader.crc();
  }
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "wal: entry {} is missing in the segments of {}", from + entries.size(),
                          dir_);
}

absl::Status Log::Close() {
  if (closed_) return absl::OkStatus();
  if (tail_ != nullptr) RETURN_IF_ERROR(Sync());
  closed_ = true;
  const std::lock_guard lock(mutex_);
  CHECK_OP(next_.path.empty(), ==, (next_.file == nullptr));
  if (next_.file != nullptr) {
    RETURN_IF_ERROR(files_.Remove(next_.path));
    next_ = {};
  }
  for (Segment& segment : segments_) segment.file.reset();
  if (tail_ != nullptr) tail_->TakeFile().reset();
  return absl::OkStatus();
}

}  // namespace wal

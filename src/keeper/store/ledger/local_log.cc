#include "ledger/local_log.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <thread>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/sidecars.h"
#include "ledger/signed.h"

namespace ledger {
namespace {

constexpr base::Duration kLockTimeout = std::chrono::seconds(30);
constexpr base::Duration kLockRetry = std::chrono::milliseconds(2);
// So much of a log is read at a time when it is opened.
constexpr uint64_t kPieceBytes = uint64_t{1} << 20;

// Whether a line says, as this program writes it, that it is record `seq` and follows the line with
// this digest. Lines that others wrote may say so in other ways.
bool PlainlyFollows(std::string_view line, uint64_t seq, std::string_view previous_sha256) {
  return line.ends_with(fmt::format(R"("previous":"{}","seq":{}}})", previous_sha256, seq));
}

// Holds the log against other processes.
class FileLock {
 public:
  static absl::StatusOr<FileLock> Take(base::Files& files, base::Clock& clock,
                                       const std::string& path) {
    const base::Duration began = clock.Monotonic();
    while (true) {
      // Opened anew each time: the lock goes with the file.
      ASSIGN_OR_RETURN(auto file, files.Open(path, {.write = true, .create = true}));
      ASSIGN_OR_RETURN(const bool taken, file->TryLock(base::LockKind::kFlockExclusive));
      if (taken) return FileLock(std::move(file));
      if (clock.Monotonic() - began > kLockTimeout) {
        return base::MakeStatus(absl::StatusCode::kDeadlineExceeded,
                                "{} is held by another process for {} s", path,
                                kLockTimeout / std::chrono::seconds(1));
      }
      std::this_thread::sleep_for(kLockRetry);
    }
  }

 private:
  explicit FileLock(std::unique_ptr<base::File> file) : file_(std::move(file)) {}
  std::unique_ptr<base::File> file_;
};

}  // namespace

LocalLog::LocalLog(base::Files& files, base::Clock& clock, const std::string& dir,
                   const Place& place)
    : files_(files), clock_(clock), place_(place), dir_(dir), path_(LocalLogPath(dir, place)) {}

absl::Status LocalLog::Open() {
  const std::lock_guard lock(mutex_);
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files_, dir_, 0700));
  ASSIGN_OR_RETURN(const FileLock held, FileLock::Take(files_, clock_, path_ + ".lock"));
  const bool is_new = !base::Exists(files_, path_);
  ASSIGN_OR_RETURN(file_, files_.Open(path_, {.write = true, .create = true}));
  if (is_new) RETURN_IF_ERROR(files_.SyncDirectory(dir_));
  return Refresh();
}

// Goes over to the file that Trim left, in this process or another.
absl::Status LocalLog::FollowTrim() {
  const auto named = files_.Open(path_, {});
  if (absl::IsNotFound(named.status())) return absl::OkStatus();
  RETURN_IF_ERROR(named.status());
  ASSIGN_OR_RETURN(const std::string head, ReadFileRange(**named, 0, kTrimMarkBytesMax));
  std::optional<TrimMark> mark = ParseTrimMark(head);
  if (!mark.has_value() || mark->seq <= trimmed_.seq) return absl::OkStatus();

  // Whoever renamed it may have been killed before that was durable.
  RETURN_IF_ERROR(files_.SyncDirectory(base::DirName(path_)));
  ASSIGN_OR_RETURN(file_, files_.Open(path_, {.write = true}));
  trimmed_ = *std::move(mark);
  beginning_ = trimmed_.beginning;
  last_sha256_ = trimmed_.sha256;
  ends_ = std::vector<uint64_t>();
  return absl::OkStatus();
}

absl::StatusOr<Beginning> LocalLog::ReadBeginning() {
  if (beginning_.has_value() || count() == 0) return beginning_.value_or(Beginning());
  ASSIGN_OR_RETURN(Lines first, ReadLines(1, 1));
  first.bytes.pop_back();
  ASSIGN_OR_RETURN(const Record record, DecodeLine(first.bytes, place_.Folder()));
  return beginning_.emplace(BeginningOf(record));
}

absl::Status LocalLog::Trim(uint64_t seq) {
  const std::lock_guard lock(mutex_);
  ASSIGN_OR_RETURN(const FileLock held, FileLock::Take(files_, clock_, path_ + ".lock"));
  RETURN_IF_ERROR(Refresh());
  if (seq <= trimmed_.seq || seq >= count()) return absl::OkStatus();

  ASSIGN_OR_RETURN(const Beginning began, ReadBeginning());
  ASSIGN_OR_RETURN(const Lines last, ReadLines(seq, seq));
  ASSIGN_OR_RETURN(const Lines rest, ReadLines(seq + 1, count()));
  const std::string mark =
      EncodeTrimMark({.seq = seq, .sha256 = last.last_sha256, .beginning = began});
  RETURN_IF_ERROR(base::WriteFileAtomically(files_, path_, mark + rest.bytes, 0600));
  return Refresh();
}

// Reads what other processes appended, or everything at the start.
absl::Status LocalLog::Refresh() {
  RETURN_IF_ERROR(failure_);
  RETURN_IF_ERROR(FollowTrim());
  ASSIGN_OR_RETURN(const uint64_t file_size, file_->Size());
  if (file_size == size()) return absl::OkStatus();
  if (file_size < size()) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "{} became shorter while it was in use",
                            path_);
  }
  LineDecoder decoder(place_.Folder());
  std::string bytes;  // from size() on
  for (uint64_t read = size(); read < file_size;) {
    const size_t had = bytes.size();
    bytes.resize(had + std::min(kPieceBytes, file_size - read));
    ASSIGN_OR_RETURN(const size_t n, file_->ReadAt(read, bytes.data() + had, bytes.size() - had));
    if (n < bytes.size() - had) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "{} became shorter while it was read",
                              path_);
    }
    read += n;
    size_t at = 0;
    for (size_t end = bytes.find('\n', had); end != std::string::npos; end = bytes.find('\n', at)) {
      const std::string_view line(bytes.data() + at, end + 1 - at);
      const bool is_last = size() + line.size() == file_size;
      ASSIGN_OR_RETURN(const bool whole, Check(line, is_last, decoder));
      if (!whole) break;
      Take(line);
      at = end + 1;
    }
    bytes.erase(0, at);
  }
  // Of what is left, the process that wrote it was killed before the sync that would have made it
  // a record.
  if (!bytes.empty()) RETURN_IF_ERROR(file_->Truncate(size()));
  // Whoever wrote these lines may have been killed before its own sync: what is shipped must not
  // be lost here, or another record would take its number.
  failure_ = file_->Sync();
  return failure_;
}

// Whether a line with its newline is a record: the last one may be torn. DataLoss unless it
// follows the one before.
absl::StatusOr<bool> LocalLog::Check(std::string_view line, bool is_last,
                                     LineDecoder& decoder) const {
  line.remove_suffix(1);
  if (!is_last && PlainlyFollows(line, count() + 1, last_sha256_)) return true;
  const auto record = decoder.Decode(line);
  // Each record is synced before the next is written, so a power cut tears the last one only.
  if (!record.ok() && is_last) return false;
  if (!record.ok()) return base::Annotate(record.status(), path_);
  if (record->seq == count() + 1 && record->previous == last_sha256_) return true;
  return base::MakeStatus(absl::StatusCode::kDataLoss,
                          "{}: record {} does not follow the one before it", path_, record->seq);
}

void LocalLog::Take(std::string_view line) {
  last_sha256_ = base::DigestToHex(base::Sha256(line));
  ends_.push_back(size() + line.size());
}

absl::Status LocalLog::CatchUp() {
  const std::lock_guard lock(mutex_);
  ASSIGN_OR_RETURN(const FileLock held, FileLock::Take(files_, clock_, path_ + ".lock"));
  return Refresh();
}

absl::Status LocalLog::Append(const std::vector<Fact>& facts, Time not_before) {
  const std::lock_guard lock(mutex_);
  ASSIGN_OR_RETURN(const FileLock held, FileLock::Take(files_, clock_, path_ + ".lock"));
  RETURN_IF_ERROR(Refresh());
  LineDecoder decoder(place_.Folder());
  for (const Fact& fact : facts) RETURN_IF_ERROR(AppendOne(fact, not_before, decoder));
  return absl::OkStatus();
}

absl::Status LocalLog::AppendOne(const Fact& fact, Time not_before, LineDecoder& decoder) {
  Record record{.seq = count() + 1,
                .previous = last_sha256_,
                .at = std::max(clock_.Wall(), not_before),
                .fact = fact,
                .format = kFormat};
  for (const std::string& store : StoresIn(fact)) {
    if (const auto id = store_ids_.find(store); id != store_ids_.end())
      record.store_ids.insert(*id);
  }
  const std::string line = EncodeLine(record);
  const absl::Status readable =
      line.size() > kRecordBytesMax
          ? base::MakeStatus(absl::StatusCode::kOutOfRange, "it has {} bytes, the limit is {}",
                             line.size(), kRecordBytesMax)
          : decoder.Decode(std::string_view(line).substr(0, line.size() - 1)).status();
  if (!readable.ok()) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument,
                            "{}: refusing to write an unreadable record: {}", path_,
                            base::Message(readable));
  }
  // What a failed write leaves, as on a full disk, is cut off by the next Refresh.
  RETURN_IF_ERROR(file_->WriteAt(size(), line));
  // Nobody knows what is on the disk after a failed sync: then this log takes nothing more until
  // it is opened anew.
  failure_ = file_->Sync();
  if (failure_.ok()) Take(line);
  return failure_;
}

uint64_t LocalLog::EndOfChunk(uint64_t first) {
  const std::lock_guard lock(mutex_);
  if (first <= trimmed_.seq) return first;  // for ReadLines to refuse
  uint64_t last = first;
  while (last < count() && EndOf(last + 1) - EndOf(first - 1) <= kShippedChunkBytes) ++last;
  return last;
}

absl::StatusOr<LocalLog::Lines> LocalLog::ReadLines(uint64_t first, uint64_t last) {
  if (first <= trimmed_.seq) {
    return base::MakeStatus(absl::StatusCode::kAborted, "{} no longer has record {}", path_, first);
  }
  Lines lines;
  const uint64_t begin = EndOf(first - 1);
  lines.bytes.resize(EndOf(last) - begin);
  ASSIGN_OR_RETURN(const size_t n, file_->ReadAt(begin, lines.bytes.data(), lines.bytes.size()));
  if (n < lines.bytes.size()) {
    return base::MakeStatus(absl::StatusCode::kDataLoss, "{} is shorter than it was", path_);
  }
  lines.first_seq = first;
  const size_t last_line = lines.bytes.rfind('\n', lines.bytes.size() - 2);
  lines.last_sha256 = base::DigestToHex(base::Sha256(
      std::string_view(lines.bytes).substr(last_line == std::string::npos ? 0 : last_line + 1)));
  return lines;
}

uint64_t LocalLog::last_seq() {
  const std::lock_guard lock(mutex_);
  return count();
}
uint64_t LocalLog::trimmed_seq() {
  const std::lock_guard lock(mutex_);
  return trimmed_.seq;
}

absl::Status LocalLog::VisitRecords(const SeqRange& range,
                                    absl::FunctionRef<absl::Status(const Record&)> visit) {
  ASSIGN_OR_RETURN(const Lines lines, Read(range));
  LineDecoder decoder(place_.Folder());
  std::string_view left = lines.bytes;
  while (const std::optional<std::string_view> line = TakeLine(&left)) {
    ASSIGN_OR_RETURN(const Record record, decoder.Decode(*line));
    RETURN_IF_ERROR(visit(record));
  }
  return absl::OkStatus();
}

absl::Status LocalLog::ForEachRecord(uint64_t first,
                                     absl::FunctionRef<absl::Status(const Record&)> visit) {
  RETURN_IF_ERROR(CatchUp());
  while (first <= last_seq()) {
    const SeqRange range{first, EndOfChunk(first)};
    RETURN_IF_ERROR(VisitRecords(range, visit));
    first = range.last + 1;
  }
  return absl::OkStatus();
}

absl::StatusOr<LocalLog::Lines> LocalLog::Read(const SeqRange& range) {
  const std::lock_guard lock(mutex_);
  return ReadLines(range.first, range.last);
}

absl::StatusOr<LocalLog::Lines> LocalLog::ReadUntrimmed(const SeqRange& range) {
  const std::lock_guard lock(mutex_);
  if (range.last <= trimmed_.seq) return Lines();
  return ReadLines(std::max(range.first, trimmed_.seq + 1), range.last);
}

std::pair<uint64_t, std::string> LocalLog::Newest() {
  const std::lock_guard lock(mutex_);
  return {count(), last_sha256_};
}

absl::StatusOr<Beginning> LocalLog::beginning() {
  const std::lock_guard lock(mutex_);
  return ReadBeginning();
}

void LocalLog::SetStoreId(const std::string& store, std::string id) {
  const std::lock_guard lock(mutex_);
  store_ids_[store] = std::move(id);
}

}  // namespace ledger

#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <deque>
#include <map>
#include <mutex>
#include <optional>
#include <thread>
#include <utility>

#include "base/sha256.h"
#include "base/status.h"
#include "ledger/log.h"
#include "ledger/merge.h"
#include "ledger/names.h"
#include "ledger/sidecars.h"
#include "ledger/signed.h"
#include "ledger/store_id.h"

namespace ledger {
namespace {

// A chunk is read whole; one of this size takes a moment.
constexpr uint64_t kChunkBytes = uint64_t{4} << 20;
constexpr MergeRules kMergeRules{.bytes_max = kChunkBytes};
constexpr int kMergesAtOnce = 256;
constexpr base::Duration kLockTimeout = std::chrono::seconds(30);
constexpr base::Duration kLockRetry = std::chrono::milliseconds(2);
// So much of a log is read at a time when it is opened.
constexpr uint64_t kPieceBytes = uint64_t{1} << 20;
constexpr std::string_view kDiverged = "the state directory is behind the store";

// Whether a line says, as this program writes it, that it is record `seq` and follows the line with
// this digest. Lines that others wrote may say so in other ways.
bool PlainlyFollows(std::string_view line, uint64_t seq, std::string_view previous_sha256) {
  return line.ends_with(fmt::format(R"("previous":"{}","seq":{}}})", previous_sha256, seq));
}

// A log's file is called after its timeline, between these two.
std::string FileBegin(const std::string& cluster) { return cluster + "."; }
std::string FileEnd(const std::string& writer) { return "." + writer + ".jsonl"; }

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

struct LogWriter::State {
  // How far one store has the log.
  struct Shipping {
    std::mutex mutex;  // one shipment to a store at a time; taken before State::mutex
    std::optional<uint64_t> seq;
    std::optional<SeqRange> top;  // the chunk that ends with it
    std::atomic<uint64_t> losses = 0;
    std::deque<SeqRange> newest;  // chunks that the next head names
    bool head_read = false;       // and what the one in the store named is among them
  };

  State(base::Files& f, base::Clock& c, const Place& p, const vault::SigningKey& k)
      : files(f), clock(c), place(p), key(k) {}

  base::Files& files;
  base::Clock& clock;
  const Place place;
  const vault::SigningKey key;
  std::string path;

  std::mutex mutex;  // of what follows
  std::unique_ptr<base::File> file;
  absl::Status failure;        // of a sync; final
  TrimMark trimmed;            // seq 0: the file begins with record 1
  std::vector<uint64_t> ends;  // where the line of each record after those ends in the file
  std::optional<Beginning> beginning;
  StoreIds store_ids;
  std::string last_sha256 = std::string(kNoPrevious);
  std::map<std::string, std::unique_ptr<Shipping>> shipping;

  uint64_t size() const { return EndOf(count()); }
  uint64_t count() const { return trimmed.seq + ends.size(); }
  // Requires trimmed.seq <= seq <= count().
  uint64_t EndOf(uint64_t seq) const {
    return seq == trimmed.seq ? trimmed.bytes : ends[seq - trimmed.seq - 1];
  }

  // Goes over to the file that Trim left, in this process or another.
  absl::Status FollowTrim() {
    const auto named = files.Open(path, {});
    if (absl::IsNotFound(named.status())) return absl::OkStatus();
    RETURN_IF_ERROR(named.status());
    ASSIGN_OR_RETURN(const std::string head, ReadFileRange(**named, 0, kTrimMarkBytesMax));
    std::optional<TrimMark> mark = ParseTrimMark(head);
    if (!mark.has_value() || mark->seq <= trimmed.seq) return absl::OkStatus();

    // Whoever renamed it may have been killed before that was durable.
    RETURN_IF_ERROR(files.SyncDirectory(base::DirName(path)));
    ASSIGN_OR_RETURN(file, files.Open(path, {.write = true}));
    trimmed = *std::move(mark);
    beginning = trimmed.beginning;
    last_sha256 = trimmed.sha256;
    ends = std::vector<uint64_t>();
    return absl::OkStatus();
  }

  // With mutex held.
  absl::StatusOr<Beginning> ReadBeginning() {
    if (beginning.has_value() || count() == 0) return beginning.value_or(Beginning());
    ASSIGN_OR_RETURN(Lines first, ReadLines(1, 1));
    first.bytes.pop_back();
    ASSIGN_OR_RETURN(const Record record, DecodeLine(first.bytes, place.Folder()));
    return beginning.emplace(BeginningOf(record));
  }

  absl::Status Trim(uint64_t seq) {
    const std::lock_guard lock(mutex);
    ASSIGN_OR_RETURN(const FileLock held, FileLock::Take(files, clock, path + ".lock"));
    RETURN_IF_ERROR(Refresh());
    if (seq <= trimmed.seq || seq >= count()) return absl::OkStatus();

    ASSIGN_OR_RETURN(const Beginning began, ReadBeginning());
    ASSIGN_OR_RETURN(const Lines last, ReadLines(seq, seq));
    ASSIGN_OR_RETURN(const Lines rest, ReadLines(seq + 1, count()));
    const std::string mark =
        EncodeTrimMark({.seq = seq, .sha256 = last.last_sha256, .beginning = began});
    RETURN_IF_ERROR(base::WriteFileAtomically(files, path, mark + rest.bytes, 0600));
    return Refresh();
  }

  // Reads what other processes appended, or everything at the start.
  absl::Status Refresh() {
    RETURN_IF_ERROR(failure);
    RETURN_IF_ERROR(FollowTrim());
    ASSIGN_OR_RETURN(const uint64_t file_size, file->Size());
    if (file_size == size()) return absl::OkStatus();
    if (file_size < size()) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "{} became shorter while it was in use",
                              path);
    }
    LineDecoder decoder(place.Folder());
    std::string bytes;  // from size() on
    for (uint64_t read = size(); read < file_size;) {
      const size_t had = bytes.size();
      bytes.resize(had + std::min(kPieceBytes, file_size - read));
      ASSIGN_OR_RETURN(const size_t n, file->ReadAt(read, bytes.data() + had, bytes.size() - had));
      if (n < bytes.size() - had) {
        return base::MakeStatus(absl::StatusCode::kDataLoss, "{} became shorter while it was read",
                                path);
      }
      read += n;
      size_t at = 0;
      for (size_t end = bytes.find('\n', had); end != std::string::npos;
           end = bytes.find('\n', at)) {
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
    if (!bytes.empty()) RETURN_IF_ERROR(file->Truncate(size()));
    // Whoever wrote these lines may have been killed before its own sync: what is shipped must not
    // be lost here, or another record would take its number.
    failure = file->Sync();
    return failure;
  }

  // Whether a line with its newline is a record: the last one may be torn. DataLoss unless it
  // follows the one before.
  absl::StatusOr<bool> Check(std::string_view line, bool is_last, LineDecoder& decoder) const {
    line.remove_suffix(1);
    if (!is_last && PlainlyFollows(line, count() + 1, last_sha256)) return true;
    const auto record = decoder.Decode(line);
    // Each record is synced before the next is written, so a power cut tears the last one only.
    if (!record.ok() && is_last) return false;
    if (!record.ok()) return base::Annotate(record.status(), path);
    if (record->seq == count() + 1 && record->previous == last_sha256) return true;
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{}: record {} does not follow the one before it", path, record->seq);
  }

  void Take(std::string_view line) {
    last_sha256 = base::DigestToHex(base::Sha256(line));
    ends.push_back(size() + line.size());
  }

  absl::Status CatchUp() {
    const std::lock_guard lock(mutex);
    ASSIGN_OR_RETURN(const FileLock held, FileLock::Take(files, clock, path + ".lock"));
    return Refresh();
  }

  absl::Status Append(const std::vector<Fact>& facts, Time not_before) {
    const std::lock_guard lock(mutex);
    ASSIGN_OR_RETURN(const FileLock held, FileLock::Take(files, clock, path + ".lock"));
    RETURN_IF_ERROR(Refresh());
    LineDecoder decoder(place.Folder());
    for (const Fact& fact : facts) RETURN_IF_ERROR(AppendOne(fact, not_before, decoder));
    return absl::OkStatus();
  }

  absl::Status AppendOne(const Fact& fact, Time not_before, LineDecoder& decoder) {
    Record record{.seq = count() + 1,
                  .previous = last_sha256,
                  .at = std::max(clock.Wall(), not_before),
                  .fact = fact,
                  .format = kFormat};
    for (const std::string& store : StoresIn(fact)) {
      if (const auto id = store_ids.find(store); id != store_ids.end())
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
                              "{}: refusing to write an unreadable record: {}", path,
                              base::Message(readable));
    }
    // What a failed write leaves, as on a full disk, is cut off by the next Refresh.
    RETURN_IF_ERROR(file->WriteAt(size(), line));
    // Nobody knows what is on the disk after a failed sync: then this log takes nothing more until
    // it is opened anew.
    failure = file->Sync();
    if (failure.ok()) Take(line);
    return failure;
  }

  // The lines from record `first` on, at most a chunk, and the number and digest of the last one.
  struct Lines {
    std::string bytes;
    uint64_t last_seq = 0;
    std::string last_sha256;
  };
  uint64_t EndOfChunk(uint64_t first) {
    const std::lock_guard lock(mutex);
    if (first <= trimmed.seq) return first;  // for ReadLines to refuse
    uint64_t last = first;
    while (last < count() && EndOf(last + 1) - EndOf(first - 1) <= kChunkBytes) ++last;
    return last;
  }
  // Requires last <= count(); with mutex held.
  absl::StatusOr<Lines> ReadLines(uint64_t first, uint64_t last) {
    if (first <= trimmed.seq) {
      return base::MakeStatus(absl::StatusCode::kAborted, "{} no longer has record {}", path,
                              first);
    }
    Lines lines;
    const uint64_t begin = EndOf(first - 1);
    lines.bytes.resize(EndOf(last) - begin);
    ASSIGN_OR_RETURN(const size_t n, file->ReadAt(begin, lines.bytes.data(), lines.bytes.size()));
    if (n < lines.bytes.size()) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "{} is shorter than it was", path);
    }
    lines.last_seq = last;
    const size_t last_line = lines.bytes.rfind('\n', lines.bytes.size() - 2);
    lines.last_sha256 = base::DigestToHex(base::Sha256(
        std::string_view(lines.bytes).substr(last_line == std::string::npos ? 0 : last_line + 1)));
    return lines;
  }

  Shipping& ShippingTo(const std::string& name) {
    const std::lock_guard lock(mutex);
    std::unique_ptr<Shipping>& entry = shipping[name];
    if (entry == nullptr) entry = std::make_unique<Shipping>();
    return *entry;
  }

  absl::Status Diverged(uint64_t seq) const {
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{}: the store has another record {} of {}, so the directory was put "
                            "back from a copy or is used on two hosts; restart the keeper, and a "
                            "new writer begins",
                            kDiverged, seq, place.Folder());
  }

  // Whether a store's chunk holds these records of this log; false when it is damaged or gone.
  absl::StatusOr<bool> HasChunk(stores::Store& store, const SeqRange& range,
                                const stores::Deadline& deadline) {
    const auto bytes = stores::GetBytes(store, ChunkName(place, range), kChunkBytesMax, deadline);
    if (absl::IsNotFound(bytes.status()) || absl::IsResourceExhausted(bytes.status())) return false;
    RETURN_IF_ERROR(bytes.status());
    const absl::Status decoded =
        DecodeChunk(place, *bytes, range, {}, {key.verifying_key()}).status();
    if (absl::IsDataLoss(decoded)) return false;  // else intact, perhaps under an earlier key

    RETURN_IF_ERROR(CatchUp());
    const std::lock_guard lock(mutex);
    if (range.last > count()) return Diverged(range.last);
    if (range.last <= trimmed.seq) return true;  // a checkpoint has taken its place
    const uint64_t first = std::max(range.first, trimmed.seq + 1);
    ASSIGN_OR_RETURN(const Lines lines, ReadLines(first, range.last));
    std::string_view theirs = *bytes;
    for (uint64_t seq = range.first; seq < first; ++seq) TakeLine(&theirs);
    if (theirs.starts_with(lines.bytes)) return true;
    if (absl::IsUnimplemented(decoded)) return false;  // a kind that was garbled
    return Diverged(range.last);
  }

  absl::Status CheckHead(stores::Store& store, const stores::Deadline& deadline) {
    const auto bytes = stores::GetBytes(store, HeadName(place), kHeadBytesMax, deadline);
    if (absl::IsNotFound(bytes.status()) || absl::IsResourceExhausted(bytes.status())) {
      return absl::OkStatus();
    }
    RETURN_IF_ERROR(bytes.status());
    const absl::StatusOr<Head> head = DecodeHead(place, *bytes, {key.verifying_key()});
    if (!head.ok() || head->seq == 0) return absl::OkStatus();  // the chunks decide

    RETURN_IF_ERROR(CatchUp());
    const std::lock_guard lock(mutex);
    if (head->seq > count()) return Diverged(head->seq);
    if (head->seq <= trimmed.seq) return absl::OkStatus();
    ASSIGN_OR_RETURN(const Lines lines, ReadLines(head->seq, head->seq));
    return lines.last_sha256 == head->sha256 ? absl::OkStatus() : Diverged(head->seq);
  }

  // The store's newest intact chunk. By the chain it proves that all records before it are those
  // of this log.
  absl::StatusOr<std::optional<SeqRange>> FindTop(stores::Store& store,
                                                  const stores::Deadline& deadline) {
    std::vector<SeqRange> chunks;
    RETURN_IF_ERROR(stores::ForEachObject(store, LogFolder(place), deadline,
                                          [&](const stores::ObjectInfo& object) {
                                            const auto range = ChunkRange(object.name);
                                            if (range.has_value()) chunks.push_back(*range);
                                            return absl::OkStatus();
                                          }));
    RETURN_IF_ERROR(CheckHead(store, deadline));
    std::sort(chunks.begin(), chunks.end(),
              [](const SeqRange& a, const SeqRange& b) { return a.last > b.last; });
    for (const SeqRange& range : chunks) {
      ASSIGN_OR_RETURN(const bool intact, HasChunk(store, range, deadline));
      if (intact) return std::optional(range);
    }
    return std::optional<SeqRange>();
  }

  absl::Status Identify(const std::string& name, stores::Store& store,
                        const stores::Deadline& deadline) {
    const std::string seed = fmt::format("{} {} {}", place.Folder(), name, clock.Wall().count());
    ASSIGN_OR_RETURN(std::string id, EnsureStoreId(store, place.cluster, seed, deadline));
    const std::lock_guard lock(mutex);
    store_ids[name] = std::move(id);
    return absl::OkStatus();
  }

  // Finds out how far the store has the log: it may have been emptied or swapped at any time.
  absl::Status Survey(const std::string& name, Shipping& to, stores::Store& store,
                      const stores::Deadline& deadline) {
    if (to.top.has_value()) {
      absl::Status there = store.Stat(ChunkName(place, *to.top), deadline).status();
      if (!absl::IsNotFound(there)) return there;
    }
    // Where the id may not be read, the store is known by its name alone.
    absl::Status identified = Identify(name, store, deadline);
    if (!identified.ok() && !absl::IsPermissionDenied(identified)) return identified;
    ASSIGN_OR_RETURN(to.top, FindTop(store, deadline));
    const uint64_t seq = to.top.has_value() ? to.top->last : 0;
    if (seq < to.seq.value_or(0)) {
      ++to.losses;
      to.newest.clear();
    }
    to.seq = seq;
    return absl::OkStatus();
  }

  absl::Status PutChunk(stores::Store& store, const SeqRange& range,
                        const stores::Deadline& deadline) {
    const std::string name = ChunkName(place, range);
    ASSIGN_OR_RETURN(const std::string bytes, ChunkBytes(range));
    RETURN_IF_ERROR(store.Put(name, stores::BytesContent(bytes), deadline));
    const absl::StatusOr<uint64_t> size = store.Stat(name, deadline);
    if (size.ok() ? *size == bytes.size() : !absl::IsNotFound(size.status())) return size.status();
    return base::MakeStatus(absl::StatusCode::kUnavailable,
                            "{}: the store accepted it but does not have it", name);
  }

  // Stores the records of `range`, or at least the first one; returns the chunk that it made.
  absl::StatusOr<SeqRange> PutRecords(stores::Store& store, SeqRange range,
                                      const stores::Deadline& deadline) {
    const absl::Status put = PutChunk(store, range, deadline);
    if (put.ok()) return range;
    if (!absl::IsAlreadyExists(put)) return put;
    ASSIGN_OR_RETURN(const bool intact, HasChunk(store, range, deadline));
    if (intact) return range;
    // A damaged chunk has the name. It stays as evidence, and the records get another name.
    if (range.first < range.last) {
      --range.last;
    } else if (range.first > 1) {
      --range.first;
    }
    RETURN_IF_ERROR(PutChunk(store, range, deadline));
    return range;
  }

  // Stores a second copy of each run of decisions among these records.
  absl::Status PutDecisions(stores::Store& store, const SeqRange& range,
                            const stores::Deadline& deadline) {
    std::vector<SeqRange> runs;
    RETURN_IF_ERROR(VisitRecords(range, [&](const Record& record) {
      if (IsDecision(record)) AddToRuns(record.seq, &runs);
      return absl::OkStatus();
    }));
    for (const SeqRange& run : runs) {
      ASSIGN_OR_RETURN(const std::string bytes, ChunkBytes(run));
      RETURN_IF_ERROR(PutOver(store, DecisionsName(place, run), bytes, deadline));
    }
    return absl::OkStatus();
  }

  absl::Status ShipLocked(const std::string& name, Shipping& to, stores::Store& store,
                          const stores::Deadline& deadline) {
    RETURN_IF_ERROR(CatchUp());
    RETURN_IF_ERROR(Survey(name, to, store, deadline));
    while (std::max(*to.seq, trimmed_seq()) < last_seq()) {
      const uint64_t first = std::max(*to.seq, trimmed_seq()) + 1;
      const SeqRange range{first, EndOfChunk(first)};
      RETURN_IF_ERROR(PutDecisions(store, range, deadline));
      ASSIGN_OR_RETURN(to.top, PutRecords(store, range, deadline));
      to.seq = to.top->last;
      to.newest.push_back(*to.top);
      if (to.newest.size() > kHeadChunksMax) to.newest.pop_front();
    }
    return absl::OkStatus();
  }

  uint64_t last_seq() {
    const std::lock_guard lock(mutex);
    return count();
  }
  uint64_t trimmed_seq() {
    const std::lock_guard lock(mutex);
    return trimmed.seq;
  }

  absl::Status VisitRecords(const SeqRange& range,
                            absl::FunctionRef<absl::Status(const Record&)> visit) {
    std::unique_lock lock(mutex);
    ASSIGN_OR_RETURN(const Lines lines, ReadLines(range.first, range.last));
    lock.unlock();
    LineDecoder decoder(place.Folder());
    std::string_view left = lines.bytes;
    while (const std::optional<std::string_view> line = TakeLine(&left)) {
      ASSIGN_OR_RETURN(const Record record, decoder.Decode(*line));
      RETURN_IF_ERROR(visit(record));
    }
    return absl::OkStatus();
  }

  absl::Status ForEachRecord(uint64_t first, absl::FunctionRef<absl::Status(const Record&)> visit) {
    RETURN_IF_ERROR(CatchUp());
    while (first <= last_seq()) {
      const SeqRange range{first, EndOfChunk(first)};
      RETURN_IF_ERROR(VisitRecords(range, visit));
      first = range.last + 1;
    }
    return absl::OkStatus();
  }

  // A chunk as this log would ship it.
  absl::StatusOr<std::string> ChunkBytes(const SeqRange& range) {
    const std::lock_guard lock(mutex);
    if (range.last > count()) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "{} has records beyond {}",
                              ChunkName(place, range), count());
    }
    ASSIGN_OR_RETURN(const Lines lines, ReadLines(range.first, range.last));
    return EncodeChunk(place, range.first, range.last, lines.bytes, lines.last_sha256, key);
  }

  // Deletes chunks whose records another one holds, which is read back first.
  absl::Status DeleteCovered(const std::vector<StoredChunk>& chunks, stores::Store& store,
                             stores::Store& pruning, const stores::Deadline& deadline) {
    uint64_t checked = 0;  // the first record of the covering chunk that was read back
    for (const Covered& covered : CoveredChunks(chunks)) {
      if (covered.in.first != checked) {
        const std::string name = ChunkName(place, covered.in);
        ASSIGN_OR_RETURN(const std::string wanted, ChunkBytes(covered.in));
        ASSIGN_OR_RETURN(const std::string found,
                         stores::GetBytes(store, name, wanted.size() + 1, deadline));
        if (found != wanted) {
          return base::MakeStatus(absl::StatusCode::kDataLoss,
                                  "{} is not what the log in the state directory holds", name);
        }
        checked = covered.in.first;
      }
      RETURN_IF_ERROR(pruning.Delete(ChunkName(place, covered.chunk), deadline));
    }
    return absl::OkStatus();
  }

  // The first record after `have` that no listed chunk holds, though one holds a later record.
  static std::optional<uint64_t> FirstMissing(const std::vector<StoredChunk>& chunks,
                                              uint64_t have) {
    std::map<uint64_t, uint64_t> last_of;  // by the first record
    for (const StoredChunk& chunk : chunks) {
      uint64_t& last = last_of[chunk.range.first];
      last = std::max(last, chunk.range.last);
    }
    for (const auto& [first, last] : last_of) {
      if (first > have + 1) return have + 1;
      have = std::max(have, last);
    }
    return std::nullopt;
  }

  // Whether a store has a chunk with a record that it does not list yet: then its head names it.
  absl::Status CheckUnlisted(uint64_t seq, stores::Store& store,
                             const stores::Deadline& deadline) const {
    ASSIGN_OR_RETURN(const Head head, ReadHead(store, deadline));
    for (const SeqRange& chunk : head.chunks) {
      if (seq < chunk.first || chunk.last < seq) continue;
      absl::Status found = store.Stat(ChunkName(place, chunk), deadline).status();
      if (!absl::IsNotFound(found)) return found;
    }
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{}: the store has no chunk with record {}", place.Folder(), seq);
  }

  // The head that a store has.
  absl::StatusOr<Head> ReadHead(stores::Store& store, const stores::Deadline& deadline) const {
    ASSIGN_OR_RETURN(const std::string bytes,
                     stores::GetBytes(store, HeadName(place), kHeadBytesMax, deadline));
    return DecodeHead(place, bytes, {key.verifying_key()});
  }

  absl::Status MergeChunks(stores::Store& store, stores::Store& pruning,
                           const stores::Deadline& deadline) {
    std::vector<StoredChunk> chunks;
    RETURN_IF_ERROR(stores::ForEachObject(store, LogFolder(place), deadline,
                                          [&](const stores::ObjectInfo& object) {
                                            const auto range = ChunkRange(object.name);
                                            if (range.has_value()) {
                                              chunks.push_back({*range, object.bytes});
                                            }
                                            return absl::OkStatus();
                                          }));
    RETURN_IF_ERROR(CatchUp());
    const uint64_t gone = trimmed_seq();
    // What is planned without a chunk that shows later would cut the log otherwise than with it.
    const std::optional<uint64_t> missing = FirstMissing(chunks, gone);
    if (missing.has_value()) return CheckUnlisted(*missing, store, deadline);
    std::erase_if(chunks, [&](const StoredChunk& chunk) { return chunk.range.first <= gone; });
    RETURN_IF_ERROR(DeleteCovered(chunks, store, pruning, deadline));
    // What is planned next takes what was made for what it holds.
    for (int made = 0; made < kMergesAtOnce; ++made) {
      const std::optional<SeqRange> merge = NextMerge(chunks, kMergeRules);
      if (!merge.has_value()) break;
      ASSIGN_OR_RETURN(const std::string bytes, ChunkBytes(*merge));
      const std::string name = ChunkName(place, *merge);
      // Where nothing may be deleted, nothing is merged: it would only be there twice.
      if (made == 0) RETURN_IF_ERROR(stores::ProbeDelete(pruning, LogFolder(place), deadline));
      RETURN_IF_ERROR(store.Put(name, stores::BytesContent(bytes), deadline));
      chunks.push_back({*merge, bytes.size()});
    }
    return absl::OkStatus();
  }
};

LogWriter::LogWriter(std::unique_ptr<State> state) : state_(std::move(state)) {}
LogWriter::~LogWriter() = default;

absl::StatusOr<std::unique_ptr<LogWriter>> LogWriter::Open(base::Files& files, base::Clock& clock,
                                                           const std::string& dir,
                                                           const Place& place,
                                                           const vault::SigningKey& key) {
  auto state = std::make_unique<State>(files, clock, place, key);
  RETURN_IF_ERROR(base::MakeDirectoriesDurably(files, dir, 0700));
  state->path = LocalLogPath(dir, place);
  ASSIGN_OR_RETURN(const FileLock held, FileLock::Take(files, clock, state->path + ".lock"));
  const bool is_new = !base::Exists(files, state->path);
  ASSIGN_OR_RETURN(state->file, files.Open(state->path, {.write = true, .create = true}));
  if (is_new) RETURN_IF_ERROR(files.SyncDirectory(dir));
  RETURN_IF_ERROR(state->Refresh());
  return std::unique_ptr<LogWriter>(new LogWriter(std::move(state)));
}

absl::StatusOr<std::vector<catalog::Timeline>> LogWriter::TimelinesIn(base::Files& files,
                                                                      const std::string& dir,
                                                                      const std::string& cluster,
                                                                      const std::string& writer) {
  const std::string begin = FileBegin(cluster), end = FileEnd(writer);
  ASSIGN_OR_RETURN(const std::vector<std::string> names, files.List(dir));
  std::vector<catalog::Timeline> timelines;
  for (const std::string& name : names) {
    const bool ours =
        name.size() >= begin.size() + end.size() && name.starts_with(begin) && name.ends_with(end);
    if (!ours) continue;
    const auto timeline = catalog::Timeline::Parse(
        name.substr(begin.size(), name.size() - begin.size() - end.size()));
    if (timeline.has_value()) timelines.push_back(*timeline);
  }
  return timelines;
}

bool IsDiverged(const absl::Status& status) {
  return absl::IsDataLoss(status) && base::Message(status).find(kDiverged) != std::string::npos;
}

absl::Status LogWriter::Append(const std::vector<Fact>& facts, Time not_before) {
  return state_->Append(facts, not_before);
}

absl::Status LogWriter::CheckContinues(stores::Store& store, const stores::Deadline& deadline) {
  return state_->FindTop(store, deadline).status();
}

uint64_t LogWriter::Losses(const std::string& name) { return state_->ShippingTo(name).losses; }

absl::StatusOr<std::string> LogWriter::ChunkFrom(SeqRange* range) {
  if (range->last > last_seq() || range->first <= trimmed_seq()) {
    return base::MakeStatus(absl::StatusCode::kOutOfRange, "{} lacks some of the records {} to {}",
                            state_->path, range->first, range->last);
  }
  range->last = std::min(range->last, state_->EndOfChunk(range->first));
  return state_->ChunkBytes(*range);
}

absl::Status LogWriter::Identify(const std::string& name, stores::Store& store,
                                 const stores::Deadline& deadline) {
  return state_->Identify(name, store, deadline);
}

absl::StatusOr<uint64_t> LogWriter::Shipped(const std::string& name, stores::Store& store,
                                            const stores::Deadline& deadline) {
  State::Shipping& to = state_->ShippingTo(name);
  const std::lock_guard lock(to.mutex);
  RETURN_IF_ERROR(base::Annotate(state_->Survey(name, to, store, deadline),
                                 fmt::format("log to store {}", name)));
  return *to.seq;
}

absl::Status LogWriter::Ship(const std::string& name, stores::Store& store,
                             const stores::Deadline& deadline) {
  State::Shipping& to = state_->ShippingTo(name);
  const std::lock_guard lock(to.mutex);
  return base::Annotate(state_->ShipLocked(name, to, store, deadline),
                        fmt::format("log to store {}", name));
}

absl::Status LogWriter::MergeChunks(stores::Store& store, stores::Store& pruning,
                                    const stores::Deadline& deadline) {
  return base::Annotate(state_->MergeChunks(store, pruning, deadline), "merging chunks of the log");
}

absl::Status LogWriter::SignHead(const std::string& name, stores::Store& store,
                                 const Watched& watched, const stores::Deadline& deadline) {
  State::Shipping& to = state_->ShippingTo(name);
  const std::lock_guard lock(to.mutex);
  RETURN_IF_ERROR(base::Annotate(state_->ShipLocked(name, to, store, deadline),
                                 fmt::format("log to store {}", name)));
  Head head{.at = state_->clock.Wall(), .watched = watched};
  if (watched.revision == 0 || !to.head_read) {
    const absl::StatusOr<Head> before = state_->ReadHead(store, deadline);
    // Who does not watch leaves standing what another process of this writer has seen.
    if (before.ok() && watched.revision == 0) head.watched = before->watched;
    if (before.ok() && !to.head_read) {
      to.newest.insert(to.newest.begin(), before->chunks.begin(), before->chunks.end());
    }
    to.head_read = to.head_read || before.ok() || absl::IsNotFound(before.status());
  }
  {
    const std::lock_guard state_lock(state_->mutex);
    head.seq = state_->count();
    head.sha256 = state_->last_sha256;
  }
  // Records that came in between are shipped before a head speaks of them.
  if (head.seq > *to.seq) RETURN_IF_ERROR(state_->ShipLocked(name, to, store, deadline));
  while (to.newest.size() > kHeadChunksMax) to.newest.pop_front();
  head.chunks.assign(to.newest.begin(), to.newest.end());
  return base::Annotate(store.Replace(HeadName(state_->place),
                                      EncodeHead(state_->place, head, state_->key), deadline),
                        fmt::format("log to store {}", name));
}

absl::Status LogWriter::ForEachRecord(uint64_t first,
                                      absl::FunctionRef<absl::Status(const Record&)> visit) {
  return state_->ForEachRecord(first, visit);
}

absl::Status LogWriter::Trim(uint64_t seq) { return state_->Trim(seq); }

absl::StatusOr<Beginning> LogWriter::beginning() {
  const std::lock_guard lock(state_->mutex);
  return state_->ReadBeginning();
}

const vault::SigningKey& LogWriter::key() const { return state_->key; }
uint64_t LogWriter::trimmed_seq() { return state_->trimmed_seq(); }
uint64_t LogWriter::last_seq() { return state_->last_seq(); }
const Place& LogWriter::place() const { return state_->place; }

}  // namespace ledger

// LogWriter of log.h: ships the log of the state directory to stores, and keeps it in order there.
#include <fmt/format.h>

#include <algorithm>
#include <atomic>
#include <deque>
#include <map>
#include <mutex>
#include <optional>
#include <tuple>
#include <utility>

#include "base/status.h"
#include "base/status_mark.h"
#include "ledger/decisions.h"
#include "ledger/heads.h"
#include "ledger/local_log.h"
#include "ledger/log.h"
#include "ledger/log_reader.h"
#include "ledger/merge.h"
#include "ledger/names.h"
#include "ledger/removal.h"
#include "ledger/sidecars.h"
#include "ledger/signed.h"
#include "ledger/store_id.h"

namespace ledger {
namespace {

constexpr MergeRules kMergeRules{.bytes_max = kShippedChunkBytes};
// Each load of the catalog pays for each chunk there.
constexpr MergeRules kRemoteMergeRules{.fan = 8, .bytes_max = kShippedChunkBytes};
constexpr int kMergesAtOnce = 256;
constexpr base::StatusMark kDiverged{"engram-keeper/diverged"};

// A log's file is called after its timeline, between these two.
std::string FileBegin(const std::string& cluster) { return cluster + "."; }
std::string FileEnd(const std::string& writer) { return "." + writer + ".jsonl"; }

}  // namespace

struct LogWriter::State {
  // How far one store has the log.
  struct Shipping {
    std::mutex mutex;  // one shipment to a store at a time
    std::optional<uint64_t> seq;
    std::optional<SeqRange> top;  // the chunk that ends with it
    std::atomic<uint64_t> losses = 0;
    std::deque<SeqRange> newest;  // chunks that the next head names
    bool head_read = false;       // and what the one in the store named is among them
    uint64_t head_number = 0;     // of the next one
  };

  State(base::Files& f, base::Clock& c, const std::string& dir, const Place& p,
        const vault::SigningKey& k)
      : clock(c), place(p), key(k), local(f, c, dir, p) {}

  base::Clock& clock;
  const Place place;
  const vault::SigningKey key;
  LocalLog local;

  std::mutex mutex;  // of the map
  std::map<std::string, std::unique_ptr<Shipping>> shipping;

  Shipping& ShippingTo(const std::string& name) {
    const std::lock_guard lock(mutex);
    std::unique_ptr<Shipping>& entry = shipping[name];
    if (entry == nullptr) entry = std::make_unique<Shipping>();
    return *entry;
  }

  absl::Status Diverged(uint64_t seq) const {
    return kDiverged.On(base::MakeStatus(
        absl::StatusCode::kDataLoss,
        "the state directory is behind the store: the store has another record {} of {}, so the "
        "directory was put back from a copy or is used on two hosts; restart the keeper, and a "
        "new writer begins",
        seq, place.Folder()));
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

    RETURN_IF_ERROR(local.CatchUp());
    if (range.last > local.last_seq()) return Diverged(range.last);
    ASSIGN_OR_RETURN(const LocalLog::Lines lines, local.ReadUntrimmed(range));
    if (lines.bytes.empty()) return true;  // a checkpoint has taken its place
    std::string_view theirs = *bytes;
    for (uint64_t seq = range.first; seq < lines.first_seq; ++seq) TakeLine(&theirs);
    if (theirs.starts_with(lines.bytes)) return true;
    if (absl::IsUnimplemented(decoded)) return false;  // a kind that was garbled
    return Diverged(range.last);
  }

  absl::Status CheckHead(stores::Store& store, uint64_t generation,
                         const stores::Deadline& deadline) {
    const StoredHead stored = ReadHead(store, generation, deadline);
    const absl::StatusOr<std::string>& bytes = stored.bytes;
    if (absl::IsNotFound(bytes.status()) || absl::IsResourceExhausted(bytes.status())) {
      return absl::OkStatus();
    }
    RETURN_IF_ERROR(bytes.status());
    const absl::StatusOr<Head>& head = stored.head;
    if (!head.ok() || head->seq == 0) return absl::OkStatus();  // the chunks decide

    RETURN_IF_ERROR(local.CatchUp());
    if (head->seq > local.last_seq()) return Diverged(head->seq);
    ASSIGN_OR_RETURN(const LocalLog::Lines lines, local.ReadUntrimmed({head->seq, head->seq}));
    const bool continues = lines.bytes.empty() || lines.last_sha256 == head->sha256;
    return continues ? absl::OkStatus() : Diverged(head->seq);
  }

  // The store's newest intact chunk. By the chain it proves that all records before it are those
  // of this log.
  absl::StatusOr<std::optional<SeqRange>> FindTop(stores::Store& store,
                                                  const stores::Deadline& deadline) {
    std::vector<SeqRange> chunks;
    uint64_t generation = 0;
    RETURN_IF_ERROR(stores::ForEachObject(
        store, LogFolder(place), deadline, [&](const stores::ObjectInfo& object) {
          const auto range = ChunkRange(object.name);
          if (range.has_value()) chunks.push_back(*range);
          generation = std::max(generation, HeadGeneration(object.name).value_or(0));
          return absl::OkStatus();
        }));
    RETURN_IF_ERROR(CheckHead(store, generation, deadline));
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
    local.SetStoreId(name, std::move(id));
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
    return stores::ConfirmWritten(store, name, bytes.size(), deadline);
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
    RETURN_IF_ERROR(local.VisitRecords(range, [&](const Record& record) {
      if (IsDecision(record)) AddToRuns(record.seq, &runs);
      return absl::OkStatus();
    }));
    for (const SeqRange& run : runs) {
      ASSIGN_OR_RETURN(const LocalLog::Lines lines, local.Read(run));
      const std::string bytes = EncodeDecisions(place, run, lines.bytes, lines.last_sha256, key);
      RETURN_IF_ERROR(PutOver(store, DecisionsName(place, run), bytes, deadline));
    }
    return absl::OkStatus();
  }

  absl::Status ShipLocked(const std::string& name, Shipping& to, stores::Store& store,
                          const stores::Deadline& deadline) {
    RETURN_IF_ERROR(local.CatchUp());
    RETURN_IF_ERROR(Survey(name, to, store, deadline));
    // Later records wait for the next call: they may come faster than the store responds.
    const uint64_t last = local.last_seq();
    while (std::max(*to.seq, local.trimmed_seq()) < last) {
      const uint64_t first = std::max(*to.seq, local.trimmed_seq()) + 1;
      const SeqRange range{first, local.EndOfChunk(first)};
      RETURN_IF_ERROR(PutDecisions(store, range, deadline));
      ASSIGN_OR_RETURN(to.top, PutRecords(store, range, deadline));
      to.seq = to.top->last;
      to.newest.push_back(*to.top);
      if (to.newest.size() > kHeadChunksMax) to.newest.pop_front();
    }
    return absl::OkStatus();
  }

  // A chunk as this log would ship it.
  absl::StatusOr<std::string> ChunkBytes(const SeqRange& range) {
    if (range.last > local.last_seq()) {
      return base::MakeStatus(absl::StatusCode::kDataLoss, "{} has records beyond {}",
                              ChunkName(place, range), local.last_seq());
    }
    ASSIGN_OR_RETURN(const LocalLog::Lines lines, local.Read(range));
    return EncodeChunk(place, range.first, range.last, lines.bytes, lines.last_sha256, key);
  }

  // Deletes chunks whose records another one holds, which is read back first.
  absl::Status DeleteCovered(const std::vector<StoredChunk>& chunks, stores::Store& store,
                             stores::Store& pruning, const NextDeadline& deadline) {
    uint64_t checked = 0;  // the first record of the covering chunk that was read back
    for (const Covered& covered : CoveredChunks(chunks)) {
      if (covered.in.first != checked) {
        const std::string name = ChunkName(place, covered.in);
        ASSIGN_OR_RETURN(const std::string wanted, ChunkBytes(covered.in));
        ASSIGN_OR_RETURN(const std::string found,
                         stores::GetBytes(store, name, wanted.size() + 1, deadline()));
        if (found != wanted) {
          return base::MakeStatus(absl::StatusCode::kDataLoss,
                                  "{} is not what the log in the state directory holds", name);
        }
        checked = covered.in.first;
      }
      const std::vector<SeqRange> read_back = {covered.in};
      RETURN_IF_ERROR(Remove(pruning, ChunkName(place, covered.chunk),
                             evidence::InOtherChunks{read_back}, deadline()));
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
  absl::Status CheckUnlisted(uint64_t seq, uint64_t generation, stores::Store& store,
                             const stores::Deadline& deadline) const {
    ASSIGN_OR_RETURN(const Head head, ReadHead(store, generation, deadline).head);
    for (const SeqRange& chunk : head.chunks) {
      if (seq < chunk.first || chunk.last < seq) continue;
      absl::Status found = store.Stat(ChunkName(place, chunk), deadline).status();
      if (!absl::IsNotFound(found)) return found;
    }
    return base::MakeStatus(absl::StatusCode::kDataLoss,
                            "{}: the store has no chunk with record {}", place.Folder(), seq);
  }

  StoredHead ReadHead(stores::Store& store, uint64_t generation,
                      const stores::Deadline& deadline) const {
    return ReadNewestHead(store, place, generation, {key.verifying_key()},
                          [&] { return deadline; });
  }

  absl::Status DeleteOldHeads(const std::vector<std::string>& names, stores::Store& store,
                              stores::Store& pruning, const NextDeadline& deadline) const {
    const evidence::LaterHead later{NewestHeadGeneration(names)};
    std::vector<std::string> old = names;
    std::erase_if(old, [&](const std::string& name) { return !later.Replaces(name); });
    if (old.empty() || !ReadHead(store, later.read_back, deadline()).head.ok())
      return absl::OkStatus();
    for (const std::string& name : old) RETURN_IF_ERROR(Remove(pruning, name, later, deadline()));
    return absl::OkStatus();
  }

  absl::Status MergeChunks(stores::Store& store, stores::Store& pruning,
                           const NextDeadline& deadline) {
    std::vector<StoredChunk> chunks;
    std::vector<std::string> heads;
    RETURN_IF_ERROR(
        ListAll(store, LogFolder(place), deadline, [&](const stores::ObjectInfo& object) {
          const auto range = ChunkRange(object.name);
          if (range.has_value()) {
            chunks.push_back({*range, object.bytes});
          } else if (HeadGeneration(object.name).has_value()) {
            heads.push_back(object.name);
          }
          return absl::OkStatus();
        }));
    RETURN_IF_ERROR(DeleteOldHeads(heads, store, pruning, deadline));
    RETURN_IF_ERROR(local.CatchUp());
    const uint64_t gone = local.trimmed_seq();
    // What is planned without a chunk that shows later would cut the log otherwise than with it.
    const std::optional<uint64_t> missing = FirstMissing(chunks, gone);
    if (missing.has_value())
      return CheckUnlisted(*missing, NewestHeadGeneration(heads), store, deadline());
    std::erase_if(chunks, [&](const StoredChunk& chunk) { return chunk.range.first <= gone; });
    RETURN_IF_ERROR(DeleteCovered(chunks, store, pruning, deadline));
    // What is planned next takes what was made for what it holds.
    for (int made = 0; made < kMergesAtOnce; ++made) {
      const std::optional<SeqRange> merge =
          NextMerge(chunks, store.traits().remote ? kRemoteMergeRules : kMergeRules);
      if (!merge.has_value()) break;
      ASSIGN_OR_RETURN(const std::string bytes, ChunkBytes(*merge));
      const std::string name = ChunkName(place, *merge);
      // Where nothing may be deleted, nothing is merged: it would only be there twice.
      if (made == 0) RETURN_IF_ERROR(stores::ProbeDelete(pruning, LogFolder(place), deadline()));
      RETURN_IF_ERROR(store.Put(name, stores::BytesContent(bytes), deadline()));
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
  auto state = std::make_unique<State>(files, clock, dir, place, key);
  RETURN_IF_ERROR(state->local.Open());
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

bool IsDiverged(const absl::Status& status) { return kDiverged.IsOn(status); }

absl::Status LogWriter::Append(const std::vector<Fact>& facts, Time not_before) {
  return state_->local.Append(facts, not_before);
}

absl::Status LogWriter::CheckContinues(stores::Store& store, const stores::Deadline& deadline) {
  return state_->FindTop(store, deadline).status();
}

uint64_t LogWriter::Losses(const std::string& name) { return state_->ShippingTo(name).losses; }

absl::StatusOr<std::string> LogWriter::ChunkFrom(SeqRange* range) {
  if (range->last > last_seq() || range->first <= trimmed_seq()) {
    return base::MakeStatus(absl::StatusCode::kOutOfRange, "{} lacks some of the records {} to {}",
                            state_->local.path(), range->first, range->last);
  }
  range->last = std::min(range->last, state_->local.EndOfChunk(range->first));
  return state_->ChunkBytes(*range);
}

void LogWriter::IdentifyIfNamed(const std::vector<Fact>& facts, const std::string& name,
                                stores::Store& store, const stores::Deadline& deadline) {
  const auto names_it = [&](const Fact& fact) { return StoresIn(fact).contains(name); };
  if (std::ranges::any_of(facts, names_it)) state_->Identify(name, store, deadline).IgnoreError();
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
                                    const NextDeadline& deadline) {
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
    uint64_t generation = to.head_number / kHeadsOfName;
    if (!to.head_read) {
      ASSIGN_OR_RETURN(generation, ListHeadGeneration(store, state_->place, deadline));
    }
    const StoredHead stored = state_->ReadHead(store, generation, deadline);
    const absl::StatusOr<Head>& before = stored.head;
    to.head_number = std::max(
        {to.head_number, stored.generation * kHeadsOfName, before.ok() ? before->number + 1 : 0});
    // Who does not watch leaves standing what another process of this writer has seen.
    if (before.ok() && watched.revision == 0) head.watched = before->watched;
    if (before.ok() && !to.head_read) {
      to.newest.insert(to.newest.begin(), before->chunks.begin(), before->chunks.end());
    }
    to.head_read = to.head_read || before.ok() || absl::IsNotFound(before.status());
  }
  std::tie(head.seq, head.sha256) = state_->local.Newest();
  // Records that came in between are shipped before a head speaks of them.
  if (head.seq > *to.seq) RETURN_IF_ERROR(state_->ShipLocked(name, to, store, deadline));
  while (to.newest.size() > kHeadChunksMax) to.newest.pop_front();
  head.chunks.assign(to.newest.begin(), to.newest.end());
  head.number = to.head_number;
  const absl::Status replaced = WriteHead(store, state_->place, head.number,
                                          EncodeHead(state_->place, head, state_->key), deadline);
  if (replaced.ok()) ++to.head_number;
  return base::Annotate(replaced, fmt::format("log to store {}", name));
}

absl::Status LogWriter::ForEachRecord(uint64_t first,
                                      absl::FunctionRef<absl::Status(const Record&)> visit) {
  return state_->local.ForEachRecord(first, visit);
}

absl::Status LogWriter::Trim(uint64_t seq) { return state_->local.Trim(seq); }

absl::StatusOr<Beginning> LogWriter::beginning() { return state_->local.beginning(); }

const vault::SigningKey& LogWriter::key() const { return state_->key; }
uint64_t LogWriter::trimmed_seq() { return state_->local.trimmed_seq(); }
uint64_t LogWriter::last_seq() { return state_->local.last_seq(); }
const Place& LogWriter::place() const { return state_->place; }

}  // namespace ledger

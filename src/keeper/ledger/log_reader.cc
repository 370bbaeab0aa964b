#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "base/status.h"
#include "ledger/log.h"
#include "ledger/names.h"

namespace ledger {
namespace {

// How often a store is listed again because a chunk is gone.
constexpr int kListAgainMax = 4;

bool Holds(const SeqRange& range, uint64_t seq) { return range.first <= seq && seq <= range.last; }

// Of chunks that begin alike, the longest is first.
bool Before(const SeqRange& a, const SeqRange& b) {
  return a.first != b.first ? a.first < b.first : a.last > b.last;
}

}  // namespace

// Follows one copy of a log from chunk to chunk.
class Follower {
 public:
  Follower(LogReader& log, stores::Store& store, const std::vector<std::string>& names,
           const std::vector<vault::VerifyingKey>& trusted, const stores::Deadline& deadline)
      : log_(log), place_(log.place_), store_(store), trusted_(trusted), deadline_(deadline) {
    for (const std::string& name : names) Listed(name);
    std::sort(chunks_.begin(), chunks_.end(), Before);
  }

  absl::StatusOr<LogCopy> Run() {
    RETURN_IF_ERROR(ReadHead());
    while (true) {
      ASSIGN_OR_RETURN(const bool more, TakeNextChunk());
      if (!more) break;
    }
    RETURN_IF_ERROR(CheckTheOthers());
    Judge();
    return std::move(copy_);
  }

 private:
  // Whether an error is of the store rather than of what it holds.
  static bool Unreadable(const absl::Status& status) {
    return !absl::IsNotFound(status) && !absl::IsDataLoss(status) &&
           !absl::IsResourceExhausted(status) && !absl::IsOutOfRange(status);
  }

  void Listed(const std::string& name) {
    const auto range = ChunkRange(name);
    if (range.has_value()) chunks_.push_back(*range);
  }

  // A keeper may have merged chunks since they were listed. Whether the store was asked again.
  absl::StatusOr<bool> ListAgain() {
    if (listed_again_ == kListAgainMax) return false;
    ++listed_again_;
    chunks_.clear();
    begun_ = 0;
    open_.clear();
    RETURN_IF_ERROR(stores::ForEachObject(store_, LogFolder(place_), deadline_,
                                          [&](const stores::ObjectInfo& object) {
                                            Listed(object.name);
                                            return absl::OkStatus();
                                          }));
    std::sort(chunks_.begin(), chunks_.end(), Before);
    return true;
  }

  void Finding(std::string text) { copy_.findings.push_back(std::move(text)); }

  absl::Status ReadHead() {
    const std::string name = HeadName(place_);
    const auto bytes = stores::GetBytes(store_, name, kHeadBytesMax, deadline_);
    if (!bytes.ok() && Unreadable(bytes.status())) return bytes.status();
    if (!bytes.ok()) {
      Finding(fmt::format("{}: {}", name, base::Message(bytes.status())));
      return absl::OkStatus();
    }
    auto head = DecodeHead(place_, *bytes, trusted_);
    if (head.ok()) {
      copy_.head = *std::move(head);
    } else {
      Finding(fmt::format("{}: {}", name, base::Message(head.status())));
    }
    return absl::OkStatus();
  }

  // The chunks that hold a record, the longest first.
  std::vector<SeqRange> ChunksWith(uint64_t seq) {
    for (; begun_ < chunks_.size() && chunks_[begun_].first <= seq; ++begun_) {
      open_.push_back(chunks_[begun_]);
    }
    std::erase_if(open_, [&](const SeqRange& range) { return range.last < seq; });
    std::vector<SeqRange> found = open_;
    if (found.empty() && copy_.head.has_value() && seq <= copy_.head->seq) {
      // Listings may lag. What the head speaks of can be asked for by its name; where an older
      // keeper signed it, that is known of the last chunk alone.
      for (const SeqRange& range : copy_.head->chunks) {
        if (Holds(range, seq)) found.push_back(range);
      }
      if (found.empty()) found.push_back({.first = seq, .last = copy_.head->seq});
    }
    std::sort(found.begin(), found.end(),
              [](const SeqRange& a, const SeqRange& b) { return a.last > b.last; });
    return found;
  }

  // Takes the longest readable chunk that goes on from where the log stands.
  absl::StatusOr<bool> TakeNextChunk() {
    std::vector<std::string> faults;
    for (const SeqRange& range : ChunksWith(copy_.records + 1)) {
      const absl::Status taken = Take(range);
      if (absl::IsNotFound(taken)) {
        ASSIGN_OR_RETURN(const bool again, ListAgain());
        if (again) return true;
      }
      if (taken.ok()) {
        taken_.emplace(range.first, range.last);
        // What stood beside a chunk that served is a fault of the store all the same.
        for (std::string& fault : faults) Finding(std::move(fault));
        return true;
      }
      if (Unreadable(taken) && !absl::IsPermissionDenied(taken) && !absl::IsUnimplemented(taken)) {
        return taken;
      }
      faults.push_back(fmt::format("{}: {}", ChunkName(place_, range), base::Message(taken)));
    }
    for (std::string& fault : faults) Finding(std::move(fault));
    return false;
  }

  absl::StatusOr<Chunk> Fetch(const SeqRange& range) {
    ASSIGN_OR_RETURN(const std::string bytes,
                     stores::GetBytes(store_, ChunkName(place_, range), kChunkBytesMax, deadline_));
    return DecodeChunk(place_, bytes, range, log_.digests_, trusted_);
  }

  absl::Status Take(const SeqRange& range) {
    ASSIGN_OR_RETURN(Chunk chunk, Fetch(range));
    for (size_t i = 0; i < chunk.records.size(); ++i) {
      if (log_.digests_.empty()) {
        log_.opens_ = std::holds_alternative<Opened>(chunk.records[i].fact);
      }
      log_.digests_.push_back(chunk.digests[i]);
      log_.visit_(std::move(chunk.records[i]));
    }
    copy_.records = range.last;
    return absl::OkStatus();
  }

  // Chunks that were not needed, because others hold their records, must hold the same ones.
  absl::Status CheckTheOthers() {
    for (const SeqRange& range : chunks_) {
      if (taken_.contains({range.first, range.last}) || range.last > copy_.records) continue;
      absl::Status found = Fetch(range).status();
      if (found.ok() || absl::IsNotFound(found)) continue;  // merged and gone by now
      if (Unreadable(found) && !absl::IsPermissionDenied(found) && !absl::IsUnimplemented(found)) {
        return found;
      }
      Finding(fmt::format("{}: {}", ChunkName(place_, range), base::Message(found)));
    }
    return absl::OkStatus();
  }

  void Judge() {
    const uint64_t have = copy_.records;
    if (have == 0 && copy_.findings.empty()) {
      Finding(fmt::format("{}: the log is empty", place_.Folder()));
    }
    if (have > 0 && !log_.opens_) {
      Finding(fmt::format("{}: the log does not begin with its opening", place_.Folder()));
    }
    uint64_t listed = 0;
    for (const SeqRange& range : chunks_) listed = std::max(listed, range.last);
    if (listed > have) {
      Finding(fmt::format("{}: record {} is missing, though there are later ones up to {}",
                          place_.Folder(), have + 1, listed));
    }
    if (!copy_.head.has_value()) return;
    const Head& head = *copy_.head;
    if (head.seq > have) {
      Finding(
          fmt::format("{}: the log's tail is missing: the head speaks of {} records, {} are "
                      "there",
                      place_.Folder(), head.seq, have));
    } else if (head.seq > 0 && base::DigestToHex(log_.digests_[head.seq - 1]) != head.sha256) {
      Finding(fmt::format("{}: record {} is not the one that the head speaks of", place_.Folder(),
                          head.seq));
    }
  }

  LogReader& log_;
  const Place& place_;
  stores::Store& store_;
  const std::vector<vault::VerifyingKey>& trusted_;
  const stores::Deadline& deadline_;
  std::vector<SeqRange> chunks_;  // that are listed, in order
  size_t begun_ = 0;              // so many of them begin at or before the last record asked for
  std::vector<SeqRange> open_;    // and of those, the ones that do not end before it
  std::set<std::pair<uint64_t, uint64_t>> taken_;  // those that gave records
  int listed_again_ = 0;
  LogCopy copy_;
};

LogReader::LogReader(Place place, std::function<void(Record)> visit)
    : place_(std::move(place)), visit_(std::move(visit)) {}

absl::StatusOr<LogCopy> LogReader::Read(stores::Store& store,
                                        const std::vector<std::string>& chunks,
                                        const std::vector<vault::VerifyingKey>& trusted,
                                        const stores::Deadline& deadline) {
  return Follower(*this, store, chunks, trusted, deadline).Run();
}

}  // namespace ledger

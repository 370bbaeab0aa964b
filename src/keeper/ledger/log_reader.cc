#include "ledger/log_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <set>
#include <tuple>
#include <utility>
#include <variant>

#include "base/status.h"
#include "ledger/names.h"
#include "ledger/salvage.h"

namespace ledger {
namespace {

// How often a store is listed again because a chunk is gone.
constexpr int kListAgainMax = 8;

// Whether an error of Get is of the store rather than of the object.
bool StoreFailed(const absl::Status& status) {
  return !status.ok() && !absl::IsNotFound(status) && !absl::IsDataLoss(status) &&
         !absl::IsResourceExhausted(status) && !absl::IsOutOfRange(status);
}

struct Candidate {
  SeqRange range;
  size_t source = 0;
  // By the first record; of chunks that begin alike, the longest is first.
  friend bool operator<(const Candidate& a, const Candidate& b) {
    return std::tie(a.range.first, b.range.last, a.source) <
           std::tie(b.range.first, a.range.last, b.source);
  }
};

// Takes the chunks of all sources in the order of their records.
class LogMerger {
 public:
  LogMerger(const Place& place, const std::vector<LogSource>& sources, ReadOptions options,
            absl::FunctionRef<void(Record)> visit)
      : place_(place),
        sources_(sources),
        options_(std::move(options)),
        visit_(visit),
        salvage_(place, std::move(options_.local)),
        copies_(sources.size()),
        progress_(sources.size()) {}

  std::vector<LogCopy> Run() {
    for (size_t source = 0; source < sources_.size(); ++source) Begin(source);
    while (!queue_.empty()) {
      const Candidate next = queue_.extract(queue_.begin()).value();
      if (copies_[next.source].failure.ok()) Take(next);
    }
    Accept(salvage_.Recover({known_.last() + 1, std::numeric_limits<uint64_t>::max()}));
    for (size_t source = 0; source < sources_.size(); ++source) Judge(source);
    return std::move(copies_);
  }

 private:
  struct Progress {
    std::set<std::pair<uint64_t, uint64_t>> queued;
    std::vector<SeqRange> absent;  // chunks that were asked for in vain
    int listings_left = kListAgainMax;
    absl::Status head;
  };

  bool Queue(size_t source, const SeqRange& range) {
    if (!progress_[source].queued.emplace(range.first, range.last).second) return false;
    queue_.insert({range, source});
    return true;
  }

  void Begin(size_t source) {
    std::vector<SeqRange> chunks;
    for (const std::string& name : sources_[source].listed) {
      if (const auto range = ChunkRange(name)) chunks.push_back(*range);
    }
    ReadHead(source);
    if (const std::optional<Head>& head = copies_[source].head) {
      // Listings may lag: what the head speaks of is asked for by its name.
      const std::vector<SeqRange> unlisted = Uncovered({1, head->seq}, chunks);
      for (const SeqRange& named : head->chunks) {
        const auto overlaps = [&](const SeqRange& gap) {
          return named.first <= gap.last && gap.first <= named.last;
        };
        if (std::any_of(unlisted.begin(), unlisted.end(), overlaps)) chunks.push_back(named);
      }
      for (const SeqRange& guess : Uncovered({1, head->seq}, chunks)) chunks.push_back(guess);
    }
    for (const SeqRange& range : chunks) Queue(source, range);
  }

  void ReadHead(size_t source) {
    const auto bytes = stores::GetBytes(*sources_[source].store, HeadName(place_), kHeadBytesMax,
                                        options_.deadline());
    if (StoreFailed(bytes.status())) copies_[source].failure = bytes.status();
    absl::StatusOr<Head> head =
        bytes.ok() ? DecodeHead(place_, *bytes, options_.trusted) : bytes.status();
    progress_[source].head = head.status();
    if (!head.ok()) return;
    base::Digest digest{};
    if (base::ParseDigest(head->sha256, &digest)) salvage_.Expect(head->seq, digest);
    copies_[source].head = *std::move(head);
  }

  // A keeper may have merged chunks since they were listed.
  void ListAgain(size_t source) {
    int& left = progress_[source].listings_left;
    if (left == 0) return;
    bool news = false;
    copies_[source].failure = ListAll(*sources_[source].store, LogFolder(place_), options_.deadline,
                                      [&](const stores::ObjectInfo& object) {
                                        const auto range = ChunkRange(object.name);
                                        if (range.has_value() && Queue(source, *range)) news = true;
                                      });
    if (news) --left;
  }

  void Take(const Candidate& candidate) {
    const SeqRange& range = candidate.range;
    LogCopy& copy = copies_[candidate.source];
    const std::string name = ChunkName(place_, range);
    const auto bytes = stores::GetBytes(*sources_[candidate.source].store, name, kChunkBytesMax,
                                        options_.deadline());
    if (absl::IsNotFound(bytes.status())) {
      if (Uncovered(range, copy.intact).empty()) return;  // merged into one that was read
      progress_[candidate.source].absent.push_back(range);
      return ListAgain(candidate.source);
    }
    if (StoreFailed(bytes.status()) && !absl::IsPermissionDenied(bytes.status())) {
      copy.failure = bytes.status();
      return;
    }

    absl::StatusOr<Chunk> chunk =
        bytes.ok() ? DecodeChunk(place_, *bytes, range, known_, options_.trusted) : bytes.status();
    if (!chunk.ok()) {
      copy.findings.push_back(fmt::format("{}: {}", name, base::Message(chunk.status())));
      if (!bytes.ok()) return;
      const auto last = SignedLastLine(place_, *bytes, range, options_.trusted);
      if (last.has_value()) salvage_.Expect(range.last, *last);
      salvage_.Offer(range, *bytes);
      copy.damaged.push_back(range);
      return;
    }

    copy.intact.push_back(range);
    if (!chunk->conflict.empty()) {
      copy.findings.push_back(fmt::format("{}: {}", name, chunk->conflict));
    }
    if (range.first - 1 > known_.last()) {
      base::Digest previous{};
      if (base::ParseDigest(chunk->records.front().previous, &previous)) {
        salvage_.Expect(range.first - 1, previous);
      }
      Accept(salvage_.Recover({known_.last() + 1, range.first - 1}));
    }
    Accept(*std::move(chunk));
  }

  void Accept(Chunk chunk) {
    for (size_t i = 0; i < chunk.records.size(); ++i) {
      Record& record = chunk.records[i];
      if (record.seq == 1 && !std::holds_alternative<Opened>(record.fact)) opens_ = false;
      known_.Add(record.seq, chunk.digests[i]);
      visit_(std::move(record));
    }
  }

  // A finding keeps its text while the log grows: that is what an acknowledgement refers to.
  void Judge(size_t source) {
    LogCopy& copy = copies_[source];
    const std::string folder = place_.Folder();
    const auto finding = [&](std::string text) { copy.findings.push_back(std::move(text)); };
    uint64_t last = 0;
    for (const SeqRange& range : copy.intact) last = std::max(last, range.last);
    copy.records = last;

    for (const SeqRange& range : progress_[source].absent) {
      if (Uncovered(range, copy.intact).empty()) continue;
      finding(fmt::format("{}: the chunk is missing", ChunkName(place_, range)));
    }
    for (const SeqRange& gap : Uncovered({1, last}, copy.intact)) {
      copy.records -= gap.last - gap.first + 1;
      finding(fmt::format("{}: record {} is missing, and the log goes on with record {}", folder,
                          gap.first, gap.last + 1));
    }
    if (!opens_) finding(fmt::format("{}: the log does not begin with its opening", folder));

    if (!copy.head.has_value()) {
      return finding(fmt::format("{}: {}; the log ends with record {}", HeadName(place_),
                                 base::Message(progress_[source].head), last));
    }
    const Head& head = *copy.head;
    base::Digest digest{};
    if (head.seq > last) {
      finding(
          fmt::format("{}: the log's tail is missing: the head speaks of {} records, {} are there",
                      folder, head.seq, last));
    } else if (known_.Find(head.seq) != nullptr &&
               !(base::ParseDigest(head.sha256, &digest) && known_.Contains(head.seq, digest))) {
      finding(
          fmt::format("{}: record {} is not the one that the head speaks of", folder, head.seq));
    } else if (last == 0 && copy.findings.empty()) {
      finding(fmt::format("{}: the log is empty", folder));
    }
  }

  const Place& place_;
  const std::vector<LogSource>& sources_;
  ReadOptions options_;
  const absl::FunctionRef<void(Record)> visit_;
  Salvage salvage_;
  KnownLines known_;
  bool opens_ = true;  // unless record 1 was read and is no opening
  std::set<Candidate> queue_;
  std::vector<LogCopy> copies_;     // of each source
  std::vector<Progress> progress_;  // of each source
};

}  // namespace

absl::Status ListAll(stores::Store& store, const std::string& prefix, const NextDeadline& deadline,
                     absl::FunctionRef<void(const stores::ObjectInfo&)> visit) {
  stores::ListRequest request{.prefix = prefix, .limit = stores::kListLimitMax};
  while (true) {
    ASSIGN_OR_RETURN(const std::vector<stores::ObjectInfo> page, store.List(request, deadline()));
    for (const stores::ObjectInfo& object : page) visit(object);
    if (page.size() < request.limit) return absl::OkStatus();
    request.after = page.back().name;
  }
}

std::vector<LogCopy> ReadLog(const Place& place, const std::vector<LogSource>& sources,
                             ReadOptions options, absl::FunctionRef<void(Record)> visit) {
  return LogMerger(place, sources, std::move(options), visit).Run();
}

}  // namespace ledger

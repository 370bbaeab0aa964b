#include "ledger/log_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <limits>
#include <map>
#include <set>
#include <tuple>
#include <utility>
#include <variant>

#include "base/status.h"
#include "ledger/heads.h"
#include "ledger/names.h"
#include "ledger/revoked.h"
#include "ledger/salvage.h"

namespace ledger {
namespace {

// How often a store is listed again because a chunk is gone.
constexpr int kListAgainMax = 8;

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
    end_ = options_.after;
    if (base::Digest digest{}; base::ParseDigest(end_.sha256, &digest))
      known_.Add(end_.seq, digest);
    for (size_t source = 0; source < sources_.size(); ++source) Begin(source);
    while (!queue_.empty()) {
      const Candidate next = queue_.extract(queue_.begin()).value();
      if (copies_[next.source].failure.ok()) Take(next);
    }
    FillGap({known_.last() + 1, std::numeric_limits<uint64_t>::max()});
    for (size_t source = 0; source < sources_.size(); ++source) {
      Judge(source);
      if (options_.thorough && copies_[source].failure.ok()) CheckDecisions(source);
    }
    if (options_.end != nullptr) *options_.end = end_;
    return std::move(copies_);
  }

 private:
  struct Progress {
    std::set<std::pair<uint64_t, uint64_t>> queued;
    std::vector<SeqRange> absent;     // chunks that were asked for in vain
    std::vector<SeqRange> decisions;  // copies that are listed
    int listings_left = kListAgainMax;
    absl::Status head;
    bool head_ignored = false;
  };

  bool Ignores(const absl::Status& checked, const absl::StatusOr<std::string>& bytes) const {
    return bytes.ok() && IsSignedAfterRevocation(checked, *bytes, options_.trusted);
  }

  bool Queue(size_t source, const SeqRange& range) {
    if (!progress_[source].queued.emplace(range.first, range.last).second) return false;
    if (range.last <= options_.floor) {
      copies_[source].skipped.push_back(range);
      return false;
    }
    queue_.insert({range, source});
    return true;
  }

  // The expected records up to `last` that the chunks lack. No gap spans the checkpoint's position,
  // so that a thorough reading has the findings of any other, word for word.
  std::vector<SeqRange> Gaps(uint64_t last, const std::vector<SeqRange>& chunks) const {
    const uint64_t covered = options_.after.seq;
    std::vector<SeqRange> gaps = Uncovered({options_.floor + 1, std::min(covered, last)}, chunks);
    for (const SeqRange& gap : Uncovered({covered + 1, last}, chunks)) gaps.push_back(gap);
    return gaps;
  }

  void Begin(size_t source) {
    std::vector<SeqRange> chunks;
    const std::string decisions = DecisionsFolder(place_);
    for (const std::string& name : sources_[source].listed) {
      const std::optional<SeqRange> range = ChunkRange(name);
      if (!range.has_value()) continue;
      (name.starts_with(decisions) ? progress_[source].decisions : chunks).push_back(*range);
    }
    ReadHead(source);
    if (const std::optional<Head>& head = copies_[source].head) {
      // Listings may lag: what the head speaks of is asked for by its name.
      const std::vector<SeqRange> unlisted = Gaps(head->seq, chunks);
      for (const SeqRange& named : head->chunks) {
        const auto overlaps = [&](const SeqRange& gap) {
          return named.first <= gap.last && gap.first <= named.last;
        };
        if (std::any_of(unlisted.begin(), unlisted.end(), overlaps)) chunks.push_back(named);
      }
      for (const SeqRange& guess : Gaps(head->seq, chunks)) chunks.push_back(guess);
    }
    for (const SeqRange& range : chunks) Queue(source, range);
  }

  void ReadHead(size_t source) {
    auto [generation, bytes, head] = ReadNewestHead(*sources_[source].store, place_,
                                                    NewestHeadGeneration(sources_[source].listed),
                                                    options_.trusted, options_.deadline);
    if (StoreFailed(bytes.status())) copies_[source].failure = bytes.status();
    copies_[source].head_generation = generation;
    progress_[source].head = head.status();
    progress_[source].head_ignored = Ignores(head.status(), bytes);
    if (progress_[source].head_ignored) return;
    copies_[source].untrusted |= bytes.ok() && absl::IsPermissionDenied(head.status());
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
    auto bytes = stores::GetBytes(*sources_[candidate.source].store, name, kChunkBytesMax,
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

    // The copies of a chunk are taken one after another, and one check serves all that are equal.
    if (bytes.ok() && name == sound_chunk_.name && *bytes == sound_chunk_.bytes) {
      return copy.intact.push_back(range);
    }
    absl::StatusOr<Chunk> chunk =
        bytes.ok() ? DecodeChunk(place_, *bytes, range, known_, options_.trusted) : bytes.status();
    if (!chunk.ok()) {
      if (!Ignores(chunk.status(), bytes)) {
        copy.findings.push_back(fmt::format("{}: {}", name, base::Message(chunk.status())));
        if (!bytes.ok()) return;
        copy.untrusted |= absl::IsPermissionDenied(chunk.status());
      }
      const auto last = SignedLastLine(place_, *bytes, range, options_.trusted);
      if (last.has_value()) salvage_.Expect(range.last, *last);
      salvage_.Offer(range, *bytes);
      copy.damaged.push_back(range);
      return;
    }

    copy.intact.push_back(range);
    if (range.last > end_.seq && !chunk->records.empty() &&
        chunk->records.back().seq == range.last) {
      end_.seq = range.last;
      end_.sha256 = base::DigestToHex(chunk->digests.back());
    }
    for (const Record& record : chunk->records) {
      if (record.seq != options_.after.seq) continue;
      chunk->conflict =
          fmt::format("record {} is not the one that the checkpoint covers", record.seq);
    }
    if (chunk->conflict.empty()) {
      sound_chunk_ = {name, *std::move(bytes)};
    } else {
      copy.findings.push_back(fmt::format("{}: {}", name, chunk->conflict));
    }
    if (range.first - 1 > known_.last()) {
      base::Digest previous{};
      if (base::ParseDigest(chunk->records.front().previous, &previous)) {
        salvage_.Expect(range.first - 1, previous);
      }
      FillGap({known_.last() + 1, range.first - 1});
    }
    Accept(*std::move(chunk));
  }

  // Without records if they are ignored.
  absl::StatusOr<Chunk> ReadDecisions(size_t source, const SeqRange& range) {
    const auto bytes = stores::GetBytes(*sources_[source].store, DecisionsName(place_, range),
                                        kChunkBytesMax, options_.deadline());
    if (StoreFailed(bytes.status()) && !absl::IsPermissionDenied(bytes.status())) {
      copies_[source].failure = bytes.status();
    }
    RETURN_IF_ERROR(bytes.status());
    absl::StatusOr<Chunk> chunk = DecodeChunk(place_, *bytes, range, {}, options_.trusted);
    if (Ignores(chunk.status(), bytes)) return Chunk();
    return chunk;
  }

  // Takes what can be had of records that no intact chunk has.
  void FillGap(const SeqRange& gap) {
    std::map<uint64_t, std::pair<Record, base::Digest>> found;
    const auto add = [&](Chunk chunk, uint64_t first) {
      for (size_t i = 0; i < chunk.records.size(); ++i) {
        const uint64_t seq = chunk.records[i].seq;
        if (seq < first || seq > gap.last) continue;
        found.try_emplace(seq, std::move(chunk.records[i]), chunk.digests[i]);
      }
    };
    add(salvage_.Recover(gap), gap.first);

    const uint64_t first = std::max(gap.first, options_.after.decided_seq + 1);
    for (size_t source = 0; source < sources_.size(); ++source) {
      for (const SeqRange& range : progress_[source].decisions) {
        if (range.last < first || range.first > gap.last || !copies_[source].failure.ok()) continue;
        absl::StatusOr<Chunk> chunk = ReadDecisions(source, range);
        if (!chunk.ok() || chunk->records.empty()) continue;  // a gap is a finding in any case
        add(*std::move(chunk), first);
        end_.decided_seq = std::max(end_.decided_seq, std::min(range.last, gap.last));
      }
    }

    Chunk recovered;
    for (auto& [seq, line] : found) {
      recovered.records.push_back(std::move(line.first));
      recovered.digests.push_back(line.second);
    }
    Accept(std::move(recovered));
  }

  void CheckDecisions(size_t source) {
    LogCopy& copy = copies_[source];
    // Listed anew: records may have come since the first listing.
    std::vector<SeqRange> listed;
    copy.failure = ListAll(*sources_[source].store, DecisionsFolder(place_), options_.deadline,
                           [&](const stores::ObjectInfo& object) {
                             if (const auto range = ChunkRange(object.name))
                               listed.push_back(*range);
                           });
    for (const SeqRange& run : decision_runs_) {
      for (const SeqRange& range : Uncovered(run, listed)) {
        if (Uncovered(range, copy.intact).empty()) listed.push_back(range);
      }
    }
    for (const SeqRange& range : listed) {
      if (!copy.failure.ok()) return;
      const absl::StatusOr<Chunk> chunk = ReadDecisions(source, range);
      const absl::Status& read = chunk.status();
      if (read.ok()) {
        if (!chunk->records.empty()) copy.decisions.push_back(range);
        continue;
      }
      copy.findings.push_back(fmt::format(
          "{}: {}", DecisionsName(place_, range),
          absl::IsNotFound(read) ? "the copy of a decision is missing" : base::Message(read)));
    }
  }

  void Accept(Chunk chunk) {
    for (size_t i = 0; i < chunk.records.size(); ++i) {
      Record& record = chunk.records[i];
      if (record.seq <= options_.after.seq) continue;
      if (options_.thorough && IsDecision(record)) AddToRuns(record.seq, &decision_runs_);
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
    uint64_t last_intact = 0;
    for (const SeqRange& range : copy.intact) last_intact = std::max(last_intact, range.last);
    const uint64_t last = std::max(last_intact, options_.after.seq);
    copy.records = last;

    for (const SeqRange& range : progress_[source].absent) {
      if (Uncovered(range, copy.intact).empty()) continue;
      finding(fmt::format("{}: the chunk is missing", ChunkName(place_, range)));
    }
    for (const SeqRange& gap : Gaps(last_intact, copy.intact)) {
      copy.records -= gap.last - gap.first + 1;
      finding(fmt::format("{}: record {} is missing, and the log goes on with record {}", folder,
                          gap.first, gap.last + 1));
    }
    if (!opens_) finding(fmt::format("{}: the log does not begin with its opening", folder));

    if (progress_[source].head_ignored) return;
    if (!copy.head.has_value()) {
      return finding(fmt::format("{}: {}; the log ends with record {}",
                                 HeadName(place_, copy.head_generation),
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
  Position end_;
  std::vector<SeqRange> decision_runs_;  // among the records that were visited
  bool opens_ = true;                    // unless record 1 was read and is no opening
  struct {
    std::string name, bytes;
  } sound_chunk_;  // the last one that was read without a finding
  std::set<Candidate> queue_;
  std::vector<LogCopy> copies_;     // of each source
  std::vector<Progress> progress_;  // of each source
};

}  // namespace

bool StoreFailed(const absl::Status& status) {
  return !status.ok() && !absl::IsNotFound(status) && !absl::IsDataLoss(status) &&
         !absl::IsResourceExhausted(status) && !absl::IsOutOfRange(status);
}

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

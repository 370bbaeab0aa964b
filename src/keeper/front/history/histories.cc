#include "history/histories.h"

#include <algorithm>
#include <iterator>
#include <limits>
#include <thread>
#include <utility>
#include <vector>

#include "base/status.h"
#include "history/activity.h"
#include "maintenance/scratch.h"

namespace history {
namespace {

// A busy key has many changes in each segment, so a few may be enough.
constexpr size_t kFirstBatchHits = 8;
constexpr size_t kSegmentReaders = 4;
// Larger segments are read one at a time, to bound memory.
constexpr uint64_t kParallelSegmentBytesMax = uint64_t{8} << 20;

// Queries that can run at once and together give the result of `query`. One that reads snapshots
// comes last.
std::vector<restore::HistoryQuery> SplitHistoryQuery(const catalog::Inventory& inventory,
                                                     const restore::HistoryQuery& query) {
  if (!query.only.has_value()) return {query};
  const std::vector<catalog::Range>& only = *query.only;
  std::vector<catalog::Range> wanted;
  for (const catalog::Piece& piece : changes::ArchivedPieces(inventory, query.timeline)) {
    const catalog::Range range{piece.first, piece.last};
    if (!catalog::Covers(only, range)) continue;
    if (piece.segment->plain_bytes > kParallelSegmentBytesMax) return {query};
    wanted.push_back(range);
  }
  if (wanted.size() < kSegmentReaders) return {query};

  std::vector<restore::HistoryQuery> parts(kSegmentReaders + 1, query);
  for (size_t reader = 0; reader < parts.size(); ++reader) {
    std::vector<catalog::Range> share;
    if (reader < kSegmentReaders) {
      for (size_t i = reader; i < wanted.size(); i += kSegmentReaders) share.push_back(wanted[i]);
      parts[reader].snapshots_from = std::numeric_limits<int64_t>::max();
    }
    parts[reader].only = catalog::Merge(std::move(share));
  }
  return parts;
}

// Of two changes at one revision, that of `all` stays.
void MergeHistories(restore::Histories&& more, restore::Histories* all) {
  for (auto& [key, changes] : more) {
    std::vector<restore::Change>& merged = (*all)[key];
    merged.insert(merged.end(), std::make_move_iterator(changes.begin()),
                  std::make_move_iterator(changes.end()));
    std::ranges::stable_sort(merged, {}, &restore::Change::revision);
    const auto same = [](const auto& a, const auto& b) { return a.revision == b.revision; };
    merged.erase(std::unique(merged.begin(), merged.end(), same), merged.end());
  }
}

}  // namespace

absl::StatusOr<restore::Histories> LoadHistories(const Context& context, const Backups& backups,
                                                 restore::HistoryQuery query) {
  RETURN_IF_ERROR(NarrowByIndex(context, backups, &query));
  ASSIGN_OR_RETURN(const auto folder,
                   maintenance::ScratchFolder::Make(context.env, context.config.state_dir));
  RecordingFetcher fetcher(context, backups);
  const std::vector<restore::HistoryQuery> parts = SplitHistoryQuery(backups.inventory(), query);
  std::vector<absl::StatusOr<restore::Histories>> results(parts.size());
  const std::string dir = folder->path();
  const auto read = [&](size_t i) {
    results[i] = restore::HistoriesOf(context.env.files, context.env.clock, context.env.random,
                                      fetcher, backups.inventory(), parts[i], dir);
  };
  {
    std::vector<std::jthread> readers(parts.size() - 1);
    for (size_t i = 0; i < readers.size(); ++i) readers[i] = std::jthread(read, i);
    read(parts.size() - 1);
  }

  // A segment knows the time of a change better than a snapshot.
  restore::Histories histories;
  for (absl::StatusOr<restore::Histories>& result : results) {
    RETURN_IF_ERROR(result.status());
    MergeHistories(*std::move(result), &histories);
  }
  return histories;
}

absl::StatusOr<restore::Histories> LoadNewestHistories(const Context& context,
                                                       const Backups& backups,
                                                       restore::HistoryQuery query,
                                                       const std::string& key) {
  if (!IsWorthIndexing(backups, query.timeline)) return LoadHistories(context, backups, query);
  restore::Histories histories;
  std::vector<catalog::Range> hits;
  // Adds the changes from revision `first` up to those that are there already.
  const auto read_back_to = [&](int64_t first) -> absl::Status {
    query.only = catalog::Merge(std::exchange(hits, {}));
    query.snapshots_from = first;
    ASSIGN_OR_RETURN(restore::Histories older, LoadHistories(context, backups, query));
    for (auto& [name, changes] : older) {
      std::erase_if(changes,
                    [&](const restore::Change& change) { return change.revision < first; });
    }
    std::erase_if(older, [](const auto& history) { return history.second.empty(); });
    MergeHistories(std::move(older), &histories);
    query.last_revision = first - 1;
    return absl::OkStatus();
  };
  const auto found = [&] { return histories.contains(key) ? histories.at(key).size() : size_t{0}; };

  size_t hit_count = 0, batch = std::min(query.values_max, kFirstBatchHits);
  const std::vector<std::string> keys(query.keys.begin(), query.keys.end());
  const auto on_hit = [&](const catalog::Range& hit) -> absl::StatusOr<bool> {
    if (hit.first > query.last_revision) return true;
    ++hit_count;
    hits.push_back(hit);
    if (hits.size() < batch) return true;
    RETURN_IF_ERROR(read_back_to(hit.first));
    if (found() >= query.values_max) return false;
    // As many as the rest needs, at the rate so far.
    batch = (query.values_max - found()) * hit_count / std::max(found(), hit_count) + 1;
    return true;
  };
  RETURN_IF_ERROR(ForEachRangeWith(context, backups, query.timeline, keys, on_hit));
  if (found() < query.values_max) RETURN_IF_ERROR(read_back_to(0));
  return histories;
}

}  // namespace history

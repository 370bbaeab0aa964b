#include "restore/joins.h"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <utility>

#include "base/status.h"
#include "catalog/coverage.h"
#include "catalog/recordings.h"
#include "events/segment.h"
#include "events/state.h"
#include "mvcc/key_value.h"
#include "snapshot/records.h"
#include "snapshot/replay.h"

namespace restore {
namespace {

// One revision is not enough: two histories may delete the same key in it.
constexpr int64_t kRevisionsCompared = 8;

// Of a deletion only the key counts: a db and an event have other fields beside it.
uint64_t HashOfRow(bool tombstone, std::string_view key, std::string_view key_value) {
  const events::LiveRows::Change change = events::LiveRows::PutOf(key, key_value);
  return tombstone ? change.key : change.row_low;
}

// Of a revision's events, by their sub-revisions.
using ArchivedRows = std::multimap<int64_t, std::vector<uint64_t>>;

absl::Status AddRowsOf(std::string_view segment, ArchivedRows* archived) {
  const auto add = [&](const events::RevisionView& revision) {
    std::vector<uint64_t> rows;
    for (const events::EventView& event : revision.events) {
      std::string_view key;
      if (!mvcc::DecodeKey(event.key_value, &key))
        return absl::DataLossError("an event's key-value is malformed");
      rows.push_back(HashOfRow(event.tombstone, key, event.key_value));
    }
    archived->emplace(revision.revision, std::move(rows));
    return absl::OkStatus();
  };
  return events::ReadSegment(segment, add).status();
}

}  // namespace

std::vector<catalog::Object> SegmentsAtJoins(const catalog::Inventory& inventory,
                                             const catalog::RestorePoint& point) {
  std::vector<catalog::Object> found;
  const auto is_of_another = [&](const catalog::Piece& piece) {
    return piece.segment->writer != point.base->writer;
  };
  if (std::ranges::none_of(point.segments, is_of_another) ||
      point.segments.back().segment->run != 0)
    return found;

  const std::vector<catalog::Recording> all =
      catalog::RecordingsOf(catalog::PartsOf(inventory, point.timeline));
  const auto archive_of = [&](const catalog::Object& object, int64_t revision) {
    const auto one = std::ranges::find_if(all, [&](const catalog::Recording& run) {
      return !run.IsSnapshot() && run.front().writer == object.writer && run.first < revision &&
             revision <= run.last;
    });
    return one == all.end() ? nullptr : &*one;
  };
  const auto add = [&](const catalog::Recording* run, const catalog::Range& range) {
    if (run == nullptr) return;
    for (const catalog::Piece& piece : catalog::Cover(run->objects, range))
      found.push_back(*piece.segment);
  };
  // The last time that a keeper's unbroken archive is left speaks for the earlier ones.
  std::set<const catalog::Recording*> used_later;
  for (size_t i = point.segments.size(); i-- > 0;) {
    const catalog::Piece& piece = point.segments[i];
    const catalog::Object& before = i == 0 ? *point.base : *point.segments[i - 1].segment;
    const catalog::Recording* entered = archive_of(*piece.segment, piece.first);
    const catalog::Recording* left = archive_of(before, piece.first);
    if (entered == nullptr) continue;
    used_later.insert(entered);
    if (before.writer == piece.segment->writer || used_later.contains(left)) continue;
    add(entered, {piece.first - kRevisionsCompared, piece.first - 1});
    // The later keeper has too few, so the earlier one's archive is followed further.
    if (entered->first >= piece.first - kRevisionsCompared)
      add(left, {piece.first, std::min(piece.first + kRevisionsCompared - 1, point.revision)});
  }
  return found;
}

absl::StatusOr<int64_t> FirstContradiction(const bolt::ReadTx& db, repository::Fetcher& fetcher,
                                           const std::vector<catalog::Object>& segments) {
  ArchivedRows archived;
  for (const catalog::Object& segment : segments) {
    const absl::StatusOr<std::string> bytes = fetcher.FetchBytes(segment);
    const absl::Status read = bytes.ok() ? AddRowsOf(*bytes, &archived) : bytes.status();
    if (!read.ok())
      fetcher.Warn(fmt::format("the keepers' backups are not compared: {}", base::Message(read)));
  }
  if (archived.empty()) return 0;

  ASSIGN_OR_RETURN(const snapshot::Bounds bounds, snapshot::BoundsOf(db));
  std::map<int64_t, std::map<size_t, uint64_t>> stored;
  RETURN_IF_ERROR(snapshot::ForEachRecord(db, [&](const snapshot::KeyRecord& record) {
    const mvcc::Revision& at = record.revision.revision;
    if (archived.contains(at.main) && !record.value.empty()) {
      stored[at.main][static_cast<size_t>(at.sub)] =
          HashOfRow(record.revision.tombstone, record.user_key, record.value);
    }
    return absl::OkStatus();
  }));
  for (const auto& [revision, rows] : archived) {
    if (revision > bounds.revision) break;
    // Of a compacted revision, only some rows are left.
    if (revision > bounds.compact_revision && stored[revision].size() != rows.size())
      return revision;
    for (const auto& [sub, hash] : stored[revision]) {
      if (sub >= rows.size() || rows[sub] != hash) return revision;
    }
  }
  return 0;
}

}  // namespace restore

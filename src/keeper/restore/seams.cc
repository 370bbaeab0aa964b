#include "restore/seams.h"

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/status.h"
#include "catalog/coverage.h"
#include "catalog/windows.h"
#include "mvcc/key_value.h"

namespace restore {
namespace {

// A db and an event hold other fields beside the key of a deletion.
bool IsSame(const snapshot::Row& row, const events::EventView& event) {
  if (row.tombstone != event.tombstone) return false;
  if (!row.tombstone) return row.value == event.key_value;
  std::string_view stored, archived;
  return mvcc::DecodeKey(row.value, &stored) && mvcc::DecodeKey(event.key_value, &archived) &&
         stored == archived;
}

// Segments of the range that the reader of `like` can open, and that its keeper wrote.
std::vector<catalog::Piece> PiecesLike(const catalog::Object& like, const catalog::Parts& parts,
                                       const catalog::Range& range) {
  std::vector<const catalog::Object*> segments = parts.segments;
  std::erase_if(segments, [&](const catalog::Object* segment) {
    return segment->writer != like.writer || segment->recipients != like.recipients;
  });
  return catalog::Cover(segments, range);
}

}  // namespace

std::vector<catalog::Range> RunsOf(const catalog::Parts& parts, const std::string& writer) {
  std::vector<const catalog::Object*> segments = parts.segments;
  std::erase_if(segments, [&](const catalog::Object* one) { return *one->writer != writer; });
  return catalog::Archived(segments);
}

Overlaps OverlapsFor(const catalog::Inventory& inventory, const catalog::RestorePoint& point) {
  Overlaps overlaps;
  std::optional<catalog::Parts> parts;
  std::map<std::string, std::vector<catalog::Range>> runs;  // by writer
  std::map<std::string, int64_t> next_use;                  // of each writer's segments
  for (size_t i = point.segments.size(); i-- > 0;) {
    const auto& [after, first, last] = point.segments[i];
    const catalog::Object& before = i == 0 ? *point.base : *point.segments[i - 1].segment;
    next_use[after->writer] = first;
    const catalog::Range lacking{first - kRevisionsCompared, after->first_revision - 1};
    if (before.writer == after->writer || lacking.first > lacking.last) continue;

    if (!parts.has_value()) parts = catalog::PartsOf(inventory, point.timeline);
    if (const auto used = next_use.find(before.writer); used != next_use.end()) {
      if (!runs.contains(before.writer)) runs[before.writer] = RunsOf(*parts, before.writer);
      if (catalog::Covers(runs[before.writer], {first, used->second})) continue;
    }
    std::vector<catalog::Piece> pieces = PiecesLike(*after, *parts, lacking);
    if (pieces.empty() || pieces.front().first > lacking.first) {
      // The later keeper began here, so the earlier one's backups are followed further.
      int64_t next = first;
      const int64_t until = std::min(first + kRevisionsCompared - 1, point.revision);
      for (const catalog::Piece& piece : PiecesLike(before, *parts, {first, until})) {
        if (piece.first != next) break;
        pieces.push_back(piece);
        next = piece.last + 1;
      }
    }
    for (const catalog::Piece& piece : pieces) overlaps.emplace(i, *piece.segment);
  }
  return overlaps;
}

absl::StatusOr<bool> Agrees(const snapshot::Replay& db, const events::RevisionView& revision) {
  size_t rows = 0;
  bool same = true;
  RETURN_IF_ERROR(db.ForEachRowOf(revision.revision, [&](const snapshot::Row& row) {
    const auto sub = static_cast<size_t>(row.revision.sub);
    same = same && sub < revision.events.size() && IsSame(row, revision.events[sub]);
    ++rows;
  }));
  return same &&
         (rows == revision.events.size() || revision.revision <= db.bounds().compact_revision);
}

}  // namespace restore

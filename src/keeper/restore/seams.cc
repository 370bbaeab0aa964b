#include "restore/seams.h"

#include <algorithm>
#include <optional>
#include <set>
#include <string_view>

#include "base/status.h"
#include "catalog/windows.h"
#include "mvcc/key_value.h"

namespace restore {
namespace {

// A db and an event hold other fields beside the key of a deletion.
void AddRow(bool tombstone, std::string_view key_value, bool puts_only,
            capture::RowDigester* digester) {
  if (tombstone && puts_only) return;
  std::string_view key;
  digester->Add(tombstone, tombstone && mvcc::DecodeKey(key_value, &key) ? key : key_value);
}

capture::RowDigest DigestOf(const events::RevisionView& revision, bool puts_only) {
  capture::RowDigester digester;
  for (const events::EventView& event : revision.events)
    AddRow(event.tombstone, event.key_value, puts_only, &digester);
  return digester.Take();
}

// Null: that writer has none.
const catalog::Object* SegmentWith(const catalog::Parts& parts, std::string_view writer,
                                   int64_t revision) {
  const auto found = std::ranges::find_if(parts.segments, [&](const catalog::Object* segment) {
    return segment->first_revision <= revision && revision <= segment->last_revision &&
           *segment->writer == writer;
  });
  return found == parts.segments.end() ? nullptr : *found;
}

}  // namespace

Overlaps OverlapsFor(const catalog::Inventory& inventory, const catalog::RestorePoint& point) {
  Overlaps overlaps;
  std::optional<catalog::Parts> parts;
  std::set<std::string_view> later_writers;
  for (size_t i = point.segments.size(); i-- > 0;) {
    const auto& [after, first, last] = point.segments[i];
    const catalog::Object& before = i == 0 ? *point.base : *point.segments[i - 1].segment;
    later_writers.insert(*after->writer);
    if (later_writers.contains(*before.writer) || after->first_revision < first) continue;

    if (!parts.has_value()) parts = catalog::PartsOf(inventory, point.timeline);
    const catalog::Object* overlap = SegmentWith(*parts, *after->writer, first - 1);
    if (overlap == nullptr) overlap = SegmentWith(*parts, *before.writer, first);
    if (overlap != nullptr) overlaps.emplace(i, *overlap);
  }
  return overlaps;
}

absl::StatusOr<Edge> Edge::OfSnapshot(const catalog::Object& snapshot,
                                      const snapshot::Replay& replay) {
  Edge edge;
  edge.source_ = &snapshot;
  edge.revision_ = replay.bounds().revision;
  edge.puts_only_ = replay.bounds().compact_revision == edge.revision_;
  capture::RowDigester digester;
  RETURN_IF_ERROR(replay.ForEachNewestRow([&](const snapshot::Row& row) {
    AddRow(row.tombstone, row.value, edge.puts_only_, &digester);
  }));
  edge.digest_ = digester.Take();
  return edge;
}

Edge Edge::OfSegment(const catalog::Object& segment, const events::RevisionView& revision) {
  Edge edge;
  edge.source_ = &segment;
  edge.revision_ = revision.revision;
  edge.digest_ = DigestOf(revision, /*puts_only=*/false);
  return edge;
}

bool Edge::IsContradictedBy(const catalog::Object& segment,
                            const events::RevisionView& revision) const {
  return revision.revision == revision_ && *segment.writer != *source_->writer &&
         DigestOf(revision, puts_only_) != digest_;
}

}  // namespace restore

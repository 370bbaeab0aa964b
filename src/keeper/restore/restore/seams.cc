#include "restore/seams.h"

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/status.h"
#include "catalog/coverage.h"
#include "catalog/reach.h"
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

// What each keeper has archived without a gap. After a gap it could compare nothing, so it may have
// gone on with another history.
class Runs {
 public:
  explicit Runs(catalog::Parts parts) : parts_(std::move(parts)) {}

  // The run of that keeper that holds `revision`; none: it lacks that.
  std::optional<catalog::Range> Around(const catalog::Object& of, int64_t revision) {
    const auto [runs, is_new] = by_writer_.try_emplace(of.writer);
    const auto is_own = [&](const catalog::Object& one) { return one.writer == of.writer; };
    if (is_new) runs->second = catalog::Archived(catalog::Only(parts_, is_own).segments);
    const auto run = std::ranges::lower_bound(runs->second, revision, {}, &catalog::Range::last);
    return run != runs->second.end() && run->first <= revision ? std::optional(*run) : std::nullopt;
  }

  // That keeper's segments of a range, as far as the reader of `like` can open them.
  std::vector<catalog::Piece> PiecesLike(const catalog::Object& like,
                                         const catalog::Range& range) const {
    const auto is_alike = [&](const catalog::Object& one) {
      return one.writer == like.writer && one.recipients == like.recipients;
    };
    return catalog::Cover(catalog::Only(parts_, is_alike).segments, range);
  }

 private:
  const catalog::Parts parts_;
  std::map<std::string, std::vector<catalog::Range>> by_writer_;
};

}  // namespace

Overlaps OverlapsFor(const catalog::Inventory& inventory, const catalog::RestorePoint& point) {
  Overlaps overlaps;
  std::optional<Runs> runs;
  std::map<std::string, int64_t> next_use;  // of each keeper's segments
  for (size_t i = point.segments.size(); i-- > 0;) {
    const auto& [after, first, last] = point.segments[i];
    const catalog::Object& before = i == 0 ? *point.base : *point.segments[i - 1].segment;
    next_use[after->writer] = first;
    const int64_t wanted_from = first - kRevisionsCompared;
    if (before.writer == after->writer || after->first_revision <= wanted_from) continue;

    if (!runs.has_value()) runs.emplace(catalog::PartsOf(inventory, point.timeline));
    const std::optional<catalog::Range> goes_on = runs->Around(before, first);
    const auto used = next_use.find(before.writer);
    if (goes_on.has_value() && used != next_use.end() && used->second <= goes_on->last) continue;

    const auto add = [&](const catalog::Object& like, const catalog::Range& range) {
      const std::vector<catalog::Piece> pieces = runs->PiecesLike(like, range);
      for (const catalog::Piece& piece : pieces) overlaps.emplace(i, *piece.segment);
      return !pieces.empty() && pieces.front().first == wanted_from;
    };
    const int64_t began = runs->Around(*after, first).value_or(catalog::Range{first, last}).first;
    if (add(*after, {std::max(began, wanted_from), after->first_revision - 1})) continue;
    // The later keeper has too few, so the earlier one's backups are followed further.
    if (goes_on.has_value())
      add(before,
          {first, std::min({first + kRevisionsCompared - 1, goes_on->last, point.revision})});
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

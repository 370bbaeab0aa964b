#include "restore/states.h"

#include <algorithm>
#include <set>
#include <utility>

#include "base/status.h"
#include "catalog/coverage.h"
#include "events/segment.h"

namespace restore {
namespace {

using catalog::Recording;
using catalog::StatesDiffer;

// Follows runs backwards until a snapshot fits.
class Tracer {
 public:
  Tracer(RecordedStates& states, const catalog::Parts& parts, catalog::RestorePoint* point)
      : states_(states), recordings_(catalog::RecordingsOf(parts)), point_(*point) {}

  bool Reach(int64_t revision, uint64_t state, uint64_t only_run) {
    std::vector<const Recording*> without_digest;  // they may be of any history
    for (const Recording& one : recordings_) {
      if (!one.Spans(revision) || (only_run != 0 && one.front().run != only_run)) continue;
      if (one.IsSnapshot()) {
        if (StatesDiffer(one.front().state, state)) continue;
        point_.base = &one.front();
        return true;
      }
      if (revision == one.first) continue;
      if (const uint64_t recorded = states_.At(one, revision); recorded == 0) {
        without_digest.push_back(&one);
      } else if (!StatesDiffer(recorded, state) && ReachBy(one, revision)) {
        return true;
      }
    }
    return std::ranges::any_of(without_digest,
                               [&](const Recording* run) { return ReachBy(*run, revision); });
  }

 private:
  bool ReachBy(const Recording& run, int64_t revision) {
    if (!tried_.emplace(&run, revision).second) return false;
    const auto fits = [&](const Recording& one) {
      return one.IsSnapshot() && run.first <= one.last && one.last < revision &&
             !StatesDiffer(one.front().state, states_.At(run, one.last));
    };
    int64_t from = run.first;
    if (const auto base = std::find_if(recordings_.rbegin(), recordings_.rend(), fits);
        base != recordings_.rend()) {
      point_.base = &base->front();
      from = base->last;
    } else if (!Reach(from, states_.At(run, from), 0)) {
      return false;
    }
    const std::vector<catalog::Piece> pieces = catalog::Cover(run.objects, {from + 1, revision});
    point_.segments.insert(point_.segments.end(), pieces.begin(), pieces.end());
    return true;
  }

  RecordedStates& states_;
  const std::vector<Recording> recordings_;
  catalog::RestorePoint& point_;
  std::set<std::pair<const Recording*, int64_t>> tried_;
};

absl::StatusOr<std::vector<RecordedStates::Revision>> ReadRevisions(
    repository::Fetcher& fetcher, const catalog::Object& segment) {
  ASSIGN_OR_RETURN(const std::string bytes, fetcher.FetchBytes(segment));
  std::vector<RecordedStates::Revision> revisions;
  const auto add = [&](const events::RevisionView& one) {
    revisions.push_back({one.state, {one.seen_from, one.seen_to}});
    return absl::OkStatus();
  };
  ASSIGN_OR_RETURN(const events::SegmentFacts facts, events::ReadSegment(bytes, add));
  if (facts.header.first_revision != segment.first_revision ||
      std::ssize(revisions) != segment.last_revision - segment.first_revision + 1) {
    return absl::DataLossError(segment.name + ": it is not the segment that the log speaks of");
  }
  return revisions;
}

}  // namespace

bool RecordedStates::IsInside(const catalog::Object& object, int64_t revision) const {
  return object.kind == catalog::Kind::kSegment && object.state != 0 &&
         revision >= object.first_revision &&
         catalog::StateInCatalog(inventory_, object, revision) == 0;
}

uint64_t RecordedStates::At(const Recording& recording, int64_t revision) {
  if (!recording.Spans(revision)) return 0;
  const catalog::Object& object = recording.ObjectOf(revision);
  // The run may have read the member just after this segment had left.
  if (catalog::AwaitsProof(object) && revision == object.last_revision && revision < recording.last)
    return catalog::StateInCatalog(inventory_, recording.ObjectOf(revision + 1), revision);
  if (!IsInside(object, revision)) return catalog::StateInCatalog(inventory_, object, revision);
  const auto& inside = Inside(object);
  return inside.ok() ? (*inside)[static_cast<size_t>(revision - object.first_revision)].state : 0;
}

void RecordedStates::Expect(const Recording& recording, int64_t revision) {
  const catalog::Object& object = recording.ObjectOf(revision);
  if (IsInside(object, revision) && !fetched_.contains(object.name)) fetcher_.Expect(object);
}

const absl::StatusOr<std::vector<RecordedStates::Revision>>& RecordedStates::Inside(
    const catalog::Object& segment) {
  const auto known = fetched_.find(segment.name);
  if (known != fetched_.end()) return known->second;
  return fetched_.emplace(segment.name, ReadRevisions(fetcher_, segment)).first->second;
}

std::optional<catalog::RestorePoint> RecordedStates::Trace(const catalog::Timeline& timeline,
                                                           int64_t revision, uint64_t state,
                                                           uint64_t last_run) {
  catalog::RestorePoint point{.timeline = timeline, .revision = revision};
  if (Tracer(*this, catalog::PartsOf(inventory_, timeline), &point)
          .Reach(revision, state, last_run))
    return point;
  if (last_run != 0) return std::nullopt;

  // A run that turned out to be of a new history is followed by the next timeline's snapshot.
  for (const catalog::Object& one : inventory_.objects) {
    if (one.kind != catalog::Kind::kFull || !catalog::Usable(one) ||
        revision < one.compact_revision || one.last_revision < revision ||
        (one.last_revision == revision && StatesDiffer(one.state, state))) {
      continue;
    }
    if (point.base == nullptr || one.last_revision < point.base->last_revision) point.base = &one;
  }
  return point.base != nullptr ? std::optional(point) : std::nullopt;
}

}  // namespace restore

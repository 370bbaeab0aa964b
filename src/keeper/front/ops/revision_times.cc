#include "ops/revision_times.h"

#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <variant>

#include "base/status.h"
#include "catalog/timetable.h"
#include "events/segment.h"
#include "ops/readable_point.h"

namespace ops {
namespace {

// Of a damaged block, only the segment in which `time` lies is needed: the index dates the others.
absl::StatusOr<std::string> FetchSegmentAt(repository::Fetcher& fetcher, const Backups& backups,
                                           const catalog::Object& segment, catalog::Time time) {
  absl::StatusOr<std::string> bytes = fetcher.FetchBytes(segment);
  if (!absl::IsDataLoss(bytes.status()) || !segment.IsBlock()) return bytes;
  ledger::Catalog opened{.inventory = {.objects = {segment}}, .trusted = backups.catalog().trusted};
  if (!fetcher.OpenBlock(segment.name, &opened).ok()) return bytes;
  const catalog::Object* needed = &opened.inventory.objects.front();
  for (const catalog::Object& part : opened.inventory.objects) {
    if (part.first_seen.to <= time) needed = &part;
  }
  return fetcher.FetchBytes(*needed);
}

// What a segment says of a time, and of its revisions up to a given one. 0: none.
struct Dating {
  int64_t certainly = 0;  // the newest that was there at the time
  int64_t possibly = 0;
  int64_t last_read = 0;
  catalog::Time later{0};  // how long after the time the given one was not there yet
};

absl::StatusOr<Dating> DateBy(const absl::StatusOr<std::string>& segment, int64_t up_to,
                              catalog::Time time) {
  RETURN_IF_ERROR(segment.status());
  Dating dating;
  const auto visit = [&](const events::RevisionView& one) {
    if (one.revision > up_to) return absl::OkStatus();
    dating.last_read = one.revision;
    if (one.seen_to <= time) dating.certainly = one.revision;
    if (one.seen_from <= time) dating.possibly = one.revision;
    if (one.revision == up_to) dating.later = one.seen_from - time;
    return absl::OkStatus();
  };
  RETURN_IF_ERROR(events::ReadSegment(*segment, visit).status());
  return dating;
}

}  // namespace

absl::StatusOr<catalog::Found> RefineByTime(const Context& context, const Backups& backups,
                                            const catalog::RestorePoint& coarse,
                                            const catalog::Piece& piece, catalog::Time time) {
  RecordingFetcher fetcher(context, backups);
  ASSIGN_OR_RETURN(
      const Dating dating,
      DateBy(FetchSegmentAt(fetcher, backups, *piece.segment, time), piece.last, time));
  // The segment cannot tell of the revisions after it.
  const bool open_ended = coarse.possibly > piece.last ||
                          (dating.last_read < piece.last && dating.possibly == dating.last_read);
  const int64_t possibly = open_ended ? coarse.possibly : dating.possibly;

  absl::StatusOr<catalog::Found> found = catalog::Found(coarse);
  if (dating.certainly > coarse.revision)
    found = catalog::Find(backups.inventory(), dating.certainly, coarse.timeline, time);
  if (!found.ok()) return WithExit(kGap, found.status());
  if (auto* fine = std::get_if<catalog::RestorePoint>(&*found)) {
    fine->possibly = std::max(possibly, fine->revision);
    fine->shown_twice = coarse.shown_twice;
  }
  return found;
}

absl::StatusOr<catalog::Found> CheckByOtherClocks(const Context& context, const Backups& backups,
                                                  const catalog::RestorePoint& point,
                                                  catalog::Time time, catalog::Time* differ_by) {
  RecordingFetcher fetcher(context, backups);
  int64_t earliest = point.revision;
  for (const Witness& witness : WitnessesOf(backups, point, time)) {
    const absl::StatusOr<Dating> dating =
        DateBy(fetcher.FetchBytes(*witness.of_revision), point.revision, time);
    if (!dating.ok()) {
      context.messages.Warn(
          fmt::format("the keepers' clocks were not compared: {}", base::Message(dating.status())));
      continue;
    }
    if (dating->later <= catalog::kClocksApart || dating->later > catalog::kWriterSkewMax) continue;
    ASSIGN_OR_RETURN(const Dating then,
                     DateBy(fetcher.FetchBytes(*witness.of_time), point.revision, time));
    earliest = std::min(earliest, std::max(then.certainly, witness.of_time->first_revision - 1));
    *differ_by = std::max(*differ_by, dating->later);
  }
  if (earliest == point.revision) return catalog::Found(point);
  return catalog::Find(backups.inventory(), earliest, point.timeline, time);
}

}  // namespace ops

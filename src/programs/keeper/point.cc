// From what a user asks for to a restore point.
#include <fmt/format.h>

#include <algorithm>

#include "base/status.h"
#include "commands.h"
#include "events/segment.h"
#include "restore/fetch.h"

namespace keeper {
namespace {

std::string HoleText(const catalog::InHole& hole) {
  std::string text = fmt::format("revision {} lies in a hole ({}–{}: {}).", hole.revision,
                                 hole.hole.first_revision, hole.hole.last_revision, hole.hole.why);
  const auto near = [](const catalog::InHole::Neighbour& n) {
    return fmt::format("{} ({})", n.revision, MomentText(n.time));
  };
  if (hole.below.has_value() || hole.above.has_value()) {
    text += "\n  nearest restorable: ";
    if (hole.below.has_value()) text += near(*hole.below);
    if (hole.below.has_value() && hole.above.has_value()) text += " or ";
    if (hole.above.has_value()) text += near(*hole.above);
  }
  return text;
}

// The newest revisions of a piece that were surely there at a time, and that may have been; 0:
// none.
struct NewestAt {
  int64_t surely = 0;
  int64_t possibly = 0;
};
absl::StatusOr<NewestAt> NewestBy(const Session& session, const Known& known,
                                  const catalog::Piece& piece, catalog::Time time) {
  restore::Fetcher fetcher = FetcherOf(session, known);
  ASSIGN_OR_RETURN(const std::string bytes, fetcher.FetchBytes(*piece.segment));
  NewestAt newest;
  RETURN_IF_ERROR(events::ReadSegment(bytes, [&](const events::RevisionView& revision) {
                    if (revision.revision > piece.last) return absl::OkStatus();
                    if (revision.seen_to <= time) newest.surely = revision.revision;
                    if (revision.seen_from <= time) newest.possibly = revision.revision;
                    return absl::OkStatus();
                  }).status());
  return newest;
}

}  // namespace

int FindPoint(const Session& session, const Known& known, const catalog::Target& target,
              std::optional<catalog::Timeline> timeline, catalog::RestorePoint* point) {
  const catalog::Inventory& inventory = known.catalog.inventory;
  auto found = catalog::Find(inventory, target, timeline);
  const auto* time = std::get_if<catalog::Time>(&target);
  const auto* coarse = found.ok() ? std::get_if<catalog::RestorePoint>(&*found) : nullptr;
  if (time != nullptr && coarse != nullptr && coarse->refine.has_value() &&
      (coarse->refine->segment->recipients.empty() || !known.keys.identities.empty())) {
    const auto newest = NewestBy(session, known, *coarse->refine, *time);
    if (!newest.ok()) return Fail(newest.status());
    // What lies behind the segment, it does not tell.
    const int64_t possibly =
        coarse->possibly > coarse->refine->last ? coarse->possibly : newest->possibly;
    const bool shown_twice = coarse->shown_twice;
    if (newest->surely > coarse->revision) {
      found = catalog::Find(inventory, newest->surely, coarse->timeline);
    }
    if (auto* fine = found.ok() ? std::get_if<catalog::RestorePoint>(&*found) : nullptr;
        fine != nullptr) {
      fine->possibly = std::max(possibly, fine->revision);
      fine->shown_twice = shown_twice;
    }
  }
  if (!found.ok()) return Fail(kHole, base::Message(found.status()));
  if (const auto* hole = std::get_if<catalog::InHole>(&*found)) return Fail(kHole, HoleText(*hole));
  *point = std::get<catalog::RestorePoint>(*found);
  return kOk;
}

int FindPoint(const Session& session, const Known& known, std::string_view flag,
              const std::string& text, catalog::RestorePoint* point) {
  const auto target = ParseTarget(text, session.env.clock.Wall());
  if (!target.ok()) {
    return Fail(kUsage, fmt::format("{}{}{}", flag, flag.empty() ? "" : " ",
                                    base::Message(target.status())));
  }
  return FindPoint(session, known, *target, std::nullopt, point);
}

}  // namespace keeper

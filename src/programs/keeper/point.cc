// From what a user asks for to a restore point.
#include "point.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

#include "agent/history.h"
#include "agent/monitor.h"
#include "base/status.h"
#include "catalog/coverage.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "commands.h"
#include "events/segment.h"
#include "repository/fetch.h"
#include "source.h"
#include "text/escape.h"

namespace keeper {
namespace {

std::string HoleText(const catalog::InHole& hole) {
  std::string message =
      fmt::format("revision {} lies in a hole ({}–{}: {}).", hole.revision,
                  hole.hole.first_revision, hole.hole.last_revision, hole.hole.why);
  const auto near = [](const catalog::InHole::Neighbour& n) {
    return fmt::format("{} ({})", n.revision, MomentText(n.time));
  };
  if (hole.below.has_value() || hole.above.has_value()) {
    message += "\n  nearest restorable: ";
    if (hole.below.has_value()) message += near(*hole.below);
    if (hole.below.has_value() && hole.above.has_value()) message += " or ";
    if (hole.above.has_value()) message += near(*hole.above);
  }
  return message;
}

// The newest revisions of a piece that were surely there at a time, and that may have been; 0:
// none.
struct NewestAt {
  int64_t surely = 0;
  int64_t possibly = 0;
};
absl::StatusOr<NewestAt> NewestBy(const Session& session, const Known& known,
                                  const catalog::Piece& piece, catalog::Time time) {
  repository::Fetcher fetcher = FetcherOf(session, known);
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

// The command that runs, with another point. Where it takes none by flags, a restore.
std::string CommandWith(const Session& session, const catalog::GoodPoint& point) {
  const engramctl::FlagSet& flags = *session.invocation->flags;
  const std::string point_flag = flags.Find("to") != nullptr ? "to" : "at";
  if (flags.Find(point_flag) == nullptr || flags.Find(kTimelineFlag.name) == nullptr) {
    return RestoreCommandFor(session, point);
  }
  const std::vector<std::string>& arguments = session.invocation->arguments;
  const auto dashes = std::find(arguments.begin(), arguments.end(), "--");
  std::string command = "engram-keeper";
  for (auto word = arguments.begin(); word != dashes; ++word) {
    if (*word == "--" + point_flag && word + 1 != dashes) {
      ++word;
    } else if (!word->starts_with("--" + point_flag + "=")) {
      command += " " + text::ShellQuote(*word);
    }
  }
  command +=
      fmt::format(" --timeline {} --{} {}", point.timeline.Name(), point_flag, point.revision);
  for (auto word = dashes; word != arguments.end(); ++word)
    command += " " + text::ShellQuote(*word);
  return command;
}

int RefuseLatest(const Session& session, const catalog::Alarm& alarm) {
  std::string message =
      fmt::format("refusing `latest`: {}. If that was intended, run `engram-keeper accept {}`. ",
                  text::Escape(alarm.why), session.cluster->name);
  message +=
      alarm.last_good.has_value()
          ? fmt::format("The last good point is revision {} ({}):\n  {}", alarm.last_good->revision,
                        MomentText(alarm.last_good->time), CommandWith(session, *alarm.last_good))
          : "No earlier point is known to be good; `windows` shows what can be restored";
  return Fail(kUnproven, message);
}

// The newest restorable revision, if the cluster shows that it is still its newest. The stores
// alone cannot tell that for a time after the keeper last wrote to them.
std::optional<int64_t> UnchangedRevision(const Session& session,
                                         const catalog::Inventory& inventory,
                                         const catalog::Timeline& current) {
  const std::vector<catalog::Window> windows = catalog::FindWindows(inventory, current).windows;
  if (windows.empty()) return std::nullopt;
  std::unique_ptr<capture::Cluster> opened;
  const auto now = agent::AskCluster(session.env, *session.cluster, &opened);
  const bool unchanged =
      now.ok() && now->quorum && now->revision == windows.back().last_revision &&
      capture::WhyAnotherHistory(agent::MarkOf(inventory, current), *now).empty();
  return unchanged ? std::optional(now->revision) : std::nullopt;
}

absl::StatusOr<catalog::Found> FindAtTime(const Session& session,
                                          const catalog::Inventory& inventory, catalog::Time time,
                                          const std::optional<catalog::Timeline>& timeline) {
  auto found = catalog::Find(inventory, time, timeline);
  if (!absl::IsOutOfRange(found.status())) return found;
  const catalog::Timeline current = catalog::TimelinesOf(inventory).back();
  const std::optional<catalog::Time> end = catalog::Timetable(inventory, current).end();
  if (timeline.value_or(current) != current || !end.has_value() || time <= *end ||
      time > session.env.clock.Wall()) {
    return found;
  }
  if (const std::optional<int64_t> revision = UnchangedRevision(session, inventory, current)) {
    return catalog::Find(inventory, *revision, current);
  }
  return base::MakeStatus(absl::StatusCode::kOutOfRange,
                          "{}, and the cluster has changed since or does not answer; `latest` is "
                          "the newest restore point",
                          base::Message(found.status()));
}

// A revision that the current timeline lacks is taken from the only earlier one that has it, unless
// the current one may still come to have it.
absl::StatusOr<catalog::Found> FindInAnyTimeline(const catalog::Inventory& inventory,
                                                 int64_t revision) {
  auto found = catalog::Find(inventory, revision);
  if (found.ok()) return found;
  const std::vector<catalog::TimelineWindows> all = catalog::FindWindows(inventory);
  std::vector<catalog::Timeline> holders;
  std::vector<std::string> choices;
  for (const catalog::TimelineWindows& timeline : all) {
    for (const catalog::Window& window : timeline.windows) {
      if (revision < window.first_revision || revision > window.last_revision) continue;
      holders.push_back(timeline.timeline);
      choices.push_back("--timeline " + timeline.timeline.Name());
    }
  }
  if (holders.empty()) return found;
  const bool before_current =
      all.back().windows.empty() || revision < all.back().windows.front().first_revision;
  if (holders.size() == 1 && (before_current || catalog::FindAlarm(inventory).has_value())) {
    Warn(fmt::format("revision {} is taken from the earlier timeline {}", revision,
                     holders.front().Name()));
    return catalog::Find(inventory, revision, holders.front());
  }
  return base::MakeStatus(found.status().code(), "{}; an earlier timeline has it: add {}",
                          base::Message(found.status()), fmt::join(choices, " or "));
}

absl::StatusOr<catalog::Found> FindTarget(const Session& session,
                                          const catalog::Inventory& inventory,
                                          const catalog::Target& target,
                                          const std::optional<catalog::Timeline>& timeline) {
  if (const auto* time = std::get_if<catalog::Time>(&target)) {
    return FindAtTime(session, inventory, *time, timeline);
  }
  if (const auto* revision = std::get_if<int64_t>(&target); revision != nullptr && !timeline) {
    return FindInAnyTimeline(inventory, *revision);
  }
  return catalog::Find(inventory, target, timeline);
}

// The exit status for a target that cannot be restored: whether only damage is in its way.
int ExitStatusFor(catalog::Inventory inventory, const catalog::Target& target,
                  const std::optional<catalog::Timeline>& timeline) {
  for (catalog::Object& object : inventory.objects) {
    if (object.damaged.empty()) continue;
    object.stores = object.damaged;
    object.damaged.clear();
  }
  const auto intact = catalog::Find(inventory, target, timeline);
  return intact.ok() && std::holds_alternative<catalog::RestorePoint>(*intact) ? kDamaged : kHole;
}

void WarnOfDoubts(const catalog::Inventory& inventory, const catalog::RestorePoint& point) {
  const std::string why = catalog::WhySuspect(inventory, point.timeline, point.revision);
  if (!why.empty()) {
    Warn(fmt::format("revision {} of timeline {} may not be what you want: {}", point.revision,
                     point.timeline.Name(), text::Escape(why)));
  }
  const auto passed_over = [&](const catalog::Object& o) {
    return o.kind == catalog::Kind::kFull && o.timeline == point.timeline && !o.pruned &&
           !o.damaged.empty() && !catalog::Usable(o) && o.last_revision <= point.revision &&
           o.last_seen.to > point.base->last_seen.to;
  };
  if (std::any_of(inventory.objects.begin(), inventory.objects.end(), passed_over)) {
    Warn(fmt::format("a later snapshot is damaged: users and roles are as of {}",
                     MomentText(point.base->last_seen.to)));
  }
  if (catalog::TakenWithoutQuorum(*point.base) && point.revision == point.base->last_revision) {
    Warn("this snapshot was taken without a quorum: other members may have had later writes");
  }
}

}  // namespace

int TimelineFlag(const Session& session, std::optional<catalog::Timeline>* timeline) {
  const engramctl::FlagSet& flags = *session.invocation->flags;
  if (flags.Find(kTimelineFlag.name) == nullptr) return kOk;
  const std::string& name = flags.String(kTimelineFlag.name);
  if (name.empty()) return kOk;
  *timeline = catalog::Timeline::Parse(name);
  if (timeline->has_value()) return kOk;
  return Fail(kUsage, fmt::format("--timeline {}: not the name of a timeline; `windows` shows them",
                                  text::Escape(name)));
}

std::string RestoreCommandFor(const Session& session, const catalog::GoodPoint& point) {
  std::string command = "engram-keeper restore " + text::ShellQuote(session.cluster->name);
  // Those that say where the backups are, and whom to trust.
  for (const std::string& word : SourceFlags(*session.invocation)) {
    command += " " + text::ShellQuote(word);
  }
  const std::string directory = fmt::format("{}-{}", session.cluster->name, point.revision);
  return fmt::format("{} --timeline {} --to {} --data-dir {}", command, point.timeline.Name(),
                     point.revision, text::ShellQuote(directory));
}

int FindPoint(const Session& session, const Known& known, const catalog::Target& target,
              std::optional<catalog::Timeline> timeline, catalog::RestorePoint* point) {
  const catalog::Inventory& inventory = known.catalog.inventory;
  if (!timeline.has_value()) {
    if (const int read = TimelineFlag(session, &timeline); read != kOk) return read;
  }
  if (std::holds_alternative<catalog::Latest>(target) && !timeline.has_value()) {
    if (const auto alarm = catalog::FindAlarm(inventory)) return RefuseLatest(session, *alarm);
  }
  auto found = FindTarget(session, inventory, target, timeline);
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
  if (!found.ok() || std::holds_alternative<catalog::InHole>(*found)) {
    return Fail(ExitStatusFor(inventory, target, timeline),
                found.ok() ? HoleText(std::get<catalog::InHole>(*found))
                           : std::string(base::Message(found.status())));
  }
  *point = std::get<catalog::RestorePoint>(*found);
  WarnOfDoubts(inventory, *point);
  return kOk;
}

int FindPoint(const Session& session, const Known& known, std::string_view flag,
              const std::string& typed, catalog::RestorePoint* point) {
  const auto target = ParseTarget(typed, session.env.clock.Wall());
  if (!target.ok()) {
    return Fail(kUsage, fmt::format("{}{}{}", flag, flag.empty() ? "" : " ",
                                    base::Message(target.status())));
  }
  return FindPoint(session, known, *target, std::nullopt, point);
}

}  // namespace keeper

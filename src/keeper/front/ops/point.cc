#include "ops/point.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <memory>
#include <variant>
#include <vector>

#include "agent/evidence.h"
#include "agent/history.h"
#include "base/status.h"
#include "base/time_text.h"
#include "catalog/coverage.h"
#include "catalog/damage.h"
#include "catalog/recordings.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "config/units.h"
#include "ops/command_target.h"
#include "ops/forks.h"
#include "ops/live_state.h"
#include "ops/readable_point.h"
#include "ops/revision_times.h"
#include "ops/spooled.h"
#include "ops/survey.h"
#include "restore/build.h"
#include "text/escape.h"
#include "text/format.h"
#include "text/times.h"

namespace ops {
namespace {

// Of REVISION@DIGEST; 0 if it is not of that form.
uint64_t TypedState(const std::string& typed) {
  return text::ParseNamedRevision(typed)
      .value_or(std::nullopt)
      .value_or(text::NamedRevision())
      .digest;
}

absl::StatusOr<catalog::Target> ParseTargetText(const Context& context, const std::string& typed) {
  if (typed == "latest") return catalog::Target(catalog::Latest{});
  ASSIGN_OR_RETURN(const auto named, text::ParseNamedRevision(typed));
  if (named.has_value()) return catalog::Target(named->revision);
  ASSIGN_OR_RETURN(const catalog::Time time, text::ParseLocalTime(typed, context.env.clock.Wall()));
  // A wrong zone or day must show before anything is restored.
  if (typed != "now" && !base::ParseRfc3339(typed).has_value()) {
    context.messages.Note(fmt::format("\"{}\" is {}", text::Escape(typed),
                                      text::TimeWithZone(time, text::LocalOffset)));
  }
  return catalog::Target(time);
}

std::string InGapText(const catalog::Inventory& inventory, const catalog::InHole& gap,
                      const catalog::Target& target) {
  const auto* const time = std::get_if<catalog::Time>(&target);
  std::string message = fmt::format(
      "{} is in a gap ({}{}–{}: {}).",
      time != nullptr ? text::TimeText(*time) : fmt::format("revision {}", gap.revision),
      time != nullptr ? "revisions " : "", gap.hole.first_revision, gap.hole.last_revision,
      gap.hole.why);
  std::vector<std::string> nearest;
  for (const auto& neighbour : {gap.below, gap.above}) {
    if (!neighbour.has_value()) continue;
    nearest.push_back(fmt::format("revision {}", neighbour->revision));
    // The gap may have begun by the time that the revision before it was seen.
    const auto found = catalog::Find(inventory, neighbour->time, gap.timeline);
    if (found.ok() && std::holds_alternative<catalog::RestorePoint>(*found)) {
      nearest.back() += fmt::format(" ({})", base::Rfc3339(neighbour->time));
    }
  }
  if (!nearest.empty())
    message += fmt::format("\n  nearest restorable: {}", fmt::join(nearest, " or "));
  return message;
}

absl::Status RefuseLatest(const Context& context, const catalog::Alarm& alarm) {
  std::string message = fmt::format("refusing `latest`: {}. If that was intended, run `{}`. ",
                                    text::Escape(alarm.why), ConfiguredCommand(context, "accept"));
  if (const auto& good = alarm.last_good; good.has_value()) {
    message += fmt::format("The last good point is revision {} ({}):\n  {}", good->revision,
                           text::TimeText(good->time), CommandFor(context, *good));
  } else {
    message += "No earlier point is known to be good; `windows` shows what can be restored";
  }
  return Failure(kUnproven, message);
}

// A rehearsal's copy that cannot reach production begins a timeline as a recovery does, and stays
// the current one until production's next snapshot.
absl::Status RefuseLatestOfCopy(const Context& context, const catalog::Inventory& inventory) {
  const std::vector<catalog::Timeline>& timelines = inventory.timelines;
  if (timelines.size() < 2 || context.cluster.endpoints.empty()) return absl::OkStatus();
  const std::optional<capture::HistoryMark> live = LiveMembers(context).cluster;
  if (!live || !live->quorum || timelines.back().cluster_id == live->cluster_id)
    return absl::OkStatus();
  // A wiped member's timeline has the same cluster id, and may lie in between.
  const auto own = std::find_if(timelines.rbegin(), timelines.rend(), [&](const auto& timeline) {
    return timeline.cluster_id == live->cluster_id &&
           live->revision >= agent::MarkOf(inventory, timeline).revision;
  });
  if (own == timelines.rend()) return absl::OkStatus();
  return Failure(
      kUnproven,
      fmt::format("refusing `latest`: the newest timeline is of another cluster than the running "
                  "one; run `{}`, or add --timeline {} for the running "
                  "cluster or --timeline {} for the other",
                  ConfiguredCommand(context, "backup"), own->Name(), timelines.back().Name()));
}

// The newest restorable revision, if the cluster confirms that it is still its newest. The stores
// alone cannot tell that for a time after the keeper last wrote to them.
std::optional<int64_t> UnchangedRevision(const Context& context,
                                         const catalog::Inventory& inventory,
                                         const catalog::Timeline& current) {
  const std::vector<catalog::Window> windows = catalog::FindWindows(inventory, current).windows;
  if (windows.empty()) return std::nullopt;
  std::unique_ptr<capture::Cluster> opened;
  const capture::HistoryMark mark = agent::MarkOf(inventory, current);
  const auto now = agent::AskCluster(context.env, context.cluster, {.accepted = mark}, &opened);
  const bool unchanged = now.ok() && now->quorum && now->revision == windows.back().last_revision &&
                         capture::WhyAnotherHistory(mark, *now).empty() &&
                         HasBackedUpState(context, inventory, current, now->revision);
  return unchanged ? std::optional(now->revision) : std::nullopt;
}

absl::StatusOr<catalog::Found> FindAtTime(const Context& context,
                                          const catalog::Inventory& inventory, catalog::Time time,
                                          const std::optional<catalog::Timeline>& timeline) {
  auto found = catalog::Find(inventory, time, timeline);
  if (!absl::IsOutOfRange(found.status())) return found;
  const catalog::Timeline current = catalog::TimelinesOf(inventory).back();
  const std::optional<catalog::Time> end = catalog::Timetable(inventory, current).end();
  if (timeline.value_or(current) != current || !end.has_value() || time <= *end ||
      time > context.env.clock.Wall()) {
    return found;
  }
  if (const std::optional<int64_t> revision = UnchangedRevision(context, inventory, current)) {
    return catalog::Find(inventory, *revision, current);
  }
  return base::MakeStatus(absl::StatusCode::kOutOfRange,
                          "{}, and the cluster has changed since or does not respond; `latest` is "
                          "the newest restore point",
                          base::Message(found.status()));
}

// A revision that the current timeline lacks is taken from the newest earlier one that has it,
// unless the current one may still reach it. Forks compares that with the others.
absl::StatusOr<catalog::Found> FindInAnyTimeline(const Context& context,
                                                 const catalog::Inventory& inventory,
                                                 int64_t revision, bool has_digest) {
  auto found = catalog::Find(inventory, revision);
  const bool any = has_digest || catalog::FindAlarm(inventory).has_value();
  if (found.ok() && (!any || std::holds_alternative<catalog::RestorePoint>(*found))) return found;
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
  if (before_current || any) {
    context.messages.Warn(fmt::format("revision {} is taken from the earlier timeline {}", revision,
                                      holders.back().Name()));
    return catalog::Find(inventory, revision, holders.back());
  }
  return base::MakeStatus(found.status().code(), "{}; an earlier timeline has it: add {}",
                          base::Message(found.status()), fmt::join(choices, " or "));
}

// The point of `found`, or why the target cannot be restored.
absl::StatusOr<catalog::RestorePoint> PointOrFailure(
    const absl::StatusOr<catalog::Found>& found, const catalog::Inventory& inventory,
    const catalog::Target& target, const std::optional<catalog::Timeline>& timeline) {
  if (found.ok() && std::holds_alternative<catalog::RestorePoint>(*found)) {
    return std::get<catalog::RestorePoint>(*found);
  }
  const catalog::Inventory repaired = catalog::WithoutDamage(inventory);
  const auto intact = catalog::Find(repaired, target, timeline);
  const bool only_damage = intact.ok() && std::holds_alternative<catalog::RestorePoint>(*intact);
  return Failure(only_damage ? kDamaged : kGap,
                 found.ok() ? InGapText(inventory, std::get<catalog::InHole>(*found), target)
                            : std::string(base::Message(found.status())));
}

absl::StatusOr<catalog::RestorePoint> SettleTime(const Context& context, const Backups& backups,
                                                 catalog::RestorePoint point, catalog::Time time,
                                                 const std::optional<catalog::Timeline>& timeline) {
  catalog::Time differ_by = point.clocks_differ_by;

  if (point.refine.has_value() &&
      (point.refine->segment->recipients.empty() || !backups.keys().identities.empty())) {
    const catalog::Piece piece = ReadableRefinement(backups, point);

    ASSIGN_OR_RETURN(const catalog::Found fine, RefineByTime(context, backups, point, piece, time));
    ASSIGN_OR_RETURN(point, PointOrFailure(fine, backups.inventory(), time, timeline));
  }
  if (!point.shown_twice && differ_by == catalog::Time(0)) {
    const auto checked = CheckByOtherClocks(context, backups, point, time, &differ_by);
    ASSIGN_OR_RETURN(point, PointOrFailure(checked, backups.inventory(), time, timeline));
  }
  point.clocks_differ_by = differ_by;
  return point;
}

// `planned` if it is of that revision, or else a new plan.
absl::StatusOr<catalog::RestorePoint> PlanOf(const catalog::Inventory& inventory,
                                             const ExactPoint& exact,
                                             absl::StatusOr<catalog::RestorePoint> planned,
                                             std::optional<catalog::Time> as_of) {
  if (!planned.ok() || planned->timeline != exact.timeline || planned->revision != exact.revision) {
    planned = PointOrFailure(catalog::Find(inventory, exact.revision, exact.timeline, as_of),
                             inventory, exact.revision, exact.timeline);
    RETURN_IF_ERROR(planned.status());
  }
  // By revision numbers, a plan would never come to a snapshot that alone has this history,
  // or its proof.
  if ((exact.expected.contested || EndsUnproven(*planned)) && exact.by != nullptr &&
      exact.by->IsSnapshot() && exact.by->Holds(exact.revision)) {
    planned->base = &exact.by->front();
    planned->base_is_above = exact.by->last > exact.revision;
    planned->segments.clear();
    planned->bytes_to_fetch = planned->base->stored_bytes;
  }
  planned->expected = exact.expected;
  planned->possibly = exact.possibly;
  return planned;
}

// When a snapshot or a segment had last shown the point by `time`.
catalog::Time LastSeen(const catalog::Inventory& inventory, const catalog::RestorePoint& point,
                       catalog::Time time) {
  catalog::Time last = std::min(point.seen.to, time);
  for (const catalog::Object& o : inventory.objects) {
    if (o.timeline == point.timeline && o.last_revision == point.revision &&
        o.state == point.expected.state && catalog::SeenOf(o).to <= time) {
      last = std::max(last, catalog::SeenOf(o).to);
    }
  }
  return last;
}

absl::StatusOr<catalog::RestorePoint> PointOfTime(
    const Context& context, const Backups& backups, catalog::Time time,
    const std::optional<catalog::Timeline>& timeline) {
  const catalog::Inventory& inventory = backups.inventory();
  const bool is_recent = context.env.clock.Wall() - time < std::chrono::seconds(1);
  auto planned =
      PointOrFailure(FindAtTime(context, inventory, time, timeline), inventory, time, timeline);
  if (planned.ok()) planned = SettleTime(context, backups, *planned, time, timeline);
  Forks forks(context, backups);
  ASSIGN_OR_RETURN(const ExactPoint exact, forks.OfTime(time, timeline, planned));
  ASSIGN_OR_RETURN(catalog::RestorePoint point,
                   PlanOf(inventory, forks.WhereRestorable(exact), planned, time));
  if (exact.by != nullptr) {
    // One run's clock has resolved it. What looked like other clocks was another history.
    point.shown_twice = false;
    point.clocks_differ_by = catalog::Time(0);
    point.seen = exact.seen;
  }
  if (point.clocks_differ_by > catalog::Time(0)) {
    context.messages.Warn(fmt::format("the keepers' clocks differed by {} or more around that time",
                                      text::SpanText(point.clocks_differ_by)));
  }
  // For that, FindAtTime asks the cluster.
  const bool is_now = is_recent && point.revisions_after == 0;
  if (!is_now && !forks.WasWatched(exact, time)) {
    context.messages.Note(fmt::format(
        "this is the state that was last recorded before that time, at {}; writes that a revert "
        "has undone since would have left no trace",
        text::TimeText(LastSeen(inventory, point, time))));
  }
  return point;
}

absl::Status RefuseUnproven(const Context& context, const catalog::RestorePoint& newest,
                            const catalog::RestorePoint& proven, Unproven unproven) {
  const catalog::GoodPoint all{newest.timeline, newest.revision, newest.seen.to};
  return Failure(
      kUnproven,
      fmt::format(
          "refusing `latest`: no digest proves revisions {}–{}, which were archived before the "
          "keeper had read the member's keys. A running keeper proves them soon; else choose:\n"
          "  the newest proven revision ({}):\n    {}\n"
          "  with the unproven ones ({}):\n    {} --unproven",
          proven.revision + 1, newest.revision, text::TimeText(proven.seen.to),
          CommandFor(context, {proven.timeline, proven.revision, proven.seen.to}),
          text::TimeText(newest.seen.to),
          unproven == Unproven::kOffer ? CommandFor(context, all)
                                       : RestoreCommandFor(context, all)));
}

// Once its loss is recorded, a segment no longer counts for the newest point. That must not make an
// earlier one pass for `latest`.
absl::Status CheckNothingLostFollows(const Context& context, const Backups& backups,
                                     const catalog::RestorePoint& latest) {
  for (const catalog::Object& o : backups.inventory().objects) {
    if (o.kind != catalog::Kind::kSegment || o.timeline != latest.timeline || o.pruned ||
        o.last_revision <= latest.revision || !o.stores.empty() || o.damaged.empty() ||
        backups.catalog().undelivered.contains(o.name)) {
      continue;
    }
    return Failure(
        kDamaged,
        fmt::format("`latest` needs revisions {}–{}, which have no intact copy. The newest point "
                    "that is left:\n  {}",
                    o.first_revision, o.last_revision,
                    CommandFor(context, {latest.timeline, latest.revision, latest.seen.to})));
  }
  return absl::OkStatus();
}

absl::StatusOr<catalog::RestorePoint> SettleLatest(const Context& context, const Backups& backups,
                                                   catalog::RestorePoint point,
                                                   const Choice& choice) {
  const Unproven unproven = choice.unproven;
  const catalog::Inventory& inventory = backups.inventory();
  const catalog::Timeline timeline = point.timeline;
  const auto plan = [&](int64_t revision) {
    return PointOrFailure(catalog::Find(inventory, revision, timeline), inventory, revision,
                          timeline);
  };
  RETURN_IF_ERROR(CheckNothingLostFollows(context, backups, point));
  if (const int64_t newest = NewestDelivered(context, backups, point); newest < point.revision) {
    ASSIGN_OR_RETURN(point, plan(newest));
  }
  if (unproven != Unproven::kSkip) RETURN_IF_ERROR(CheckSpoolHasNothingAfter(context, point));
  const int64_t newest_proven =
      catalog::NewestProven(catalog::PartsOf(inventory, timeline), point.revision);
  if (newest_proven == point.revision || unproven == Unproven::kUse) return point;
  ASSIGN_OR_RETURN(const catalog::RestorePoint proven, plan(newest_proven));
  if (unproven == Unproven::kLeaveOut) {
    context.messages.Warn(fmt::format("revisions {}–{} are left out: no digest proves them",
                                      proven.revision + 1, point.revision));
  }
  if (unproven == Unproven::kSkip || unproven == Unproven::kLeaveOut) return proven;
  if (!choice.ask) return RefuseUnproven(context, point, proven, unproven);
  const bool wanted = choice.ask(fmt::format(
      "No digest proves revisions {}–{}, which were archived before the keeper had read the "
      "member's keys.\n  the newest proven revision:  {} ({})\n  with the unproven ones:      {} "
      "({})\n",
      proven.revision + 1, point.revision, proven.revision, text::TimeText(proven.seen.to),
      point.revision, text::TimeText(point.seen.to)));
  return wanted ? point : proven;
}

// An alarm names the highest revision of the timeline before it, which stands for its `latest`.
// Only a reader can tell whether that timeline has two histories.
bool IsAdvisedEnd(const catalog::Inventory& inventory, const catalog::RestorePoint& point) {
  const std::optional<catalog::Alarm> alarm = catalog::FindAlarm(inventory);
  return alarm && alarm->last_good && alarm->last_good->timeline == point.timeline &&
         alarm->last_good->revision == point.revision &&
         point.timeline != catalog::TimelinesOf(inventory).back() &&
         catalog::FindWindows(inventory, point.timeline).windows.back().last_revision ==
             point.revision;
}

absl::StatusOr<catalog::RestorePoint> PointOfRevision(
    const Context& context, const Backups& backups, const catalog::Target& target,
    const std::optional<catalog::Timeline>& timeline, const Choice& choice) {
  const catalog::Inventory& inventory = backups.inventory();
  const auto* revision = std::get_if<int64_t>(&target);
  const auto found = revision != nullptr && !timeline.has_value()
                         ? FindInAnyTimeline(context, inventory, *revision, choice.state != 0)
                         : catalog::Find(inventory, target, timeline);
  ASSIGN_OR_RETURN(catalog::RestorePoint point, PointOrFailure(found, inventory, target, timeline));
  const bool for_drill = choice.unproven == Unproven::kSkip;
  Forks forks(context, backups, for_drill ? Forks::IfTwo::kTakeOne : Forks::IfTwo::kRefuse);
  if (revision == nullptr) {
    ASSIGN_OR_RETURN(point, SettleLatest(context, backups, point, choice));
  }
  ASSIGN_OR_RETURN(
      const ExactPoint exact,
      revision == nullptr || (timeline && choice.state == 0 && IsAdvisedEnd(inventory, point))
          ? forks.OfLatest(point)
          : forks.OfRevision(point, timeline.has_value(), choice.state));
  return PlanOf(inventory, exact, point, std::nullopt);
}

// `latest`, or the last point before users or roles changed. Its snapshot is such a point.
absl::StatusOr<catalog::RestorePoint> BeforeRightsChanged(const Context& context,
                                                          const Backups& backups,
                                                          const catalog::RestorePoint& latest) {
  const catalog::Inventory& inventory = backups.inventory();
  const auto has_changed = [&](const catalog::RestorePoint& point) {
    return restore::RightsChanged(restore::MaterialsOf(inventory, point));
  };
  if (!has_changed(latest)) return latest;
  int64_t kept = latest.base->last_revision;
  for (int64_t changed = latest.revision; kept + 1 < changed;) {
    const int64_t middle = kept + (changed - kept) / 2;
    ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                     PointOrFailure(catalog::Find(inventory, middle, latest.timeline), inventory,
                                    middle, latest.timeline));
    (has_changed(point) ? changed : kept) = middle;
  }
  kept = catalog::NewestProven(catalog::PartsOf(inventory, latest.timeline), kept);
  ASSIGN_OR_RETURN(catalog::RestorePoint point,
                   PointOfRevision(context, backups, kept, latest.timeline, {}));
  if (point.revision == point.base->last_revision) point.rights = point.base->rights;
  context.messages.Warn(
      fmt::format("users or roles changed after the last snapshot: that change is left out{}",
                  kept < latest.revision
                      ? fmt::format(", and so are revisions {}–{}", kept + 1, latest.revision)
                      : ""));
  return point;
}

void WarnOfDoubts(Messages& messages, const catalog::Inventory& inventory,
                  const catalog::RestorePoint& point) {
  const std::string why = catalog::WhySuspect(inventory, point.timeline, point.revision);
  if (!why.empty()) {
    messages.Warn(fmt::format("revision {} of timeline {} may not be what you want: {}",
                              point.revision, point.timeline.Name(), text::Escape(why)));
  }
  const auto passed_over = [&](const catalog::Object& o) {
    return o.kind == catalog::Kind::kFull && o.timeline == point.timeline && !o.pruned &&
           !o.damaged.empty() && !catalog::Usable(o) && o.last_revision <= point.revision &&
           o.last_seen.to > point.base->last_seen.to;
  };
  const auto damaged =
      std::find_if(inventory.objects.rbegin(), inventory.objects.rend(), passed_over);
  if (damaged != inventory.objects.rend()) {
    messages.Warn(fmt::format("the later snapshot {} is damaged: users and roles are as of {}",
                              damaged->name, text::TimeText(point.base->last_seen.to)));
  }
  if (catalog::TakenWithoutQuorum(*point.base) && point.revision == point.base->last_revision) {
    messages.Warn(
        "this snapshot was taken without a quorum: other members may have had later writes");
  }
}

}  // namespace

absl::StatusOr<catalog::Target> ParseTarget(const Context& context, const PointRequest& request) {
  auto target = ParseTargetText(context, request.at);
  if (target.ok()) return target;
  return Failure(kUsage, fmt::format("{}{}{}", request.flag, request.flag.empty() ? "" : " ",
                                     base::Message(target.status())));
}

Choice ChoiceOf(const PointRequest& request) {
  return {.state = TypedState(request.at), .unproven = request.unproven, .ask = request.ask};
}

absl::StatusOr<catalog::Target> ParseRangeEnd(const Context& context, const std::string& typed,
                                              const char* flag) {
  if (TypedState(typed) != 0) {
    return Failure(kUsage, fmt::format("{} takes no digest: give a time or a revision", flag));
  }
  const bool number = typed.find_first_not_of("0123456789") == std::string::npos;
  if (const auto ago = config::ParseDuration(typed); ago.has_value() && !number) {
    return catalog::Target(context.env.clock.Wall() - *ago);
  }
  return ParseTarget(context, {.at = typed, .flag = flag});
}

catalog::Time EndOfShownSecond(catalog::Time until) {
  constexpr base::Duration kSecond = std::chrono::seconds(1);
  const bool whole = until < catalog::Time::max() - kSecond && until % kSecond == base::Duration(0);
  return whole ? until + kSecond - base::Duration(1) : until;
}

std::string EndOfChangesText(int64_t revision, catalog::Time time) {
  return fmt::format("the recorded changes end at revision {} ({}); later ones are not known",
                     revision, text::TimeText(time));
}

absl::StatusOr<std::optional<catalog::Timeline>> ParseTimeline(const std::string& name) {
  if (name.empty()) return std::optional<catalog::Timeline>();
  const std::optional<catalog::Timeline> timeline = catalog::Timeline::Parse(name);
  if (timeline.has_value()) return timeline;
  return Failure(kUsage, fmt::format("--timeline {}: not a timeline name; `windows` shows them",
                                     text::Escape(name)));
}

absl::StatusOr<catalog::RestorePoint> FindPoint(const Context& context, const Backups& backups,
                                                const catalog::Target& target,
                                                const std::optional<catalog::Timeline>& timeline,
                                                const Choice& choice) {
  const catalog::Inventory& inventory = backups.inventory();
  if (std::holds_alternative<catalog::Latest>(target) && !timeline.has_value()) {
    if (choice.unproven != Unproven::kSkip)
      RETURN_IF_ERROR(Forks(context, backups).CheckNoCloneCompetes());
    if (const auto alarm = catalog::FindAlarm(inventory)) return RefuseLatest(context, *alarm);
    RETURN_IF_ERROR(RefuseLatestOfCopy(context, inventory));
  }
  const auto* time = std::get_if<catalog::Time>(&target);
  ASSIGN_OR_RETURN(catalog::RestorePoint point,
                   time != nullptr ? PointOfTime(context, backups, *time, timeline)
                                   : PointOfRevision(context, backups, target, timeline, choice));
  if (choice.unproven == Unproven::kLeaveOut) {
    ASSIGN_OR_RETURN(point, BeforeRightsChanged(context, backups, point));
  }
  point = ReadablePoint(context, backups, point);
  WarnOfDoubts(context.messages, inventory, point);
  return point;
}

absl::StatusOr<catalog::RestorePoint> FindPoint(const Context& context, const Backups& backups,
                                                const PointRequest& request) {
  ASSIGN_OR_RETURN(const catalog::Target target, ParseTarget(context, request));
  ASSIGN_OR_RETURN(const std::optional<catalog::Timeline> timeline,
                   ParseTimeline(request.timeline));
  Context asking = context;
  if (request.command_for_point) asking.command_for_point = request.command_for_point;
  ASSIGN_OR_RETURN(catalog::RestorePoint point,
                   FindPoint(asking, backups, target, timeline, ChoiceOf(request)));
  NoteErrorBar(context, point);
  return point;
}

std::string ErrorBarText(int64_t possibly, bool shown_twice) {
  return fmt::format("error bar: up to rev {} may also have existed then{}", possibly,
                     shown_twice ? "; the clock was set back and showed this time twice, so the "
                                   "first occurrence is used: give a revision to be exact"
                                 : "");
}

void NoteErrorBar(const Context& context, const catalog::RestorePoint& point) {
  if (point.possibly <= point.revision) return;
  context.messages.Note(fmt::format("that time is revision {}; {}", point.revision,
                                    ErrorBarText(point.possibly, point.shown_twice)));
}

restore::Plan PlanFor(const Context& context, const Backups& backups,
                      const catalog::RestorePoint& point) {
  return restore::MakePlan(backups.inventory(), point, context.cluster.lease_ttl_default,
                           context.env.clock.Wall());
}

std::string RestoreCommandFor(const Context& context, const catalog::GoodPoint& point) {
  std::string command = "engram-keeper restore " + text::ShellQuote(context.cluster.name);
  for (const std::string& word : context.source_flags) command += " " + text::ShellQuote(word);
  const std::string directory = fmt::format("{}-{}", context.cluster.name, point.revision);
  return fmt::format("{} --timeline {} --to {} --data-dir {}", command, point.timeline.Name(),
                     catalog::RevisionText(point.revision, point.state),
                     text::ShellQuote(directory));
}

std::string CommandFor(const Context& context, const catalog::GoodPoint& point) {
  return context.command_for_point ? context.command_for_point(point)
                                   : RestoreCommandFor(context, point);
}

}  // namespace ops

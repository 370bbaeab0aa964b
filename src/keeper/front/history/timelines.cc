#include "history/timelines.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "history/objects.h"
#include "text/format.h"

namespace history {
namespace {

std::string BreakSideText(const Break::Side& side) {
  if (side.revision == 0) return "timeline " + side.timeline.Name();
  return fmt::format("revision {} ({})", side.revision, text::TimeText(side.time));
}

nlohmann::json BreakSideJson(const Break::Side& side) {
  nlohmann::json out = {{"timeline", side.timeline.Name()}};
  if (side.revision != 0) {
    out.update({{"revision", side.revision}, {"time", base::Rfc3339(side.time)}});
  }
  return out;
}

}  // namespace

absl::StatusOr<std::vector<catalog::Timeline>> TimelinesToRead(const Backups& backups,
                                                               const std::string& named) {
  ASSIGN_OR_RETURN(const catalog::Timeline last, FindTimeline(backups, named));
  if (!named.empty()) return std::vector{last};
  const catalog::Inventory& inventory = backups.inventory();
  std::vector<catalog::Timeline> timelines;
  std::set<std::string> outlived;
  for (auto one = inventory.timelines.rbegin(); one != inventory.timelines.rend(); ++one) {
    if (outlived.contains(one->Name())) continue;
    outlived.merge(catalog::OutlivedBy(inventory, *one));
    const bool has_backups = std::ranges::any_of(inventory.objects, [&](const catalog::Object& o) {
      return o.timeline == *one && !o.pruned &&
             (o.kind == catalog::Kind::kFull || o.kind == catalog::Kind::kSegment);
    });
    if (has_backups || *one == last) timelines.insert(timelines.begin(), *one);
  }
  return timelines;
}

std::vector<catalog::Timeline> TimelinesBefore(const Backups& backups,
                                               const catalog::Timeline& timeline) {
  // It fails only where there is no timeline.
  const std::vector<catalog::Timeline> all =
      TimelinesToRead(backups, "").value_or(std::vector<catalog::Timeline>());
  const auto own = std::ranges::find(all, timeline);
  return {all.begin(), own == all.end() ? all.begin() : own};
}

Break BreakBetween(const catalog::Inventory& inventory, const catalog::Timeline& before,
                   const catalog::Timeline& after) {
  Break found{.before = {before}, .after = {after}};
  const catalog::Timetable earlier(inventory, before), later(inventory, after);
  if (const auto end = earlier.end()) found.before = {before, earlier.newest_revision(), *end};
  if (const auto begin = later.begin()) found.after = {after, later.SurelyAt(*begin), *begin};
  return found;
}

std::string BreakText(const Break& history_break) {
  return fmt::format("break in history: the backups go from {} to {}",
                     BreakSideText(history_break.before), BreakSideText(history_break.after));
}

nlohmann::json ToJson(const Break& history_break) {
  return {{"before", BreakSideJson(history_break.before)},
          {"after", BreakSideJson(history_break.after)},
          {"text", BreakText(history_break)}};
}

changes::CommandTarget InTimeline(changes::CommandTarget target,
                                  const catalog::Inventory& inventory,
                                  const catalog::Timeline& timeline) {
  // Until a break is accepted, a revision that an earlier timeline has too is refused.
  if (timeline != catalog::TimelinesOf(inventory).back() ||
      catalog::IsUnaccepted(inventory, timeline)) {
    target.flags.insert(target.flags.end(), {"--timeline", timeline.Name()});
  }
  return target;
}

}  // namespace history

#include "history/whole_history.h"

#include <fmt/format.h>

#include <algorithm>
#include <iterator>
#include <utility>
#include <variant>
#include <vector>

#include "base/status.h"
#include "catalog/timetable.h"
#include "catalog/windows.h"
#include "history/timelines.h"
#include "ops/command_target.h"
#include "text/escape.h"

namespace history {
namespace {

// The revision of the last timeline at `time`, once those that began later are dropped. 0: its end.
absl::StatusOr<int64_t> EndTimelinesAt(const Context& context, const Backups& backups,
                                       catalog::Time time,
                                       std::vector<catalog::Timeline>* timelines) {
  const auto times = [&] { return catalog::Timetable(backups.inventory(), timelines->back()); };
  while (timelines->size() > 1 && times().begin().value_or(catalog::Time::max()) > time) {
    timelines->pop_back();
  }
  if (time >= times().end().value_or(time)) return 0;
  ASSIGN_OR_RETURN(const catalog::RestorePoint point,
                   FindPoint(context, backups, time, timelines->back()));
  return point.revision;
}

// A change of a moment ago is not in the stores yet.
void NoteEndOfBackups(const Context& context, const catalog::Inventory& inventory,
                      const catalog::Timeline& timeline) {
  if (timeline != inventory.timelines.back()) return;
  const std::vector<catalog::Window> windows = catalog::FindWindows(inventory, timeline).windows;
  if (windows.empty()) return;
  context.messages.Note(EndOfChangesText(windows.back().last_revision, windows.back().to));
}

void NoteWhatHistoryLacks(const Context& context, const HistoryResult& result) {
  if (result.more) context.messages.Note("older changes are not shown; --limit shows more");
  const auto vague = std::ranges::count_if(result.entries, &HistoryEntry::in_snapshot_only);
  if (vague > 0 && !result.object.has_value()) {
    context.messages.Note(
        fmt::format("{} of these versions {} known only from snapshots, and may be much older than "
                    "the time shown",
                    vague, vague == 1 ? "is" : "are"));
  }
  if (!result.entries.empty()) return;
  const std::string key = text::ShellQuote(result.key);
  context.messages.Note(
      result.object.has_value()
          ? "the backups hold no version of " + text::Escape(kube::DisplayName(*result.object))
          : fmt::format("no key matches {}: history takes a whole key or TYPE/NAME; `{}` lists the "
                        "keys that begin with it",
                        key,
                        changes::CommandLine(ops::TargetOf(context), "export", "--prefix " + key)));
}

// Puts the entries of an earlier timeline in front. `breaks` lie between the two.
void PrependHistory(HistoryResult earlier, std::vector<Break> breaks, HistoryResult* whole) {
  earlier.entries.back().breaks_after = std::move(breaks);
  std::ranges::move(whole->entries, std::back_inserter(earlier.entries));
  whole->outcome.Update(earlier.outcome);
  earlier.outcome = whole->outcome;
  *whole = std::move(earlier);
}

}  // namespace

absl::StatusOr<HistoryResult> WholeHistory(const Context& context, const Backups& backups,
                                           HistoryRequest request, const std::string& timeline,
                                           const std::string& until) {
  ASSIGN_OR_RETURN(std::vector<catalog::Timeline> timelines, TimelinesToRead(backups, timeline));
  int64_t until_in_earlier = 0;
  if (!until.empty()) {
    ASSIGN_OR_RETURN(const catalog::Target end, ParseRangeEnd(context, until, "--until"));
    if (const auto* revision = std::get_if<int64_t>(&end)) {
      request.until = until_in_earlier = *revision;
    } else if (const auto* time = std::get_if<catalog::Time>(&end)) {
      ASSIGN_OR_RETURN(request.until,
                       EndTimelinesAt(context, backups, EndOfShownSecond(*time), &timelines));
    }
  }

  // A type that is not found may be that of a CRD which only an earlier timeline has.
  absl::StatusOr<HistoryResult> whole = History(context, backups, request, timelines.back());
  if (!absl::IsNotFound(whole.status())) RETURN_IF_ERROR(whole.status());
  const size_t limit = request.limit;
  request.until = until_in_earlier;
  std::vector<Break> breaks;
  for (size_t i = timelines.size() - 1; i-- > 0 && !(whole.ok() && whole->more);) {
    breaks.insert(breaks.begin(),
                  BreakBetween(backups.inventory(), timelines[i], timelines[i + 1]));
    // The newest timeline that knows the name decides whether it is a key or an object.
    const size_t found = whole.ok() ? whole->entries.size() : 0;
    if (found > 0) request.object = whole->object;
    const bool full = request.object.has_value() && found >= limit;
    if (request.object.has_value()) request.limit = full ? 1 : limit - found;

    absl::StatusOr<HistoryResult> earlier = History(context, backups, request, timelines[i]);
    if (!earlier.ok() && !absl::IsNotFound(earlier.status())) {
      if (!full) {
        return base::Annotate(earlier.status(),
                              fmt::format("cannot read the earlier timeline {} (`--timeline {}` "
                                          "shows the newest one alone)",
                                          timelines[i].Name(), timelines.back().Name()));
      }
      whole->more = true;  // beyond the limit in any case
    }
    if (!earlier.ok() || earlier->entries.empty()) continue;
    if (found > 0 && earlier->object != whole->object) continue;
    if (!whole.ok()) whole = HistoryResult();
    if (full) {
      whole->more = true;
    } else {
      PrependHistory(*std::move(earlier), std::exchange(breaks, {}), &*whole);
    }
  }
  RETURN_IF_ERROR(whole.status());
  NoteEndOfBackups(context, backups.inventory(), timelines.back());
  NoteWhatHistoryLacks(context, *whole);
  return whole;
}

}  // namespace history

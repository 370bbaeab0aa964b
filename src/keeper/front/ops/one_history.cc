// What forks.h offers to commands that read a range of changes.
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>
#include <variant>

#include "base/status.h"
#include "catalog/windows.h"
#include "ops/forks.h"

namespace ops {

using catalog::StatesDiffer;

// The newest revision at which two lines of recordings agree; 0: none is known. Of snapshots, only
// those of the fork are downloaded.
int64_t Forks::NewestShared(const std::vector<const Recording*>& one,
                            const std::vector<const Recording*>& other,
                            const catalog::Meeting& fork) {
  const auto oldest = [&](const Recording* r) {
    return r == fork.ended || r == fork.other ? r->Oldest() : r->first;
  };
  int64_t shared = 0;
  for (const Recording* a : one) {
    for (const Recording* b : other) {
      const int64_t low = std::max(oldest(a), oldest(b));
      int64_t top = std::min(a->last, b->last);
      if (top < low || top <= shared) continue;
      if (low < top && StatesDiffer(reader_.At(*a, top), reader_.At(*b, top)))
        top = std::max(low, FirstDifference(*a, *b, top) - 1);
      const uint64_t state = reader_.At(*a, top);
      if (state != 0 && state == reader_.At(*b, top)) shared = std::max(shared, top);
    }
  }
  return shared;
}

std::set<std::string> Forks::OfOtherHistories(const catalog::Timeline& timeline) {
  const catalog::Histories& histories = reader_.Compared(timeline);
  const auto line_of = [&](const Recording* side) {
    std::vector<const Recording*> line;
    for (const Recording& one : histories.recordings()) {
      if (&histories.EndOf(one) == &histories.EndOf(*side)) line.push_back(&one);
    }
    return line;
  };
  std::set<std::string> names;
  for (const catalog::Meeting& fork : histories.forks()) {
    std::vector<const Recording*> kept = line_of(fork.other), left = line_of(fork.ended);
    const int64_t shared = NewestShared(kept, left, fork);
    // A run that found another state than the one it was to continue has no past here.
    const auto standing = [&](const std::vector<const Recording*>& line) {
      return std::pair(shared != 0 || line.front()->IsSnapshot(),
                       histories.EndOf(*line.front()).EndedAt());
    };
    if (standing(kept) < standing(left)) std::swap(kept, left);
    for (const Recording* one : left) {
      for (const catalog::Object* object : one->objects) {
        if (object->last_revision > shared) names.insert(object->name);
      }
    }
  }
  return names;
}

void FollowOneHistory(const Context& context, const std::string& timeline, Backups* backups) {
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(backups->inventory());
  std::set<std::string> left_out;
  for (const catalog::Timeline& one : timelines) {
    const std::set<std::string> names = Forks(context, *backups).OfOtherHistories(one);
    left_out.insert(names.begin(), names.end());
    if (names.empty() || (!timeline.empty() && one.Name() != timeline)) continue;
    context.messages.Warn(fmt::format(
        "timeline {} has more than one history, and the changes of only one are read; `get`, "
        "`export` and `restore` reach each by its times",
        one.Name()));
  }
  if (const auto beside = TimelinesBeside(backups->inventory());
      timeline.empty() && !beside.empty()) {
    context.messages.Warn(
        fmt::format("a cluster with the same ids ran beside that of the current timeline {}; "
                    "--timeline {} reads its changes",
                    timelines.back().Name(), beside.front().Name()));
  }
  if (left_out.empty()) return;
  std::erase_if(backups->catalog().inventory.objects,
                [&](const catalog::Object& object) { return left_out.contains(object.name); });
}

absl::Status CheckOneHistory(const Context& context, const Backups& backups,
                             const catalog::Timeline& timeline, bool named) {
  Context asking = context;
  asking.command_for_point = [](const catalog::GoodPoint& end) {
    return fmt::format("--timeline {} --at TIME", end.timeline.Name());
  };
  Forks forks(asking, backups);
  absl::Status one = named ? absl::OkStatus() : forks.CheckNoCloneCompetes();
  const auto found = catalog::Find(backups.inventory(), catalog::Latest{}, timeline);
  if (one.ok() && found.ok() && !forks.OfOtherHistories(timeline).empty())
    one = forks.OfLatest(std::get<catalog::RestorePoint>(*found)).status();
  return base::Annotate(one, "give a time before the mistake, in the history that you mean");
}

}  // namespace ops

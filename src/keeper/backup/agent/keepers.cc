#include "agent/keepers.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <tuple>

#include "text/format.h"

namespace agent {
namespace {

// Two stores may differ by one verdict.
constexpr base::Duration kLastVerdictSlack = std::chrono::seconds(90);

// The one that ends last, unless that is in the future: the clock may have been set back since.
repository::Diary LastDiary(const repository::KeeperRecord& keeper, catalog::Time now) {
  if (keeper.diaries.empty()) {
    return {.writer = keeper.writer,
            .spans = {{.from = keeper.last_named, .to = keeper.last_named}}};
  }
  return std::ranges::max(keeper.diaries, {}, [&](const repository::Diary& diary) {
    return std::tuple(diary.to() <= now + kSilentAfter, diary.to(), diary.from());
  });
}

// A name has whole seconds only, in which two keepers may also have run side by side.
bool BeganAfter(const repository::KeeperRecord& keeper, catalog::Time time) {
  return keeper.first_named >= std::chrono::floor<std::chrono::seconds>(time) &&
         keeper.diaries.front().from() >= time;
}

}  // namespace

bool KeeperState::SawQuorum() const {
  return std::ranges::none_of(causes, [](const repository::Cause& cause) {
    using enum catalog::RiskKind;
    return cause.kind == kClusterSilent || cause.kind == kClusterRefuses ||
           cause.kind == kQuorumLost;
  });
}

std::string_view KeeperState::StateText() const {
  constexpr std::string_view kTexts[] = {"protected", "at risk", "stopped", "silent"};
  return kTexts[state];
}

std::string KeeperState::SilenceText() const {
  if (host.empty()) return fmt::format("the last verdict of keeper {} cannot be read", writer);
  if (dated_ahead) {
    return fmt::format("the last verdict of the keeper on {} is dated {}, ahead of this clock",
                       host, text::TimeText(at));
  }
  return fmt::format("the keeper on {} has been {} since {}", host, StateText(),
                     text::TimeText(at));
}

std::optional<catalog::Time> ReleasedAt(const std::vector<repository::KeeperRecord>& records,
                                        const repository::KeeperRecord& keeper,
                                        const repository::Diary& diary) {
  std::optional<catalog::Time> released;
  const auto release = [&](catalog::Time at) { released = std::min(at, released.value_or(at)); };
  for (const repository::Retirement& retirement : keeper.retirements) {
    if (retirement.last + kLastVerdictSlack >= diary.to()) release(retirement.at);
  }
  for (const repository::KeeperRecord& other : records) {
    if (&other == &keeper) continue;
    for (const repository::Diary& later : other.diaries) {
      if (later.to() <= diary.to()) continue;
      if (later.host == diary.host && BeganAfter(other, diary.to())) release(other.first_named);
      if (!diary.timeline.empty() && !later.timeline.empty() && later.timeline != diary.timeline)
        release(later.from());
      if (!later.members.empty() && !diary.host.empty() && !later.members.contains(diary.host))
        release(later.from());
    }
  }
  return released;
}

catalog::Risk RiskOn(const std::vector<std::string>& hosts, const repository::Cause& cause) {
  std::string_view text = cause.text;
  if (text.ends_with('.')) text.remove_suffix(1);  // a title does
  return {cause.kind,
          fmt::format("on {}: {}", fmt::join(hosts, ", "), text),
          "to see what to do, run",
          {catalog::Remedy::kStatus}};
}

std::vector<KeeperState> KeepersNow(const std::vector<repository::KeeperRecord>& records,
                                    catalog::Time now) {
  std::vector<KeeperState> keepers;
  for (const repository::KeeperRecord& record : records) {
    const repository::Diary last = LastDiary(record, now);
    KeeperState keeper{.writer = record.writer,
                       .host = last.host,
                       .at = last.to(),
                       .rpo = last.rpo,
                       .causes = last.spans.back().causes,
                       .dated_ahead = last.to() > now + kSilentAfter};
    if (!record.diaries.empty() && std::chrono::abs(now - last.to()) <= kSilentAfter) {
      keeper.state = last.stopped            ? KeeperState::kStopped
                     : keeper.causes.empty() ? KeeperState::kProtected
                                             : KeeperState::kAtRisk;
    }
    if (keeper.Runs() || !ReleasedAt(records, record, last).has_value())
      keepers.push_back(std::move(keeper));
  }
  std::ranges::stable_sort(keepers, {}, &KeeperState::host);
  return keepers;
}

}  // namespace agent

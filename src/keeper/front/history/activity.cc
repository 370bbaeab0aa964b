#include "history/activity.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <set>
#include <string>
#include <utility>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/windows.h"
#include "changes/index.h"
#include "changes/sizes.h"
#include "history/records.h"

namespace history {
namespace {

constexpr const char* kSizesFolder = "sizes";
constexpr uint64_t kIndexedEventsMin = 10'000;

std::string CacheFolder(const Context& context) {
  return fmt::format("{}/cache/{}", context.config.state_dir, context.cluster.name);
}

changes::Cache CacheOf(const Context& context, const Backups& backups, const std::string& name) {
  return {context.env.files, context.env.random, base::JoinPath(CacheFolder(context), name),
          backups.keys().identities};
}

void WarnOfCache(const Context& context, const absl::Status& status) {
  if (status.ok()) return;
  context.messages.Warn(fmt::format("the index is incomplete: {}", base::Message(status)));
}

void RemoveCachesOfLostTimelines(const Context& context, const catalog::Inventory& inventory) {
  const std::string folder = CacheFolder(context);
  const std::vector<catalog::Timeline> timelines = catalog::TimelinesOf(inventory);
  const auto names = context.env.files.List(folder);
  if (!names.ok()) return;  // there is no cache yet
  for (const std::string& name : *names) {
    const std::optional<catalog::Timeline> timeline = catalog::Timeline::Parse(name);
    if (!timeline.has_value() || std::ranges::count(timelines, *timeline) > 0) continue;
    WarnOfCache(context, base::RemoveTree(context.env.files, base::JoinPath(folder, name)));
  }
}

// Calls `use` with the timeline's index.
template <typename Use>
auto WithIndex(const Context& context, const Backups& backups, const catalog::Timeline& timeline,
               const Use& use) {
  RecordingFetcher fetcher(context, backups);
  const changes::Cache cache = CacheOf(context, backups, timeline.Name());
  const std::vector<catalog::Piece> pieces = changes::ArchivedPieces(backups.inventory(), timeline);
  fetcher.Expect(pieces);
  changes::Index index(pieces, SegmentFetcher(context, fetcher), cache);
  auto result = use(index);
  WarnOfCache(context, index.warning());
  return result;
}

// Without an identity: each segment's events, spread evenly over its minutes.
changes::Minutes EstimateMinutes(const std::vector<catalog::Piece>& pieces) {
  constexpr int64_t kMinutesMax = 24 * 60;
  changes::Minutes minutes;
  for (const catalog::Piece& piece : pieces) {
    const catalog::Object& segment = *piece.segment;
    const int64_t first = std::chrono::floor<std::chrono::minutes>(segment.first_seen.to).count();
    const int64_t last = std::chrono::floor<std::chrono::minutes>(segment.last_seen.to).count();
    const auto count = static_cast<uint64_t>(std::clamp<int64_t>(last - first + 1, 1, kMinutesMax));
    for (uint64_t i = 0; i < count; ++i) {
      minutes[first + static_cast<int64_t>(i)].changes += (segment.events + i) / count;
    }
  }
  return minutes;
}

absl::StatusOr<nlohmann::json> MeasureSnapshot(const Context& context, const Backups& backups,
                                               const catalog::Object& snapshot) {
  RecordingFetcher fetcher(context, backups);
  changes::SizeCounter counter;
  RETURN_IF_ERROR(ForEachSnapshotRecord(context, fetcher, snapshot,
                                        [&](const changes::Event& event) { counter.Add(event); }));
  return counter.ToJson();
}

}  // namespace

bool IsWorthIndexing(const Backups& backups, const catalog::Timeline& timeline) {
  uint64_t event_count = 0;
  for (const catalog::Piece& piece : changes::ArchivedPieces(backups.inventory(), timeline)) {
    event_count += piece.segment->events;
  }
  return event_count >= kIndexedEventsMin;
}

absl::Status ForEachRangeWith(const Context& context, const Backups& backups,
                              const catalog::Timeline& timeline,
                              const std::vector<std::string>& keys, changes::OnRange each) {
  RemoveCachesOfLostTimelines(context, backups.inventory());
  return WithIndex(context, backups, timeline,
                   [&](changes::Index& index) { return index.ForEachRangeWith(keys, each); });
}

absl::Status UpdateIndex(const Context& context, const Backups& backups) {
  const std::vector<catalog::Timeline>& timelines = backups.inventory().timelines;
  if (timelines.empty() || !IsWorthIndexing(backups, timelines.back())) return absl::OkStatus();
  RemoveCachesOfLostTimelines(context, backups.inventory());
  return WithIndex(context, backups, timelines.back(), [](changes::Index& index) -> absl::Status {
    RETURN_IF_ERROR(index.CountPerMinute([] { return true; }).status());
    return index.warning();
  });
}

absl::Status NarrowByIndex(const Context& context, const Backups& backups,
                           restore::HistoryQuery* query) {
  if (!query->prefix.empty() || query->only.has_value() ||
      !IsWorthIndexing(backups, query->timeline)) {
    return absl::OkStatus();
  }
  std::vector<catalog::Range> ranges;
  RETURN_IF_ERROR(ForEachRangeWith(context, backups, query->timeline,
                                   {query->keys.begin(), query->keys.end()},
                                   [&](const catalog::Range& range) -> absl::StatusOr<bool> {
                                     ranges.push_back(range);
                                     return true;
                                   }));
  query->only = catalog::Merge(std::move(ranges));
  return absl::OkStatus();
}

absl::StatusOr<nlohmann::json> ActivityJson(const Context& context, const Backups& backups,
                                            base::Duration budget) {
  const catalog::Inventory& inventory = backups.inventory();
  RemoveCachesOfLostTimelines(context, inventory);
  // Counted from the first missing hour, so that every call makes progress.
  std::optional<base::Duration> deadline;
  const auto may_go_on = [&] {
    const base::Duration now = context.env.clock.Monotonic();
    if (!deadline.has_value()) deadline = now + budget;
    return now <= *deadline;
  };

  nlohmann::json minutes = nlohmann::json::array();
  size_t pending = 0;
  bool estimated = false;
  for (const catalog::Timeline& timeline : catalog::TimelinesOf(inventory)) {
    absl::StatusOr<changes::Activity> activity =
        WithIndex(context, backups, timeline,
                  [&](changes::Index& index) { return index.CountPerMinute(may_go_on); });
    if (absl::IsPermissionDenied(activity.status())) {
      activity = changes::Activity{EstimateMinutes(changes::ArchivedPieces(inventory, timeline))};
      estimated = true;
    }
    RETURN_IF_ERROR(activity.status());
    pending += activity->hours_pending;
    for (const auto& [minute, counts] : activity->minutes) {
      minutes.push_back(nlohmann::json::array({minute * 60, counts.changes, counts.deletions}));
    }
  }
  if (estimated) {
    context.messages.Warn(
        "deletions are not counted, because no identity opens the archive: set "
        "`encryption.identity_file`");
  }
  return nlohmann::json{
      {"minutes", std::move(minutes)}, {"pending", pending}, {"estimated", estimated}};
}

absl::StatusOr<nlohmann::json> SizesJson(const Context& context, const Backups& backups,
                                         base::Duration budget) {
  const changes::Cache cache = CacheOf(context, backups, kSizesFolder);
  const std::vector<const catalog::Object*> samples = changes::SampleSnapshots(backups.inventory());
  std::optional<base::Duration> deadline;
  std::set<std::string> names;
  std::vector<nlohmann::json> points;
  size_t pending = 0;
  for (auto sample = samples.rbegin(); sample != samples.rend(); ++sample) {
    const catalog::Object& snapshot = **sample;
    const std::string& name = *names.insert(base::BaseName(snapshot.stored_sha256)).first;
    nlohmann::json point = nlohmann::json::parse(cache.Load(name).value_or(""), nullptr, false);
    if (!point.is_object()) {
      const base::Duration now = context.env.clock.Monotonic();
      if (!deadline.has_value()) deadline = now + budget;
      if (now > *deadline) {
        ++pending;
        continue;
      }
      absl::StatusOr<nlohmann::json> measured = MeasureSnapshot(context, backups, snapshot);
      if (absl::IsDataLoss(measured.status())) {
        context.messages.Warn(std::string(base::Message(measured.status())));
        continue;
      }
      ASSIGN_OR_RETURN(point, std::move(measured));
      WarnOfCache(context, cache.Store(name, point.dump()));
    }
    point["time"] = base::Rfc3339(snapshot.last_seen.to);
    point["revision"] = snapshot.last_revision;
    points.push_back(std::move(point));
  }
  WarnOfCache(context, cache.KeepOnly(names));
  std::reverse(points.begin(), points.end());
  return nlohmann::json{{"points", std::move(points)}, {"pending", pending}};
}

}  // namespace history

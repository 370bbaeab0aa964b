#include "dashboard/overview.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"
#include "catalog/coverage.h"
#include "catalog/windows.h"
#include "ops/store_state.h"

namespace dashboard {
namespace {

constexpr int kDaysShown = 30;
constexpr base::Duration kDay = std::chrono::hours(24);

// Whether the risk says only that the cluster was not asked, or that its policy is not known.
bool IsOfWhatWasNotAsked(const catalog::Risk& risk, const config::Cluster& cluster,
                         const ops::StatusResult& status, const catalog::Inventory& inventory) {
  if (!cluster.endpoints.empty()) return false;
  // A keeper that runs has asked the cluster, and knows the policy.
  if (std::ranges::any_of(status.stores.keepers, &agent::KeeperState::Runs)) return false;
  if (risk.kind == catalog::RiskKind::kClusterUnknown) return true;
  if (risk.kind != catalog::RiskKind::kRestorePointOverdue || !status.verdict.rpo.has_value() ||
      !status.stores.timeline.has_value()) {
    return false;
  }
  // The stores hear of an idle cluster only by heartbeats, or by snapshots.
  const bool archived = !catalog::PartsOf(inventory, *status.stores.timeline).segments.empty();
  return *status.verdict.rpo <=
         (archived ? 3 * agent::kHeartbeatEvery : agent::RpoLimit(*config::NamedPolicy("dev")));
}

nlohmann::json UnknownsJson(const config::Cluster& cluster, const ops::StatusResult& status,
                            bool configured) {
  nlohmann::json out = nlohmann::json::array();
  if (cluster.endpoints.empty() &&
      std::ranges::none_of(status.stores.keepers, &agent::KeeperState::Runs)) {
    out.push_back("cluster");
  }
  if (!status.verdict.drill.has_value() && !status.stores.unreadable.empty()) {
    out.push_back("last_drill");
  }
  if (!configured) out.push_back("mass_deletions");
  return out;
}

}  // namespace

std::vector<Day> RecentDays(const catalog::Inventory& inventory, catalog::Time now) {
  const catalog::Time first = (now / kDay - (kDaysShown - 1)) * kDay;
  std::vector<Day> days(kDaysShown);
  for (size_t i = 0; i < days.size(); ++i) days[i].start = first + static_cast<int>(i) * kDay;
  // Later calls override earlier ones.
  const auto mark = [&](catalog::Time from, catalog::Time to, std::string_view state) {
    for (Day& day : days) {
      if (to >= day.start && from < day.start + kDay) day.state = state;
    }
  };

  const std::vector<catalog::TimelineWindows> timelines = catalog::FindWindows(inventory);
  for (const catalog::Object& object : inventory.objects) {
    if (object.kind != catalog::Kind::kFull || !catalog::Usable(object)) continue;
    mark(object.last_seen.to, object.last_seen.to, "snapshots");
  }
  for (const catalog::TimelineWindows& timeline : timelines) {
    for (const catalog::Window& window : timeline.windows) {
      if (window.events > 0) mark(window.from, window.to, "continuous");
    }
  }
  // What lies between the snapshots that retention keeps of old days is no gap.
  for (const catalog::TimelineWindows& timeline : timelines) {
    const auto archived = std::ranges::find_if(
        timeline.windows, [](const catalog::Window& window) { return window.events > 0; });
    for (const catalog::Gap& gap : timeline.holes) {
      if (archived == timeline.windows.end() || gap.first_revision < archived->first_revision)
        continue;
      mark(gap.from == catalog::Time(0) ? gap.to : gap.from, gap.to, "gap");
    }
  }
  return days;
}

nlohmann::json OverviewJson(const config::Cluster& cluster, const catalog::Inventory& inventory,
                            const ops::StatusResult& status, bool configured) {
  nlohmann::json out = {
      {"now", base::Rfc3339(status.now)},  {"status", ops::ToJson(status)},
      {"risks", nlohmann::json::array()},  {"unknown", UnknownsJson(cluster, status, configured)},
      {"stores", nlohmann::json::array()}, {"days", nlohmann::json::array()}};
  for (const std::string& store : cluster.stores) {
    out["stores"].push_back({{"name", store}, {"state", ops::StoreState(status.stores, store)}});
  }
  for (size_t i = 0; i < status.verdict.risks.size(); ++i) {
    const catalog::Risk& risk = status.verdict.risks[i];
    if (IsOfWhatWasNotAsked(risk, cluster, status, inventory)) continue;
    // Of the two ways out of an alarm, the one to copy is the one that loses nothing.
    const bool restores =
        risk.kind == catalog::RiskKind::kAlarm && !status.restore_last_good.empty();
    out["risks"].push_back({{"title", catalog::TitleOf(risk.kind)},
                            {"text", risk.Sentence()},
                            {"command", restores ? status.restore_last_good : status.remedies[i]}});
    if (restores) {
      out["risks"].back().update({{"command_title", "Restore the last good point into a directory"},
                                  {"otherwise", status.remedies[i]}});
    }
  }
  std::optional<catalog::Time> reported;
  for (const agent::KeeperState& keeper : status.stores.keepers) {
    if (status.verdict.by_keepers && keeper.Runs())
      reported = std::max(keeper.at, reported.value_or(keeper.at));
  }
  if (reported.has_value()) out["reported"] = base::Rfc3339(*reported);
  for (const Day& day : RecentDays(inventory, status.now)) {
    out["days"].push_back({{"date", base::Rfc3339(day.start).substr(0, 10)}, {"state", day.state}});
  }
  if (const auto& newest = status.stores.newest_snapshot; newest.has_value()) {
    out["last_snapshot"] = base::Rfc3339(newest->last_seen.to);
    if (configured) {
      out["next_snapshot"] = base::Rfc3339(newest->last_seen.from + cluster.policy.full_every);
    }
  }
  if (const auto& drill = status.verdict.drill; drill.has_value()) {
    out["last_drill"] = {{"began", base::Rfc3339(drill->began)},
                         {"rto_seconds", std::chrono::duration<double>(drill->took).count()},
                         {"passed", drill->passed}};
  }
  return out;
}

nlohmann::json UnknownOverviewJson(const std::string& check_command, const config::Cluster& cluster,
                                   const absl::Status& why, catalog::Time now) {
  nlohmann::json stores = nlohmann::json::array();
  for (const std::string& store : cluster.stores) {
    stores.push_back({{"name", store}, {"state", "unknown"}});
  }
  const nlohmann::json risk = {
      {"title", "The backups are unknown."},
      {"text", fmt::format("the backups are unknown: {}", base::Message(why))},
      {"command", check_command}};
  return {{"now", base::Rfc3339(now)},
          {"status", ops::UnknownStatusJson(cluster.name, std::string(base::Message(why)))},
          {"risks", nlohmann::json::array({risk})},
          {"unknown", {"cluster", "last_drill", "mass_deletions"}},
          {"stores", std::move(stores)},
          {"days", nlohmann::json::array()}};
}

nlohmann::json SnapshotsJson(const catalog::Inventory& inventory) {
  const catalog::Suspects suspects(inventory);
  nlohmann::json out = nlohmann::json::array();
  for (const catalog::Object& object : inventory.objects) {
    if (object.kind != catalog::Kind::kFull || !catalog::Usable(object)) continue;
    out.push_back({{"time", base::Rfc3339(object.last_seen.to)},
                   {"revision", object.last_revision},
                   {"timeline", object.timeline.Name()},
                   {"suspect", suspects.Has(object)}});
  }
  return out;
}

}  // namespace dashboard

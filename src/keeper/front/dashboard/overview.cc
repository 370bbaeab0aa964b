#include "dashboard/overview.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <nlohmann/json.hpp>
#include <set>

#include "base/status.h"
#include "base/time_text.h"
#include "catalog/breaks.h"
#include "catalog/coverage.h"
#include "catalog/windows.h"

namespace dashboard {
namespace {

constexpr int kDaysShown = 30;
constexpr base::Duration kDay = std::chrono::hours(24);

// For a banner, so without flags, paths or ids.
const char* TitleOf(catalog::RiskKind kind) {
  using enum catalog::RiskKind;
  switch (kind) {
    case kAlarm:
      return "The newest backups are suspect.";
    case kMembersDisagree:
      return "Members hold different data.";
    case kHistoryDiverged:
      return "The cluster's history has diverged from the backups.";
    case kClusterSplit:
      return "The cluster is split.";
    case kClusterUnknown:
      return "The state of the cluster is unknown.";
    case kClusterSilent:
      return "The cluster does not respond.";
    case kQuorumLost:
      return "The cluster has no quorum.";
    case kNoRestorePoint:
      return "There is no backup that can be restored.";
    case kRestorePointOverdue:
      return "A new restore point is overdue.";
    case kRecordInFuture:
      return "The newest backup is dated in the future.";
    case kClockChanged:
      return "The keeper's clock has changed.";
    case kStoreUnreadable:
      return "A store cannot be read.";
    case kStoreLags:
      return "A store lacks the newest restore point.";
    case kRecipientsDiffer:
      return "No single key decrypts the newest restore point.";
    case kSnapshotDamaged:
      return "The newest snapshot is damaged or missing.";
    case kSnapshotDistrusted:
      return "The newest snapshot may hold a wrong value.";
    case kSnapshotWithoutQuorum:
      return "The newest snapshot may lack writes.";
    case kCopiesMissing:
      return "A store lacks some backups.";
    case kObjectsLost:
      return "Some backups have no intact copy.";
    case kLogFindings:
      return "A log of the backups is damaged.";
    case kBundleIncomplete:
      return "A host's bundle is incomplete.";
    case kBundleLacksKey:
      return "No bundle has the key for some values.";
    case kBundleExpires:
      return "A certificate has expired or is about to.";
    case kBundleOverdue:
      return "A bundle is overdue.";
    case kDrillFailed:
      return "The last drill failed.";
    case kDrillOverdue:
      return "A drill is overdue.";
    case kVerificationOverdue:
      return "A verification is overdue.";
    case kDaemonProblem:
      break;
  }
  return "The keeper reports a problem.";
}

nlohmann::json StoresJson(const config::Cluster& cluster, const catalog::Inventory& inventory,
                          const ops::StatusResult& status) {
  std::set<std::string> damaged, behind = status.stores.lacking;
  const std::vector<std::string>& lagging = status.stores.sufficiency.lagging_stores;
  behind.insert(lagging.begin(), lagging.end());
  for (const catalog::Object& object : inventory.objects) {
    if (!object.pruned) damaged.insert(object.damaged.begin(), object.damaged.end());
  }
  nlohmann::json out = nlohmann::json::array();
  for (const std::string& store : cluster.stores) {
    const char* state = std::ranges::count(status.stores.unreadable, store) > 0 ? "down"
                        : damaged.contains(store)                               ? "damaged"
                        : behind.contains(store)                                ? "behind"
                                                                                : "ok";
    out.push_back({{"name", store}, {"state", state}});
  }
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
                            const ops::StatusResult& status) {
  nlohmann::json out = {{"now", base::Rfc3339(status.now)},
                        {"status", ops::ToJson(status)},
                        {"risks", nlohmann::json::array()},
                        {"stores", StoresJson(cluster, inventory, status)},
                        {"days", nlohmann::json::array()}};
  for (size_t i = 0; i < status.verdict.risks.size(); ++i) {
    const catalog::Risk& risk = status.verdict.risks[i];
    // Of the two ways out of an alarm, the one to copy is the one that loses nothing.
    const bool restores =
        risk.kind == catalog::RiskKind::kAlarm && !status.restore_last_good.empty();
    out["risks"].push_back({{"title", TitleOf(risk.kind)},
                            {"text", risk.Sentence()},
                            {"command", restores ? status.restore_last_good : status.remedies[i]}});
  }
  for (const Day& day : RecentDays(inventory, status.now)) {
    out["days"].push_back({{"date", base::Rfc3339(day.start).substr(0, 10)}, {"state", day.state}});
  }
  if (const auto& newest = status.stores.newest_snapshot; newest.has_value()) {
    out["last_snapshot"] = base::Rfc3339(newest->last_seen.to);
    out["next_snapshot"] = base::Rfc3339(newest->last_seen.from + cluster.policy.full_every);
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
          {"status", ops::UnknownStatusJson(cluster.name)},
          {"risks", nlohmann::json::array({risk})},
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

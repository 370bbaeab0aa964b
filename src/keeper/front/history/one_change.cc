#include "history/one_change.h"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <span>
#include <utility>
#include <vector>

#include "base/status.h"
#include "catalog/timetable.h"
#include "history/histories.h"
#include "history/timelines.h"
#include "ops/forks.h"
#include "text/escape.h"
#include "text/format.h"

namespace history {
namespace {

// The newest ones. What an older one has changed for good shows in these too, and the plan says
// that the others were not checked.
constexpr size_t kVersionsAfterChangeMax = 500;

struct VersionsUpToChange {
  size_t timeline = 0;  // the index of the one that has them
  restore::Histories histories;
};

// From the newest timeline in which the key was changed at `revision`. One that begins with that
// version may only have taken it over, so an earlier one comes first then. Fails if two timelines
// have different changes there.
absl::StatusOr<VersionsUpToChange> ReadUpToChange(const Context& context, const Backups& backups,
                                                  const std::vector<catalog::Timeline>& timelines,
                                                  restore::HistoryQuery query,
                                                  const std::string& etcd_key) {
  VersionsUpToChange found;
  bool has_version_before = false;
  std::map<uint64_t, std::string> choices;  // by the value's hash
  for (size_t i = timelines.size(); i-- > 0;) {
    const catalog::Timetable times(backups.inventory(), timelines[i]);
    if (times.newest_revision() < query.last_revision) continue;
    query.timeline = timelines[i];
    ASSIGN_OR_RETURN(restore::Histories histories, LoadHistories(context, backups, query));
    const std::vector<restore::Change>& versions = histories[etcd_key];
    if (versions.empty() || versions.back().revision != query.last_revision) continue;
    choices.emplace(versions.back().value_hash,
                    fmt::format("--timeline {} ({})", timelines[i].Name(),
                                text::TimeText(versions.back().seen.to)));
    if (has_version_before) continue;
    has_version_before = versions.size() > 1 || versions.back().version <= 1;
    found = {i, std::move(histories)};
  }
  if (choices.size() <= 1) return found;
  std::vector<std::string> flags;
  for (const auto& [hash, flag] : choices) flags.push_back(flag);
  return Failure(kUnproven,
                 fmt::format("more than one timeline has a change of it at revision {}: add {}",
                             query.last_revision, fmt::join(flags, " or ")));
}

// The versions after `revision`, oldest first, without those that a restore has discarded.
absl::StatusOr<std::vector<restore::Change>> ReadAfterChange(
    const Context& context, const Backups& backups, std::span<const catalog::Timeline> timelines,
    const std::string& etcd_key, int64_t revision) {
  std::vector<restore::Change> all;
  restore::HistoryQuery query{
      .keys = {etcd_key}, .values_max = kVersionsAfterChangeMax, .snapshots_from = revision};
  for (auto timeline = timelines.rbegin(); timeline != timelines.rend(); ++timeline) {
    query.timeline = *timeline;
    ASSIGN_OR_RETURN(restore::Histories histories, LoadHistories(context, backups, query));
    std::vector<restore::Change>& versions = histories[etcd_key];
    if (versions.empty() && std::next(timeline) != timelines.rend()) {
      return Failure(kUnsafe,
                     "it has not existed since a later break in history; `history` shows "
                     "that, and --at brings back a whole version");
    }
    all.insert(all.begin(), versions.begin(), versions.end());
    if (all.empty() || all.front().revision <= revision) break;
    query.last_revision = all.front().revision - 1;
  }
  // After a restore to a time before the change, an older version is the present one.
  const bool went_back = timelines.size() > 1 && !all.empty() && all.back().revision < revision;
  std::erase_if(all, [&, newest = all.empty() ? 0 : all.back().revision](const auto& version) {
    return !version.value.has_value() ||
           (version.revision <= revision && !(went_back && version.revision == newest));
  });
  return all;
}

}  // namespace

absl::Status CheckOneHistoryHas(const Context& context, const Backups& backups,
                                const std::string& timeline, int64_t revision) {
  ASSIGN_OR_RETURN(const auto timelines, TimelinesToRead(backups, timeline));
  ops::Forks forks(context, backups);
  for (const catalog::Timeline& one : timelines) {
    if (forks.OfOtherHistories(one).empty()) continue;
    const auto state =
        forks.OfRevision({.timeline = one, .revision = revision}, /*timeline_named=*/true, 0);
    if (ExitOf(state.status()) != kUnproven) continue;
    return Failure(kUnproven,
                   fmt::format("two histories of timeline {} have revision {}, so it names no one "
                               "change; --revert --at TIME brings back a whole version of either",
                               one.Name(), revision));
  }
  return absl::OkStatus();
}

absl::StatusOr<FoundChange> FindOneChange(const Context& context, const Backups& backups,
                                          const UndeleteRequest& request, ObjectReader& reader) {
  ASSIGN_OR_RETURN(const auto timelines, TimelinesToRead(backups, request.timeline));
  ASSIGN_OR_RETURN(const ObjectFilter filter, reader.Resolve(request.query, timelines.back()));
  const kube::ObjectKey key = filter.Key(), system{.resource = "namespaces", .name = "kube-system"};
  const std::string etcd_key = reader.EtcdKey(key), name = text::Escape(kube::DisplayName(key));
  const auto read = [&](const kube::ObjectKey& of,
                        const restore::Change& version) -> absl::StatusOr<nlohmann::json> {
    if (version.deleted) return nlohmann::json();
    auto object = reader.Read(of, version.value.value_or(""), version.revision);
    RETURN_IF_ERROR(base::Annotate(
        object.status(),
        fmt::format("{} at revision {}", text::Escape(kube::DisplayName(of)), version.revision)));
    // Only a part of the change might be reverted.
    const std::string omissions = kube::Omissions(*object);
    if (of == key && version.revision <= request.change && !omissions.empty()) {
      return Failure(kUsage, fmt::format("{}: {}; --at reverts it whole", name, omissions));
    }
    return std::move(object->json);
  };

  ASSIGN_OR_RETURN(VersionsUpToChange up_to,
                   ReadUpToChange(context, backups, timelines,
                                  {.keys = {etcd_key, reader.EtcdKey(system)},
                                   .last_revision = request.change,
                                   .values_max = 2},
                                  etcd_key));
  restore::Histories& earlier = up_to.histories;
  const std::vector<restore::Change>& versions = earlier[etcd_key];
  if (versions.empty() || versions.back().revision != request.change) {
    return Failure(
        kGap,
        fmt::format("the backups hold no change of {} at revision {}; `history` lists its changes",
                    name, request.change));
  }
  const restore::Change& after = versions.back();
  if (after.deleted || after.version == 1) {
    return Failure(
        kUsage, fmt::format("revision {} {} {}, and --change takes only an update", request.change,
                            after.deleted ? "deleted" : "created", name));
  }
  const restore::Change* before = versions.size() > 1 ? &versions[versions.size() - 2] : nullptr;
  const absl::Status unknown = Failure(
      kGap,
      fmt::format(
          "the backups lack the version of {} right before revision {}, so that change is unknown",
          name, request.change));
  if (before == nullptr || before->deleted || before->version != after.version - 1) return unknown;

  FoundChange found{.change = {.key = key}};
  ASSIGN_OR_RETURN(found.change.before, read(key, *before));
  ASSIGN_OR_RETURN(found.change.after, read(key, after));
  if (kube::At(found.change.before, "metadata.uid") != kube::At(found.change.after, "metadata.uid"))
    return unknown;
  if (const auto& of_system = earlier[reader.EtcdKey(system)]; !of_system.empty()) {
    ASSIGN_OR_RETURN(const nlohmann::json object, read(system, of_system.back()));
    found.cluster_uid = kube::TextAt(object, "metadata.uid");
  }

  const auto later = ReadAfterChange(context, backups, std::span(timelines).subspan(up_to.timeline),
                                     etcd_key, request.change);
  RETURN_IF_ERROR(base::Annotate(later.status(), name));
  int64_t last_checked = after.version;
  for (const restore::Change& version : *later) {
    found.change.unchecked += std::max<int64_t>(0, version.version - last_checked - 1);
    last_checked = version.version;
    ASSIGN_OR_RETURN(nlohmann::json object, read(key, version));
    found.change.later.push_back({version.revision, std::move(object)});
  }
  return found;
}

}  // namespace history

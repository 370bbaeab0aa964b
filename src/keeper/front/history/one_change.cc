#include "history/one_change.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

#include "base/status.h"
#include "history/histories.h"
#include "text/escape.h"

namespace history {
namespace {

// The newest ones. What an older one has changed for good shows in these too.
constexpr size_t kVersionsAfterChangeMax = 500;

}  // namespace

absl::StatusOr<FoundChange> FindOneChange(const Context& context, const Backups& backups,
                                          const UndeleteRequest& request, ObjectReader& reader) {
  ASSIGN_OR_RETURN(const catalog::Timeline timeline, FindTimeline(backups, request.timeline));
  ASSIGN_OR_RETURN(const ObjectFilter filter, reader.Resolve(request.query, timeline));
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

  ASSIGN_OR_RETURN(restore::Histories earlier,
                   LoadHistories(context, backups,
                                 {.timeline = timeline,
                                  .keys = {etcd_key, reader.EtcdKey(system)},
                                  .last_revision = request.change,
                                  .values_max = 2}));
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

  ASSIGN_OR_RETURN(restore::Histories later, LoadHistories(context, backups,
                                                           {.timeline = timeline,
                                                            .keys = {etcd_key},
                                                            .values_max = kVersionsAfterChangeMax,
                                                            .snapshots_from = request.change}));
  for (const restore::Change& version : later[etcd_key]) {
    if (version.revision <= request.change || !version.value.has_value()) continue;
    ASSIGN_OR_RETURN(nlohmann::json object, read(key, version));
    found.change.later.push_back({version.revision, std::move(object)});
  }
  return found;
}

}  // namespace history

#include "repository/store_contents.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

#include "base/status.h"
#include "catalog/inventory.h"
#include "ledger/log_reader.h"
#include "repository/kit_folder.h"
#include "repository/store_setup.h"

namespace repository {
namespace {

constexpr base::Duration kFoldersTimeout = std::chrono::minutes(2);

bool IsTimelineFolder(const std::string& name) {
  return catalog::Timeline::Parse(name).has_value();
}

}  // namespace

absl::StatusOr<std::vector<std::string>> ClustersIn(Environment env, const config::Store& store) {
  ASSIGN_OR_RETURN(const auto opened, OpenStore(env, store, {}));
  const auto folders = [&](const std::string& prefix) {
    return stores::ListFolders(*opened, prefix, stores::Deadline::In(env.clock, kFoldersTimeout));
  };
  ASSIGN_OR_RETURN(const std::vector<std::string> names, folders(""));
  std::vector<std::string> clusters;
  for (const std::string& name : names) {
    if (name.find('=') != std::string::npos) continue;  // records beside a cluster's folder
    ASSIGN_OR_RETURN(const std::vector<std::string> inside, folders(name + "/"));
    if (std::any_of(inside.begin(), inside.end(), IsTimelineFolder)) clusters.push_back(name);
  }
  if (clusters.empty() && std::any_of(names.begin(), names.end(), IsTimelineFolder)) {
    return absl::FailedPreconditionError(
        "this is the folder of one cluster: the store is the folder above it");
  }
  return clusters;
}

absl::StatusOr<std::vector<stores::ObjectInfo>> ObjectsOfCluster(
    stores::Store& store, const std::string& cluster, const ledger::NextDeadline& deadline) {
  std::vector<stores::ObjectInfo> objects;
  const auto add = [&](const stores::ObjectInfo& object) { objects.push_back(object); };
  for (const std::string& name : {cluster, cluster + std::string(kImportsEnding)}) {
    RETURN_IF_ERROR(ledger::ListAll(store, name + "/", deadline, add));
    RETURN_IF_ERROR(ledger::ListAll(store, name + "=", deadline, add));
  }
  return objects;
}

absl::StatusOr<std::vector<std::string>> HiddenLogHeads(Environment env, const config::Store& store,
                                                        const std::string& cluster) {
  std::vector<std::string> hidden;
  if (store.type != config::Store::Type::kS3) return hidden;
  config::Store options = store;
  options.include_deleted = false;
  ASSIGN_OR_RETURN(const auto visible, OpenBucket(env, options));
  options.include_deleted = true;
  ASSIGN_OR_RETURN(const auto versions, OpenBucket(env, options));
  const auto soon = [&] { return stores::Deadline::In(env.clock, kFoldersTimeout); };

  const auto timelines = stores::ListFolders(*versions, cluster + "/", soon());
  // Not for these credentials to know, or not a request that the service knows.
  if (absl::IsPermissionDenied(timelines.status()) || absl::IsUnimplemented(timelines.status()) ||
      absl::IsInternal(timelines.status())) {
    return hidden;
  }
  RETURN_IF_ERROR(timelines.status());
  for (const std::string& timeline : *timelines) {
    const std::string folder = fmt::format("{}/{}/", cluster, timeline);
    ASSIGN_OR_RETURN(const auto writers, stores::ListFolders(*versions, folder, soon()));
    for (const std::string& writer : writers) {
      const std::string head = fmt::format("{}{}/log/head.json", folder, writer);
      // In this order, so that a first head that arrives meanwhile does not look hidden.
      ASSIGN_OR_RETURN(const auto ever, versions->List({.prefix = head, .limit = 1}, soon()));
      if (ever.empty()) continue;
      const absl::Status now = visible->Stat(head, soon()).status();
      if (absl::IsNotFound(now)) {
        hidden.push_back(head);
      } else {
        RETURN_IF_ERROR(now);
      }
    }
  }
  return hidden;
}

}  // namespace repository

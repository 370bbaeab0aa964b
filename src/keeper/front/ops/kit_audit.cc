#include "ops/kit_audit.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/status.h"
#include "ops/authority.h"
#include "ops/source.h"
#include "repository/audit_copies.h"

namespace ops {
namespace {

// A restore must not wait long for it.
constexpr base::Duration kKitAuditTimeout = std::chrono::seconds(10);

}  // namespace

absl::StatusOr<std::unique_ptr<KitAudit>> KitAudit::Open(repository::Environment env,
                                                         const config::Config& config,
                                                         const std::vector<std::string>& clusters) {
  std::unique_ptr<KitAudit> audit(new KitAudit(env, config));
  for (const std::string& name : clusters) audit->clusters_.push_back(*config.FindCluster(name));
  ASSIGN_OR_RETURN(audit->folder_, maintenance::ScratchFolder::Make(env, config.state_dir));
  audit->log_.state_dir = audit->folder_->path();
  return audit;
}

absl::Status KitAudit::StoreAlsoIn(const StoreLocation& where) {
  ASSIGN_OR_RETURN(config::Store store, ParseStore(env_, where));
  const std::string name = AddStore(std::move(store), &log_);
  for (config::Cluster& cluster : clusters_) {
    if (std::ranges::count(cluster.stores, name) == 0) cluster.stores.push_back(name);
  }
  return absl::OkStatus();
}

absl::Status KitAudit::Store() {
  absl::Status first;
  Messages unshown;
  for (config::Cluster& cluster : clusters_) {
    if (cluster.stores.empty()) continue;
    // Each time, since the command may have replaced the recipients, or the kit. It also reports a
    // foreign kit, and stores that cannot be read.
    auto authority = Authority::Open({.env = env_,
                                      .config = log_,
                                      .cluster = cluster,
                                      .messages = unshown,
                                      .kit = log_.kit_file});
    if (!authority.ok()) continue;
    log_.encryption.recipients = authority->Recipients();
    absl::Status refused;
    std::erase_if(cluster.stores, [&](const std::string& store) {
      if (authority->folders().Names("", store).empty()) return true;
      const config::Cluster alone{.name = cluster.name, .stores = {store}};
      const absl::Status copied = repository::CopyAudit(
          repository::Repository::Of(env_, log_, alone, {.timeout = kKitAuditTimeout}));
      refused.Update(copied);
      return !copied.ok();
    });
    if (cluster.stores.empty()) first.Update(refused);
  }
  return first;
}

}  // namespace ops

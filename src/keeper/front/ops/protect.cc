#include "ops/protect.h"

#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "base/check.h"
#include "base/status.h"
#include "base/urls.h"
#include "maintenance/scratch.h"
#include "ops/host.h"
#include "ops/init.h"
#include "ops/keeper_job.h"
#include "ops/kit.h"
#include "ops/kit_source.h"
#include "ops/rotation.h"
#include "protect/new_keeper.h"
#include "protect/plan.h"
#include "protect/probe.h"
#include "repository/kit_folder.h"
#include "repository/store_contents.h"
#include "stores/aws_sources.h"

namespace ops {
namespace {

absl::StatusOr<protect::Kit> PublicHalfOfKit(base::Files& files, const ProtectRequest& request) {
  protect::Kit half{.path = request.kit, .exists = base::Exists(files, request.kit)};
  if (!half.exists) {
    if (base::Exists(files, base::DirName(AbsolutePath(request.kit)))) return half;
    return Failure(kUsage, fmt::format("--kit {}: its folder does not exist", request.kit));
  }
  ASSIGN_OR_RETURN(const config::Kit kit, ReadKit(files, request.kit));
  half.has_cluster = kit.FindCluster(request.cluster) != nullptr;
  half.signer = kit.Signer();
  for (const vault::Identity& identity : kit.identities)
    half.recipients.insert(identity.recipient().ToString());
  return half;
}

// All that can be wrong with the command before any host is asked.
absl::StatusOr<protect::Request> CheckedProtectRequest(repository::Environment env,
                                                       const ProtectRequest& given) {
  protect::Request request{.cluster = given.cluster,
                           .policy = given.policy,
                           .listen = given.listen,
                           .access = provision::StoreAccess(),
                           .version = ENGRAM_VERSION,
                           .default_image = DefaultImage()};
  for (const StoreLocation& where : given.stores) {
    ASSIGN_OR_RETURN(config::Store store, ParseStore(env, where));
    if (!store.path.empty() && !where.location.starts_with('/') &&
        !where.location.starts_with("file:///")) {
      return Failure(kUsage, fmt::format("--store {}: give the absolute path that the nodes have, "
                                         "or s3://BUCKET/PREFIX",
                                         where.location));
    }
    request.stores.push_back(std::move(store));
  }
  const config::Store& first = request.stores.front();
  RETURN_IF_ERROR(
      base::Annotate(config::ClusterOf({.name = given.cluster}, first).status(), "--name"));
  RETURN_IF_ERROR(base::Annotate(
      config::ClusterOf({.name = given.cluster, .policy = given.policy}, first).status(),
      "--policy"));
  const auto url = base::ParseUrl("http://" + given.listen);
  if (!given.listen.empty() && !(url.ok() && base::IsIpLiteral(url->host)))
    return Failure(kUsage, fmt::format("--listen {}: give IP:PORT", given.listen));
  ASSIGN_OR_RETURN(request.kit, PublicHalfOfKit(env.files, given));
  ASSIGN_OR_RETURN(request.release,
                   provision::FindRelease(env.files, given.from, request.version, given.image));
  request.access =
      provision::AccessOfThisMachine(env, request.stores, base::JoinPath(kDefaultConfigDir, "s3"));
  return request;
}

// A role is the nodes'. This machine uses it only if it has no credentials of its own.
std::vector<StoreLocation> StoresAsReachedHere(base::Files& files,
                                               std::vector<StoreLocation> stores) {
  const auto is_role = [&](const std::string& option) {
    return (option.starts_with("credentials_source=") ||
            option.starts_with("credentials-source=")) &&
           stores::LocalCredentials(stores::RealAwsHost(files), /*profile=*/"").ok();
  };
  for (StoreLocation& store : stores) std::erase_if(store.options, is_role);
  return stores;
}

// The side of the job that has the kit. A folder store is the nodes', so a scratch folder stands in
// for it, with the kit's records that the nodes have.
class Protection {
 public:
  Protection(repository::Environment env, const ProtectRequest& given, protect::Request request,
             const std::string& scratch, Messages& messages)
      : env_(env),
        request_(std::move(request)),
        stores_(StoresAsReachedHere(env.files, given.stores)),
        stand_in_(base::JoinPath(scratch, "store")),
        messages_(messages),
        work_{.open = [this] { return Open(); },
              .begin_upgrade = [this] { return BeginUpgrade(); },
              .upgrade = [this](const engine::Node& node) { return Upgrade(node); },
              .finish_upgrade = [this] { return FinishRotation(KitContext()); },
              .issue = [this](const engine::Node& node) { return Issue(node); },
              .records = [this] { return Records(); }} {}

  engine::Job Job() {
    engine::Job job{.name = protect::kJob,
                    .where = {.facts = provision::FactsScript()},
                    .plan = [this](const engine::Fleet& fleet, const engine::Survey& survey) {
                      return Plan(fleet, survey);
                    }};
    for (const config::Store& store : request_.stores) {
      if (!store.path.empty()) job.where.paths.insert(RecordsFolder(store.path));
    }
    return job;
  }

  size_t keepers() const { return keepers_; }
  std::string kit_path() const {
    return opened_ && opened_->path != AbsolutePath(request_.kit.path) ? opened_->path
                                                                       : request_.kit.path;
  }

 private:
  std::string RecordsFolder(const std::string& store) const {
    std::string folder = base::JoinPath(store, repository::KitFolderName(request_.cluster));
    if (folder.ends_with('/')) folder.pop_back();
    return folder;
  }

  absl::Status FillStandIn(const engine::Survey& survey) const {
    RETURN_IF_ERROR(base::MakeDirectories(env_.files, RecordsFolder(stand_in_), 0700));
    for (const engine::Node& node : survey.nodes) {
      for (const auto& [path, file] : node.host.files) {
        const auto holds = [&, &name = path](const config::Store& store) {
          return !store.path.empty() && base::DirName(name) == RecordsFolder(store.path);
        };
        if (std::ranges::none_of(request_.stores, holds)) continue;
        RETURN_IF_ERROR(base::WriteFileAtomically(
            env_.files, base::JoinPath(RecordsFolder(stand_in_), base::BaseName(path)),
            file.content, 0600));
      }
    }
    return absl::OkStatus();
  }

  absl::Status FindBackupsInBuckets(protect::Findings* findings) const {
    for (const StoreLocation& where : stores_) {
      ASSIGN_OR_RETURN(const config::Store store, ParseStore(env_, where));
      if (!store.path.empty()) continue;
      const auto names = repository::ClustersIn(env_, store);
      if (!names.ok()) return base::Annotate(names.status(), where.location);
      if (std::ranges::count(*names, request_.cluster) > 0)
        findings->store_with_backups = where.location;
    }
    return absl::OkStatus();
  }

  // An upgrade reads the stores themselves.
  absl::Status OpenEarlierKit() {
    KitRequest request{.path = AbsolutePath(request_.kit.path), .wanted = request_.cluster};
    for (const StoreLocation& store : stores_) {
      if (request.bucket_options.empty()) request.bucket_options = store.options;
    }
    ASSIGN_OR_RETURN(config::Config config, ConfigOfKit(env_, request, messages_));
    if (config.FindCluster(request_.cluster) == nullptr)
      return Failure(kKey, fmt::format("it has no cluster `{}`", request_.cluster));
    opened_ = OpenedKit{.path = request.path, .config = std::move(config)};
    return absl::OkStatus();
  }

  absl::StatusOr<engine::Plan> Plan(const engine::Fleet& fleet, const engine::Survey& survey) {
    keepers_ = survey.nodes.size();
    earlier_ = {.cluster = request_.cluster};
    std::vector<std::string> new_hosts;
    for (const engine::Node& node : survey.nodes) {
      if (protect::HasKeeper(node)) {
        earlier_.keepers.push_back(FoundKeeperOf(node));
      } else {
        new_hosts.push_back(node.name);
      }
    }
    const bool upgrades = protect::UpgradesKit(survey), issues = protect::IssuesKeys(survey);
    ASSIGN_OR_RETURN(protect::Findings findings, protect::ProbeNodes(fleet, survey, request_));
    if (issues && survey.cluster_id != 0) RETURN_IF_ERROR(FindBackupsInBuckets(&findings));
    if (upgrades && request_.kit.exists) findings.upgradable = OpenEarlierKit();
    ASSIGN_OR_RETURN(engine::Plan plan, protect::Decide(survey, request_, findings, work_));
    if (!protect::OpensKit(survey, request_.kit) || !plan.only_by_hand.empty()) return plan;
    RETURN_IF_ERROR(FillStandIn(survey));
    RETURN_IF_ERROR(CheckClusterFitsKit(env_, request_.kit.path, request_.cluster, stores_,
                                        messages_, stand_in_, new_hosts));
    return plan;
  }

  Context KitContext() const {
    CHECK(opened_.has_value());
    return opened_->ContextOf(env_, request_.cluster, messages_);
  }

  // It is said at once, since the job may yet be cut off.
  absl::Status GoOnWith(absl::StatusOr<OpenedKit> kit) {
    ASSIGN_OR_RETURN(opened_, std::move(kit));
    if (kit_path() != request_.kit.path) {
      messages_.Note(fmt::format("{} takes the place of {}: store it outside the cluster",
                                 kit_path(), request_.kit.path));
    }
    return absl::OkStatus();
  }

  absl::Status Open() {
    return GoOnWith(
        AddClusterToKit(env_, request_.kit.path, request_.cluster, stores_, messages_, stand_in_));
  }

  absl::Status BeginUpgrade() {
    return GoOnWith(BeginRotation(KitContext(), Renewal::kUpgrade, {earlier_}));
  }

  absl::StatusOr<protect::FileChanges> Upgrade(const engine::Node& node) const {
    ASSIGN_OR_RETURN(const KeeperChange change, RenewKeeper(KitContext(), FoundKeeperOf(node)));
    protect::FileChanges changes{.remove = change.remove};
    for (const auto& [path, content] : change.write) {
      engine::File file = node.host.files.at(node.setup.keeper_config);
      file.content = content;
      file.mode = 0600;
      changes.write.push_back({path, std::move(file), /*replace=*/true});
    }
    return changes;
  }

  absl::StatusOr<protect::NewKeys> Issue(const engine::Node& node) const {
    ASSIGN_OR_RETURN(const KeeperKeys keys, IssueKeys(KitContext(), node.name));
    if (keys.recipients.empty())
      return Failure(kKey, "its backups are not encrypted: set further keepers up with `init`");
    return protect::NewKeys{.identity = keys.identity,
                            .signing_key = keys.signing_key,
                            .kit_recipients = {keys.recipients.begin() + 1, keys.recipients.end()},
                            .kit_signer = keys.kit_signer};
  }

  absl::StatusOr<std::vector<engine::Put>> Records() const {
    std::vector<engine::Put> puts;
    const std::string from = RecordsFolder(stand_in_);
    if (!base::Exists(env_.files, from)) return puts;
    ASSIGN_OR_RETURN(const std::vector<std::string> names, env_.files.List(from));
    for (const config::Store& store : request_.stores) {
      if (store.path.empty()) continue;
      const std::string to = RecordsFolder(store.path);
      for (const std::string& folder : {store.path, base::DirName(to), to})
        puts.push_back({folder, {.folder = true, .mode = 0700}});
      for (const std::string& name : names) {
        if (name.starts_with('.')) continue;
        ASSIGN_OR_RETURN(std::string content,
                         base::ReadFile(env_.files, base::JoinPath(from, name)));
        puts.push_back({base::JoinPath(to, name), {.content = std::move(content)}});
      }
    }
    return puts;
  }

  const repository::Environment env_;
  const protect::Request request_;
  const std::vector<StoreLocation> stores_;
  const std::string stand_in_;
  Messages& messages_;
  const protect::KitWork work_;
  size_t keepers_ = 0;
  ClusterKeepers earlier_;
  std::optional<OpenedKit> opened_;
};

}  // namespace

absl::StatusOr<ProtectResult> Protect(repository::Environment env, const ProtectRequest& request,
                                      Messages& messages) {
  CHECK(!request.stores.empty());
  ASSIGN_OR_RETURN(protect::Request checked, CheckedProtectRequest(env, request));
  ASSIGN_OR_RETURN(const std::string state_dir, TemporaryStateDir(env.files));
  ASSIGN_OR_RETURN(const auto scratch, maintenance::ScratchFolder::Make(env, state_dir));
  Protection protection(env, request, std::move(checked), scratch->path(), messages);
  ASSIGN_OR_RETURN(JobResult job, RunJob(env, request.hosts, protection.Job()));
  return ProtectResult{
      .job = std::move(job), .keepers = protection.keepers(), .kit_path = protection.kit_path()};
}

}  // namespace ops

#include "ops/kit.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "base/check.h"
#include "base/status.h"
#include "ops/first_start.h"
#include "ops/host.h"
#include "text/escape.h"

namespace ops {

absl::StatusOr<config::Kit> ReadKit(base::Files& files, const std::string& path) {
  const auto text = vault::ReadSecret(files, {.file = path});
  if (!text.ok()) return WithExit(kKey, base::Annotate(text.status(), "--kit"));
  auto kit = config::ParseKit(text->view());
  if (!kit.ok()) return WithExit(kKey, base::Annotate(kit.status(), path));
  return kit;
}

absl::StatusOr<std::string> WriteKit(repository::Environment env, const std::string& dir,
                                     const config::Kit& kit) {
  const vault::Secret text = config::KitText(kit);
  RETURN_IF_ERROR(config::ParseKit(text.view()).status());
  std::string path = base::JoinPath(dir, "recovery-kit");
  for (int number = 2; base::Exists(env.files, path); ++number) {
    const auto there = ReadKit(env.files, path);
    if (there.ok() && config::KitText(*there).view() == text.view()) return path;
    path = base::JoinPath(dir, fmt::format("recovery-kit-{}", number));
  }
  RETURN_IF_ERROR(WriteNewFile(env, path, text.view()));
  return path;
}

std::string FolderOfKit(const std::string& path) {
  std::error_code error;
  const bool has_folder = std::filesystem::is_regular_file(path, error) &&
                          !path.starts_with("/dev/fd/") && path != "/dev/stdin";
  return has_folder ? base::DirName(AbsolutePath(path)) : AbsolutePath(".");
}

absl::StatusOr<std::string> RenewKit(const Context& context,
                                     const std::vector<std::string>& new_signers) {
  ASSIGN_OR_RETURN(const auto keys, repository::LoadReaderKeys(context.env, context.config));
  config::Kit kit{.identities = keys.identities};
  if (!context.kit.empty()) {
    ASSIGN_OR_RETURN(kit, ReadKit(context.env.files, context.kit));
  }
  config::KitCluster& cluster = ClusterOfKit(context.cluster.name, &kit);
  // A --store may name a copy, to which the keepers do not write.
  if (cluster.stores.empty() || std::ranges::count(context.source_flags, "--store") == 0) {
    const std::vector<StoreLocation> followed = PortableStores(context.config, context.cluster);
    for (size_t i = cluster.stores.size(); i < followed.size(); ++i)
      cluster.stores.push_back(followed[i]);
  }
  std::vector<std::string> earlier = std::exchange(cluster.signers, new_signers);
  for (const vault::VerifyingKey& key : keys.trusted) earlier.push_back(key.ToString());
  for (const std::string& signer : earlier) {
    if (signer != kit.Signer() && std::ranges::count(cluster.signers, signer) == 0)
      cluster.signers.push_back(signer);
  }
  return WriteKit(
      context.env,
      FolderOfKit(context.kit.empty() ? context.config.encryption.identity_file : context.kit),
      kit);
}

config::KitCluster& ClusterOfKit(const std::string& name, config::Kit* kit) {
  const auto found = std::ranges::find(kit->clusters, name, &config::KitCluster::name);
  return found != kit->clusters.end()
             ? *found
             : kit->clusters.emplace_back(config::KitCluster{.name = name});
}

std::vector<StoreLocation> PortableStores(const config::Config& config,
                                          const config::Cluster& cluster) {
  std::vector<StoreLocation> stores;
  stores.reserve(cluster.stores.size());
  for (const std::string& name : cluster.stores)
    stores.push_back(config::PortableLocation(*config.FindStore(name)));
  return stores;
}

void AddLocations(const std::vector<StoreLocation>& more, std::vector<StoreLocation>* stores) {
  for (const StoreLocation& store : more) {
    if (std::ranges::count(*stores, store) == 0) stores->push_back(store);
  }
}

Context OpenedKit::ContextOf(repository::Environment env, const std::string& cluster,
                             Messages& messages) const {
  const config::Cluster* const found = config.FindCluster(cluster);
  CHECK(found != nullptr);
  return {.env = env,
          .config = config,
          .cluster = *found,
          .messages = messages,
          .source_flags = {"--kit", path},
          .kit = path};
}

OpenedKit OpenedAs(const std::string& path, const config::Kit& kit, config::Config config) {
  config.kit_signer = kit.Signer();
  config.kit_file = kit.signing.has_value() ? path : "";
  config::Encryption& keys = config.encryption;
  if (!kit.identities.empty() && keys.identity_file != path) {
    if (!keys.identity_file.empty()) keys.more_identity_files.push_back(keys.identity_file);
    keys.identity_file = path;
  }
  return {.path = path, .config = std::move(config)};
}

std::string SaveKitText(const OpenedKit& kit) {
  if (!kit.must_be_saved) return "";
  return fmt::format(
      "Store this recovery kit outside the clusters, for example in a password manager, in the "
      "place of any earlier one:\n  {}\n",
      text::Escape(kit.path));
}

}  // namespace ops

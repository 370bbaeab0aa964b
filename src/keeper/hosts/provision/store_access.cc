#include "provision/store_access.h"

#include <fmt/format.h>

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/files.h"
#include "base/status.h"
#include "repository/store_setup.h"
#include "stores/aws_sources.h"
#include "x509/pem_files.h"

namespace provision {
namespace {

using Source = config::Secret::Source;

config::StoreLocation LocationOnNode(const config::Store& store) {
  config::StoreLocation where = config::PortableLocation(store);
  const auto add = [&](std::string_view key, std::string_view value) {
    if (!value.empty()) where.options.push_back(fmt::format("{}={}", key, value));
  };
  add("credentials_file", store.credentials.where);
  add("credentials_source", config::RoleName(store.role));
  add("profile", store.profile);
  add("prune_credentials_file", store.prune_credentials_file);
  add("ca_file", store.ca_file);
  add("bandwidth", store.bandwidth == 0 ? "" : fmt::format("{}B/s", store.bandwidth));
  return where;
}

void AddStoreFile(std::string what, const std::string& path, engine::File file,
                  StoreAccess* access) {
  const auto is_it = [&](const StoreFile& one) { return one.put.path == path; };
  if (std::ranges::none_of(access->files, is_it))
    access->files.push_back({std::move(what), {path, std::move(file), /*replace=*/true}});
}

absl::StatusOr<stores::S3Credentials> CredentialsHere(repository::Environment env,
                                                      const config::Store& store) {
  if (store.credentials.source == Source::kFile)
    return stores::S3CredentialsFromFile(env.files, store.credentials.where, store.profile)();
  if (!store.credentials.given())
    return stores::LocalCredentials(stores::RealAwsHost(env.files), store.profile);
  ASSIGN_OR_RETURN(const vault::Secret text, repository::ReadSecretOf(env, store.credentials));
  return stores::ParseS3Credentials(text.view(), store.profile);
}

absl::Status AddAccessKey(repository::Environment env, const config::Store& store,
                          const std::string& path, StoreAccess* access) {
  ASSIGN_OR_RETURN(StoreFile key, AccessKeyOfThisMachine(env, store));
  AddStoreFile(std::move(key.what), path, std::move(key.put.file), access);
  return absl::OkStatus();
}

absl::Status AddAuthorities(repository::Environment env, const std::string& path,
                            config::Store* store, StoreAccess* access) {
  const bool by_variable = !stores::EnvironmentVariable("SSL_CERT_FILE").empty() ||
                           !stores::EnvironmentVariable("SSL_CERT_DIR").empty();
  if (!store->endpoint.starts_with("https://") || (store->ca_file.empty() && !by_variable)) {
    store->ca_file.clear();
    return absl::OkStatus();
  }
  const bool by_file = !store->ca_file.empty();
  ASSIGN_OR_RETURN(std::string pem,
                   by_file ? base::ReadFile(env.files, store->ca_file) : x509::SystemRootsPem());
  if (pem.find("PRIVATE KEY-----") != std::string::npos) {
    return absl::InvalidArgumentError(store->ca_file +
                                      " has a private key: give a file with only certificates");
  }
  AddStoreFile(
      by_file ? "a copy of " + store->ca_file : "the CAs of SSL_CERT_FILE and SSL_CERT_DIR", path,
      {.content = std::move(pem), .mode = 0644}, access);
  store->ca_file = path;
  return absl::OkStatus();
}

}  // namespace

const config::Store* FindSameStore(const config::Config& config, const config::Store& store) {
  const auto found = std::ranges::find_if(config.stores, [&](const config::Store& one) {
    return std::tie(one.path, one.endpoint, one.bucket, one.prefix) ==
           std::tie(store.path, store.endpoint, store.bucket, store.prefix);
  });
  return found == config.stores.end() ? nullptr : &*found;
}

absl::StatusOr<StoreFile> AccessKeyOfThisMachine(repository::Environment env,
                                                 const config::Store& store) {
  const std::string location = config::PortableLocation(store).location;
  const absl::StatusOr<stores::S3Credentials> key = CredentialsHere(env, store);
  if (!key.ok())
    return absl::PermissionDeniedError(
        fmt::format("{}: {}", location, base::Message(key.status())));
  if (!key->session_token.empty() || key->expires.has_value()) {
    return absl::PermissionDeniedError(
        location +
        ": these credentials are temporary, and would soon fail the keepers: give theirs with "
        "--store-option credentials_file=FILE, or a role with credentials_source=instance");
  }
  return StoreFile{.what = "this machine's access key " + key->access_key,
                   .put = {.file = {.content = fmt::format(
                                        "aws_access_key_id = {}\naws_secret_access_key = {}\n",
                                        key->access_key, key->secret_key.view())}}};
}

absl::StatusOr<StoreAccess> AccessOfThisMachine(repository::Environment env,
                                                const std::vector<config::Store>& stores,
                                                const std::string& prefix) {
  StoreAccess access;
  for (config::Store store : stores) {
    if (!store.prune_credentials_file.empty()) {
      RETURN_IF_ERROR(AddAccessKey(env, repository::WithPruneCredentials(store),
                                   prefix + "-prune-credentials", &access));
      store.prune_credentials_file = prefix + "-prune-credentials";
    }
    if (store.type == config::Store::Type::kS3 && store.role == config::Store::Role::kNone) {
      RETURN_IF_ERROR(AddAccessKey(env, store, prefix + "-credentials", &access));
      store.credentials = {.source = Source::kFile, .where = prefix + "-credentials"};
      store.profile.clear();
    }
    RETURN_IF_ERROR(AddAuthorities(env, prefix + "-ca.crt", &store, &access));
    access.stores.push_back(LocationOnNode(store));
  }
  return access;
}

std::optional<StoreAccess> AccessOfKeeper(const engine::Node& node,
                                          const std::vector<config::Store>& stores) {
  StoreAccess access;
  for (const config::Store& wanted : stores) {
    const config::Store* const store = node.keeper ? FindSameStore(*node.keeper, wanted) : nullptr;
    if (store == nullptr) return std::nullopt;
    if (store->type == config::Store::Type::kS3 && store->role == config::Store::Role::kNone &&
        store->credentials.source != Source::kFile) {
      return std::nullopt;
    }
    for (const std::string& path :
         {store->credentials.where, store->prune_credentials_file, store->ca_file}) {
      if (path.empty()) continue;
      const auto file = node.host.files.find(path);
      if (file == node.host.files.end() || file->second.content.empty()) return std::nullopt;
      AddStoreFile(fmt::format("a copy of {} of {}", path, node.name), path, file->second, &access);
    }
    access.stores.push_back(LocationOnNode(*store));
  }
  return access;
}

}  // namespace provision

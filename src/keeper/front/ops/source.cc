#include "ops/source.h"

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <string_view>
#include <utility>

#include "base/status.h"
#include "config/keys.h"
#include "imports/import.h"
#include "ops/error.h"
#include "ops/host.h"
#include "repository/store_contents.h"
#include "stores/aws_sources.h"

namespace ops {

absl::StatusOr<std::string> TemporaryStateDir(base::Files& files) {
  const std::string parent = AbsolutePath(stores::EnvironmentVariable("TMPDIR"));
  const std::string path =
      fmt::format("{}/engram-keeper-{}", parent.empty() ? "/tmp" : parent, ::geteuid());
  RETURN_IF_ERROR(WithExit(kUsage, base::Annotate(files.MakeDirectory(path, 0700),
                                                  "set TMPDIR to a writable directory")));
  struct stat info {};
  if (::lstat(path.c_str(), &info) != 0 || !S_ISDIR(info.st_mode) || info.st_uid != ::geteuid() ||
      (info.st_mode & 077) != 0) {
    return Failure(kUsage,
                   path + " is not a private directory of this user: remove it, or set TMPDIR");
  }
  return path;
}

std::string AddStore(config::Store store, config::Config* config) {
  for (const config::Store& known : config->stores) {
    store.name = known.name;
    if (store == known) return known.name;
  }
  store.name = config::NumberedStoreName(config->stores.size());
  config->stores.push_back(store);
  return store.name;
}

StoreLocation WithAbsoluteFiles(StoreLocation where) {
  for (std::string& option : where.options) {
    const size_t value = option.find('=') + 1;
    std::string key = option.substr(0, value);
    std::replace(key.begin(), key.end(), '-', '_');
    if (key.ends_with("_file=")) option = key + AbsolutePath(option.substr(value));
  }
  return where;
}

absl::StatusOr<config::Store> ParseStore(repository::Environment env, const StoreLocation& where) {
  std::string location = where.location;
  if (location.starts_with("file://")) location.erase(0, 7);
  std::vector<std::string> options = WithAbsoluteFiles(where).options;
  std::string profile;
  bool names_ca = false;
  for (const std::string& option : options) {
    if (option.starts_with("profile=")) profile = option.substr(option.find('=') + 1);
    names_ca = names_ca || option.starts_with("ca_file=");
  }
  if (location.find("://") == std::string::npos) {
    // As for scp and rclone, a colon before the first slash means another machine.
    if (location.find(':') < location.find('/') || location.starts_with("\\\\")) {
      return absl::InvalidArgumentError(
          "--store takes a directory or s3://BUCKET/PREFIX: mount another host's folder first, and "
          "begin a local name that has a colon with ./");
    }
    return config::StoreAt(AbsolutePath(location), options, {});
  }
  // `init` writes these into the configuration, since the daemon has another environment.
  const stores::AwsSettings aws =
      stores::SettingsOfAwsTools(stores::RealAwsHost(env.files), profile);
  if (!names_ca && !aws.ca_file.empty()) options.push_back("ca_file=" + AbsolutePath(aws.ca_file));
  return config::StoreAt(location, options, {.endpoint = aws.s3_endpoint, .region = aws.region});
}

absl::StatusOr<std::vector<std::string>> ParseSigners(const std::vector<std::string>& typed) {
  std::vector<std::string> signers;
  for (const std::string& one : typed) {
    const std::optional<std::string> signer = config::SignerText(one);
    if (!signer.has_value()) {
      return Failure(
          kUsage, "expected the public line of a signing key file, or its 43 characters of base64");
    }
    signers.push_back(*signer);
  }
  return signers;
}

absl::StatusOr<config::Config> ConfigOfStore(repository::Environment env,
                                             const StoreConfigRequest& request) {
  const std::string& location = request.store.location;
  ASSIGN_OR_RETURN(config::Store store, ParseStore(env, request.store));
  store.include_deleted = request.include_deleted;
  const auto names = repository::ClustersIn(env, store);
  if (!names.ok()) return WithExit(kUnreachable, base::Annotate(names.status(), location));
  if (names->empty()) {
    const bool may_hide = store.type == config::Store::Type::kS3 && !store.include_deleted;
    return Failure(kGap, fmt::format("{} holds no backups: check the location{}", location,
                                     may_hide ? ", or try --include-deleted if they were deleted "
                                                "from a versioned bucket"
                                              : ""));
  }

  config::Config made{.stores = {store}};
  config::ClusterFlags access = request.access;
  for (const std::string& name : *names) {
    access.name = name;
    ASSIGN_OR_RETURN(config::Cluster cluster, config::ClusterOf(access, store));
    made.clusters.push_back(std::move(cluster));
  }
  ASSIGN_OR_RETURN(made.state_dir, TemporaryStateDir(env.files));
  return made;
}

void AddImportsNamed(const std::string& name, config::Config* config) {
  const auto owner = std::ranges::find_if(config->clusters, [&](const config::Cluster& cluster) {
    return imports::ImportedName(cluster.name) == name;
  });
  if (owner == config->clusters.end() || config->FindCluster(name) != nullptr) return;
  config::Cluster imports = *owner;
  imports.name = name;
  config->clusters.push_back(std::move(imports));
}

}  // namespace ops

#include "repository/store_setup.h"

#include <utility>

#include "base/log.h"
#include "base/status.h"
#include "catalog/inventory.h"
#include "stores/abandoning.h"
#include "stores/aws_sources.h"
#include "stores/decorators.h"
#include "stores/file_store.h"
#include "stores/mount_point.h"

namespace repository {
namespace {

stores::S3CredentialsSource CredentialsOf(Environment env, const config::Store& store) {
  if (store.credentials.source == config::Secret::Source::kFile) {
    return stores::S3CredentialsFromFile(env.files, store.credentials.where, store.profile);
  }
  if (store.credentials.given()) {
    return [env, store]() -> absl::StatusOr<stores::S3Credentials> {
      ASSIGN_OR_RETURN(const vault::Secret text, ReadSecretOf(env, store.credentials));
      ASSIGN_OR_RETURN(stores::S3Credentials credentials,
                       stores::ParseS3Credentials(text.view(), store.profile));
      credentials.cacheable = store.credentials.source == config::Secret::Source::kCommand;
      return credentials;
    };
  }
  return [host = stores::RealAwsHost(env.files), store] {
    switch (store.role) {
      case config::Store::Role::kWebIdentity:
        return stores::WebIdentityCredentials(host, store.region);
      case config::Store::Role::kContainer:
        return stores::ContainerCredentials(host);
      case config::Store::Role::kInstance:
        return stores::InstanceCredentials(host);
      case config::Store::Role::kNone:
        break;
    }
    return stores::LocalCredentials(host, store.profile);
  };
}

absl::StatusOr<std::unique_ptr<stores::Store>> OpenPlain(Environment env,
                                                         const config::Store& store,
                                                         const std::vector<std::string>& apart) {
  if (store.type == config::Store::Type::kS3) return OpenBucket(env, store);
  const stores::FileStoreOptions options{.root = store.path,
                                         .apart_from = apart,
                                         .mount_point = store.mount_point,
                                         .state_dir = apart.empty() ? "" : apart.front()};
  const auto open = [env, options]() -> absl::StatusOr<std::unique_ptr<stores::Store>> {
    ASSIGN_OR_RETURN(std::unique_ptr<stores::Store> folder,
                     stores::FileStore::Open(env.files, env.clock, env.random, options));
    if (!stores::IsOnShare(options.root)) return folder;
    return stores::Abandoning(std::move(folder), options.root, env.clock);
  };
  return stores::OpenUnlessHung(store.path, env.clock, open);
}

// "<cluster>/<timeline>/...".
bool IsBackupName(std::string_view name) {
  const size_t first = name.find('/');
  if (first == std::string_view::npos) return false;
  name.remove_prefix(first + 1);
  return catalog::Timeline::Parse(std::string(name.substr(0, name.find('/')))).has_value();
}

void LogSweep(const std::string& store, const absl::StatusOr<uint64_t>& swept) {
  if (!swept.ok()) {
    LOG_WARN("cannot remove abandoned uploads", {"store", store}, {"error", swept.status()});
  } else if (*swept > 0) {
    LOG_INFO("removed abandoned uploads", {"store", store}, {"uploads", *swept});
  }
}

// Replacing a damaged copy takes a deletion, which the store's own credentials should not allow.
class DeletingAsPruner final : public stores::Decorator {
 public:
  DeletingAsPruner(std::shared_ptr<stores::Store> inner, Environment env, config::Store store)
      : Decorator(std::move(inner)), env_(env), pruner_(WithPruneCredentials(std::move(store))) {}

  absl::Status Delete(std::string_view name, const stores::Deadline& deadline) override {
    absl::Status own = inner().Delete(name, deadline);
    if (!absl::IsPermissionDenied(own)) return own;
    // The file may be kept from the daemon on purpose.
    if (const absl::Status read = CredentialsOf(env_, pruner_)().status(); !read.ok())
      return base::MakeStatus(own.code(), "{}; {}", base::Message(own), base::Message(read));
    ASSIGN_OR_RETURN(const auto bucket, OpenBucket(env_, pruner_));
    return bucket->Delete(name, deadline);
  }

 private:
  const Environment env_;
  const config::Store pruner_;
};

}  // namespace

config::Store WithPruneCredentials(config::Store store) {
  if (!store.prune_credentials_file.empty()) {
    store.credentials = {.source = config::Secret::Source::kFile,
                         .where = std::exchange(store.prune_credentials_file, "")};
  }
  return store;
}

absl::StatusOr<vault::Secret> ReadSecretOf(Environment env, const config::Secret& secret) {
  vault::SecretOrigin origin;
  switch (secret.source) {
    case config::Secret::Source::kNone:
      break;
    case config::Secret::Source::kFile:
      origin.file = secret.where;
      break;
    case config::Secret::Source::kEnvironment:
      origin.environment = secret.where;
      break;
    case config::Secret::Source::kCommand:
      for (const std::string& word : secret.command) {
        std::string quoted = "'";
        for (const char c : word) quoted += c == '\'' ? std::string("'\\''") : std::string(1, c);
        origin.command += (origin.command.empty() ? "" : " ") + quoted + "'";
      }
      break;
  }
  return vault::ReadSecret(env.files, origin);
}

absl::StatusOr<std::unique_ptr<stores::S3Store>> OpenBucket(Environment env,
                                                            const config::Store& store) {
  const std::string ca_file =
      store.ca_file.empty()
          ? stores::SettingsOfAwsTools(stores::RealAwsHost(env.files), store.profile).ca_file
          : store.ca_file;
  return stores::S3Store::Open(env.clock, stores::RealSleeper(),
                               {.endpoint = {.url = store.endpoint,
                                             .bucket = store.bucket,
                                             .region = store.region,
                                             .ca_file = ca_file,
                                             .path_style = !store.virtual_hosted},
                                .prefix = store.prefix,
                                .sha256_checksums = !store.md5_checksums,
                                .server_side_encryption = store.server_side_encryption,
                                .kms_key_id = store.kms_key_id,
                                .is_own_name = &IsBackupName,
                                .include_deleted = store.include_deleted},
                               CredentialsOf(env, store));
}

absl::StatusOr<std::shared_ptr<stores::Store>> OpenStore(Environment env,
                                                         const config::Store& store,
                                                         const std::vector<std::string>& apart) {
  if (env.backends != nullptr) return env.backends->OpenStore(store);
  ASSIGN_OR_RETURN(std::unique_ptr<stores::Store> opened, OpenPlain(env, store, apart));
  if (!store.prune_credentials_file.empty())
    opened = std::make_unique<DeletingAsPruner>(std::move(opened), env, store);
  opened = std::make_unique<stores::Sweeping>(
      std::move(opened), env.clock,
      [name = store.name](const absl::StatusOr<uint64_t>& swept) { LogSweep(name, swept); });
  if (store.bandwidth > 0) {
    opened = std::make_unique<stores::BandwidthLimited>(std::move(opened), store.bandwidth,
                                                        env.clock, stores::RealSleeper());
  }
  return std::make_shared<stores::Retrying>(std::move(opened), env.clock, env.random,
                                            stores::RealSleeper(), stores::RetryPolicy{});
}

}  // namespace repository

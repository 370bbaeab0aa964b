#include "ops/keeper_files.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>

#include "base/status.h"
#include "config/load.h"
#include "ops/host.h"
#include "repository/guard_names.h"
#include "vault/secret.h"

namespace ops {

absl::StatusOr<FoundKeeper> ReadKeeperFiles(repository::Environment env,
                                            const std::string& config_path) {
  FoundKeeper keeper{.host = repository::HostName(), .config_path = AbsolutePath(config_path)};
  const auto loaded = config::Load(env.files, keeper.config_path);
  if (!loaded.ok()) return WithExit(kUsage, loaded.status());
  ASSIGN_OR_RETURN(keeper.config, base::ReadFile(env.files, keeper.config_path));
  for (const auto& [path, text] :
       {std::pair(&loaded->config.encryption.identity_file, &keeper.identity),
        std::pair(&loaded->config.signing_key_file, &keeper.signing_key)}) {
    if (path->empty() || !base::Exists(env.files, *path)) continue;  // a key that is lost
    const auto secret = vault::ReadSecret(env.files, {.file = *path});
    if (!secret.ok()) return WithExit(kKey, secret.status());
    *text = secret->view();
  }
  return keeper;
}

absl::Status CheckKeeperIsStopped(repository::Environment env, const config::Config& config) {
  for (const config::Cluster& cluster : config.clusters) {
    const std::string path =
        fmt::format("{}/clusters/{}/{}", config.state_dir, cluster.name, repository::kLockName);
    if (!base::Exists(env.files, path)) continue;
    ASSIGN_OR_RETURN(const auto lock, env.files.Open(path, {}));
    ASSIGN_OR_RETURN(const bool is_free, lock->TryLock(base::LockKind::kFlockExclusive));
    if (!is_free)
      return Failure(kUnsafe, fmt::format("the keeper with {} runs: stop it", config.state_dir));
  }
  return absl::OkStatus();
}

absl::Status ApplyKeeperChange(repository::Environment env, const FoundKeeper& keeper,
                               const KeeperChange& change) {
  for (const KeeperChange::File& file : change.write) {
    // A link stays one.
    std::error_code missing;
    std::string path = std::filesystem::canonical(file.path, missing);
    if (missing) path = file.path;
    struct stat old {};
    const bool has_owner = ::stat((missing ? keeper.config_path : path).c_str(), &old) == 0;
    RETURN_IF_ERROR(
        WithExit(kUsage, base::WriteFileAtomically(env.files, path, file.content, 0600)));
    if (has_owner && old.st_uid != ::geteuid() &&
        ::chown(path.c_str(), old.st_uid, old.st_gid) != 0)
      return WithExit(kUsage, absl::ErrnoToStatus(errno, "cannot keep the owner of " + path));
  }
  for (const std::string& path : change.remove) {
    if (base::Exists(env.files, path)) RETURN_IF_ERROR(WithExit(kUsage, env.files.Remove(path)));
  }
  return absl::OkStatus();
}

}  // namespace ops

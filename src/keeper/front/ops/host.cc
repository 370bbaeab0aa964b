#include "ops/host.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <sstream>
#include <system_error>
#include <vector>

#include "base/status.h"
#include "maintenance/scratch.h"
#include "repository/shared_files.h"
#include "restore/destination.h"
#include "restore/members.h"
#include "restore/owner.h"

namespace ops {

void PrepareStateDir(repository::Environment env, const config::Config& config) {
  std::vector<std::string> store_dirs;
  for (const config::Store& store : config.stores) {
    if (store.type == config::Store::Type::kFile) store_dirs.push_back(store.path);
  }
  repository::ShareFolders(config.state_dir, store_dirs);
  maintenance::ScratchFolder::Sweep(env, config.state_dir);
}

bool IsOnPath(const std::string& program) {
  const char* variable = std::getenv("PATH");
  std::istringstream folders(variable == nullptr ? "" : variable);
  for (std::string folder; std::getline(folders, folder, ':');) {
    if (::access(base::JoinPath(folder, program).c_str(), X_OK) == 0) return true;
  }
  return false;
}

restore::ThisHost ThisHostOf(const Context& context) {
  // Not repository::WriterId, which would make one.
  const auto id =
      base::ReadFile(context.env.files, base::JoinPath(context.config.state_dir, "writer"));
  return {.writer = id.ok() ? id->substr(0, id->find('\n')) : "", .name = repository::HostName()};
}

absl::Status PrepareDirectories(const Context& context, const std::string& owner,
                                restore::Options* options) {
  options->owner = restore::LikelyOwner(options->data_dir);
  if (!owner.empty()) {
    const auto parsed = restore::ParseOwner(owner);
    if (!parsed.ok()) return base::Annotate(parsed.status(), "--owner");
    if (::geteuid() != 0 && ::geteuid() != parsed->uid) {
      return absl::InvalidArgumentError("--owner: only root can restore for another user");
    }
    options->owner = *parsed;
  }
  for (const config::Store& store : context.config.stores) {
    if (store.path.empty() ||
        !AbsolutePath(options->data_dir).starts_with(AbsolutePath(store.path) + "/"))
      continue;
    context.messages.Warn(fmt::format(
        "{} is inside store {}, which then holds the cluster's data unencrypted: move it out",
        options->data_dir, store.name));
  }
  return restore::CheckDirectories(context.env.files, {.data_dir = options->data_dir,
                                                       .wal_dir = options->wal_dir,
                                                       .move_old_to = options->move_old_to});
}

void RestrictDirectories(const Context& context, const restore::Options& options) {
  if (context.env.backends != nullptr) return;  // the directories are simulated too
  for (const std::string& dir : {options.data_dir, options.wal_dir}) {
    if (!dir.empty() && ::chmod(dir.c_str(), 0700) != 0) {
      context.messages.Warn(
          fmt::format("cannot set the mode of {} to 0700: {}", dir, std::strerror(errno)));
    }
  }
}

std::string AbsolutePath(const std::string& path) {
  if (path.empty()) return path;
  std::error_code error;
  std::filesystem::path whole = std::filesystem::absolute(path, error);
  // Behind a symbolic link, only the file system knows where .. leads.
  if (!error && path.find("..") != std::string::npos) {
    whole = std::filesystem::weakly_canonical(whole, error);
  }
  if (error) return path;  // whoever uses it says what is wrong with it
  std::string text = whole.lexically_normal().string();
  if (text.size() > 1 && text.ends_with('/')) text.pop_back();
  return text;
}

}  // namespace ops

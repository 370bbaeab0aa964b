#include "host.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <sstream>
#include <vector>

#include "base/status.h"
#include "maintenance/scratch.h"
#include "repository/shared_files.h"
#include "restore/destination.h"
#include "restore/members.h"
#include "restore/owner.h"

namespace keeper {

void PrepareStateDir(const Session& session) {
  std::vector<std::string> store_dirs;
  for (const config::Store& store : session.config.stores) {
    if (store.type == config::Store::Type::kFile) store_dirs.push_back(store.path);
  }
  repository::ShareFolders(session.config.state_dir, store_dirs);
  maintenance::ScratchFolder::Sweep(session.env, session.config.state_dir);
}

bool IsOnPath(const std::string& program) {
  const char* variable = std::getenv("PATH");
  std::istringstream folders(variable == nullptr ? "" : variable);
  for (std::string folder; std::getline(folders, folder, ':');) {
    if (::access(base::JoinPath(folder, program).c_str(), X_OK) == 0) return true;
  }
  return false;
}

restore::ThisHost ThisHostOf(const Session& session) {
  // Not repository::WriterId, which would make one.
  const auto id =
      base::ReadFile(session.env.files, base::JoinPath(session.config.state_dir, "writer"));
  return {.writer = id.ok() ? id->substr(0, id->find('\n')) : "", .name = restore::HostName()};
}

absl::Status PrepareDirectories(const Session& session, const std::string& owner,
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
  return restore::CheckDirectories(session.env.files, {.data_dir = options->data_dir,
                                                       .wal_dir = options->wal_dir,
                                                       .move_old_to = options->move_old_to});
}

void RestrictDirectories(const restore::Options& options) {
  for (const std::string& dir : {options.data_dir, options.wal_dir}) {
    if (!dir.empty() && ::chmod(dir.c_str(), 0700) != 0) {
      Warn(fmt::format("cannot set the mode of {} to 0700: {}", dir, std::strerror(errno)));
    }
  }
}

std::string OwnerText(const restore::Options& options) {
  if (options.owner.has_value()) return ", owned by " + restore::OwnerName(options.owner->uid);
  return ::geteuid() == 0 ? ", owned by root (--owner names another user)" : "";
}

}  // namespace keeper

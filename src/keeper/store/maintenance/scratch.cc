#include "maintenance/scratch.h"

#include <fmt/format.h>

#include "base/status.h"

namespace maintenance {
namespace {

std::string ParentOf(const std::string& state_dir) { return base::JoinPath(state_dir, "scratch"); }

}  // namespace

absl::StatusOr<std::unique_ptr<base::File>> LockFolder(base::Files& files,
                                                       const std::string& path) {
  auto folder = files.Open(path, {});
  if (absl::IsNotFound(folder.status())) return nullptr;
  RETURN_IF_ERROR(folder.status());
  ASSIGN_OR_RETURN(const bool locked, (*folder)->TryLock(base::LockKind::kFlockExclusive));
  return locked && base::Exists(files, path) ? *std::move(folder) : nullptr;
}

absl::StatusOr<std::unique_ptr<ScratchFolder>> ScratchFolder::Make(repository::Environment env,
                                                                   const std::string& state_dir) {
  const std::string parent = ParentOf(state_dir);
  RETURN_IF_ERROR(base::MakeDirectories(env.files, parent, 0700));
  Sweep(env, state_dir);
  while (true) {
    std::string path = base::JoinPath(parent, fmt::format("{:016x}", env.random.Next()));
    RETURN_IF_ERROR(env.files.MakeDirectory(path, 0700));
    ASSIGN_OR_RETURN(auto lock, LockFolder(env.files, path));
    if (lock == nullptr) continue;  // swept before it was locked
    return std::unique_ptr<ScratchFolder>(
        new ScratchFolder(env.files, std::move(path), std::move(lock)));
  }
}

void ScratchFolder::Sweep(repository::Environment env, const std::string& state_dir) {
  const std::string parent = ParentOf(state_dir);
  const auto names = env.files.List(parent);
  if (!names.ok()) return;  // nobody made one yet
  for (const std::string& name : *names) {
    const std::string path = base::JoinPath(parent, name);
    const auto lock = LockFolder(env.files, path);
    // What another user left is theirs to remove.
    if (lock.ok() && *lock != nullptr) base::RemoveTree(env.files, path).IgnoreError();
  }
}

ScratchFolder::~ScratchFolder() {
  // What cannot be removed now is swept later.
  base::RemoveTree(files_, path_).IgnoreError();
}

}  // namespace maintenance

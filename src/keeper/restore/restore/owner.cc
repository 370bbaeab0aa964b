#include "restore/owner.h"

#include <grp.h>
#include <pwd.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <cstdint>
#include <cstring>
#include <filesystem>
#include <system_error>
#include <vector>

#include "base/files.h"
#include "base/status.h"

namespace restore {
namespace {

constexpr size_t kAccountBytesMax = size_t{1} << 20;

std::optional<uint32_t> NumericId(const std::string& text) {
  uint32_t id = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), id);
  // To chown, the largest number means "no change".
  if (error != std::errc() || end != text.data() + text.size() || id == UINT32_MAX) return {};
  return id;
}

// An account in the range that login.defs gives to people.
bool IsPerson(uid_t uid) {
  return uid >= 1000 && uid <= 60000 && OwnerName(uid) != std::to_string(uid);
}

absl::Status ChownError(const std::string& path) {
  return base::MakeStatus(absl::StatusCode::kFailedPrecondition,
                          "cannot change the owner of {}: {}", path, std::strerror(errno));
}

}  // namespace

absl::StatusOr<Owner> ParseOwner(const std::string& text) {
  const size_t colon = text.find(':');
  const std::string user_name = text.substr(0, colon);
  const std::string group_name = colon == std::string::npos ? "" : text.substr(colon + 1);
  std::vector<char> buffer(kAccountBytesMax);

  passwd user_entry{};
  passwd* user = nullptr;
  const std::optional<uint32_t> uid = NumericId(user_name);
  if (uid) {
    ::getpwuid_r(*uid, &user_entry, buffer.data(), buffer.size(), &user);
  } else {
    ::getpwnam_r(user_name.c_str(), &user_entry, buffer.data(), buffer.size(), &user);
  }
  if (user == nullptr && !uid) {
    return base::MakeStatus(absl::StatusCode::kInvalidArgument, "this host has no user \"{}\"",
                            user_name);
  }
  const Owner owner = user != nullptr ? Owner{user->pw_uid, user->pw_gid} : Owner{*uid, *uid};
  if (group_name.empty()) return owner;

  if (const std::optional<uint32_t> gid = NumericId(group_name)) return Owner{owner.uid, *gid};
  group group_entry{};
  group* found = nullptr;
  ::getgrnam_r(group_name.c_str(), &group_entry, buffer.data(), buffer.size(), &found);
  if (found != nullptr) return Owner{owner.uid, found->gr_gid};
  return base::MakeStatus(absl::StatusCode::kInvalidArgument, "this host has no group \"{}\"",
                          group_name);
}

std::optional<Owner> LikelyOwner(const std::string& data_dir) {
  std::error_code error;
  std::filesystem::path path =
      std::filesystem::absolute(base::JoinPath(data_dir, "member"), error).lexically_normal();
  if (::geteuid() != 0 || error) return std::nullopt;

  struct stat info {};
  for (int level = 0; path.has_relative_path(); path = path.parent_path(), ++level) {
    if (::stat(path.c_str(), &info) != 0) continue;
    // A restore into somebody's home directory is no reason to show them all Secrets.
    if (level > 1 && IsPerson(info.st_uid)) break;
    if (info.st_uid != 0) return Owner{info.st_uid, info.st_gid};
    // A new file system belongs to root, wherever it is mounted.
    if (level != 1) break;
  }
  return std::nullopt;
}

std::string OwnerName(uid_t uid) {
  std::vector<char> buffer(kAccountBytesMax);
  passwd entry{};
  passwd* user = nullptr;
  ::getpwuid_r(uid, &entry, buffer.data(), buffer.size(), &user);
  return user != nullptr ? std::string(user->pw_name) : std::to_string(uid);
}

absl::Status GiveDirectory(const std::string& path, Owner owner) {
  return ::chown(path.c_str(), owner.uid, owner.gid) == 0 ? absl::OkStatus() : ChownError(path);
}

absl::Status GiveTree(const std::string& path, Owner owner) {
  struct stat info {};
  if (::lstat(path.c_str(), &info) != 0) return ChownError(path);
  // The directory comes last: its new owner could change what is in it.
  if (S_ISDIR(info.st_mode)) {
    ASSIGN_OR_RETURN(const auto names, base::PosixFiles().List(path));
    for (const std::string& name : names) {
      RETURN_IF_ERROR(GiveTree(base::JoinPath(path, name), owner));
    }
  }
  return ::lchown(path.c_str(), owner.uid, owner.gid) == 0 ? absl::OkStatus() : ChownError(path);
}

}  // namespace restore

// Who owns what root restores. Works on the real file system; thread-safe.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"

namespace restore {

struct Owner {
  uid_t uid = 0;
  gid_t gid = 0;
};

// "etcd", "etcd:etcd", "1000" or "1000:1000". Without a group it is the user's login group.
// InvalidArgument for a name that this host does not know.
absl::StatusOr<Owner> ParseOwner(const std::string& text);

// The user whom the server on `data_dir` most likely runs as: the owner of the member in it, else
// of the directory, else of the nearest one above it unless that is a person's. Nothing unless this
// process is root and that user is not.
std::optional<Owner> LikelyOwner(const std::string& data_dir);

// The user's name, or the number where it has none.
std::string OwnerName(uid_t uid);

// Changes the owner of one directory, or of a whole tree, in which no link is followed.
absl::Status GiveDirectory(const std::string& path, Owner owner);
absl::Status GiveTree(const std::string& path, Owner owner);

}  // namespace restore

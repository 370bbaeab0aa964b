// The steps of `init` that touch the disk or the cluster. Blocking; any thread.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "config/config.h"
#include "repository/setup.h"
#include "vault/join_token.h"

namespace ops {

// Creates a file whole or not at all, and durably. AlreadyExists: nothing is ever replaced.
absl::Status WriteNewFile(repository::Environment env, const std::string& path,
                          std::string_view text);

// Only its last component: a missing parent may be a disk that is not mounted. Not for a bucket.
absl::Status MakeStoreDirectory(base::Files& files, const config::Store& store);

std::string IdentityFileText(const vault::Identity& identity);

struct KeyFile {
  std::string path;
  std::string public_key;
  bool is_new = false;
};
struct FirstKeys {
  KeyFile identity;  // stays on the host, for restores and drills
  KeyFile recovery;  // goes into the safe; its path is empty if none was wanted
  KeyFile signing;
};
struct KeySources {
  bool recovery = true;                     // whether a recovery identity is wanted
  std::optional<vault::SharedKeys> shared;  // none: they are generated
};
// Makes the keys that `dir` lacks and reads them back. A file that is there is used as it is; it is
// an error if it differs from a shared key.
absl::StatusOr<FirstKeys> EnsureKeys(repository::Environment env, const std::string& dir,
                                     const KeySources& sources = {});

// A client URL of each voting member, if all of them answer there with the cluster's certificates;
// else the cluster's endpoints as they are.
std::vector<std::string> MemberEndpoints(repository::Environment env,
                                         const config::Cluster& cluster);

// Whether the cluster responds, and one of Kubernetes' first Secrets is encrypted.
bool HasEncryptedSecrets(repository::Environment env, const config::Cluster& cluster);

// If an earlier `init` in `dir` made a recovery identity that has since been moved away: the
// recipients that it set up beside the host's own.
std::vector<std::string> EarlierRecipients(base::Files& files, const std::string& dir);

// Whether the cluster responds, and lists a member with this peer URL.
bool HasMemberAt(repository::Environment env, const config::Cluster& cluster,
                 const std::string& peer_url);

}  // namespace ops

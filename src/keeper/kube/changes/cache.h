// Files that are derived from backups and encrypted like them. They only save time: one that is
// missing, damaged or for other keys is computed again. Thread-safe; processes may share a folder.
#pragma once

#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/status.h"
#include "base/files.h"
#include "base/random.h"
#include "vault/age_keys.h"

namespace changes {

class Cache {
 public:
  // Files are encrypted to `identities`, the keys that opened the backups. Without any, which is
  // right only for unencrypted backups, they are just compressed. `random` is thread-safe.
  Cache(base::Files& files, base::Random& random, std::string dir,
        std::vector<vault::Identity> identities);

  std::optional<std::string> Load(const std::string& name) const;
  // Atomic, but not synced.
  absl::Status Store(const std::string& name, std::string_view bytes) const;
  // Removes all other files.
  absl::Status KeepOnly(const std::set<std::string>& names) const;

 private:
  base::Files& files_;
  base::Random& random_;
  const std::string dir_;
  const std::vector<vault::Identity> identities_;
};

}  // namespace changes

// Tokens known to be valid, each until its expiry time. When the table is full, those that expire
// first are dropped. Thread-safe: sharded, because every request looks a token up.
#pragma once

#include <array>
#include <cstddef>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "absl/container/flat_hash_map.h"
#include "absl/functional/function_ref.h"
#include "auth/identity.h"
#include "base/bytes.h"
#include "base/clock.h"

namespace auth {

class TokenTable {
 public:
  explicit TokenTable(size_t tokens_max);

  void Add(std::string_view token, Identity identity, base::Duration now, base::Duration expiry);
  // A token that is found stays valid for at least `extension` from now.
  std::optional<Identity> Find(std::string_view token, base::Duration now,
                               base::Duration extension = {});
  void RemoveIf(absl::FunctionRef<bool(const Identity&)> matches);

 private:
  struct Entry {
    Identity identity;
    base::Duration expiry{};
  };
  struct alignas(64) Shard {
    std::mutex mutex;  // guards the rest
    absl::flat_hash_map<std::string, Entry, base::StringHash, std::equal_to<>> entries;
    size_t sweep_at = 0;  // the size at which expired entries are next removed
  };

  Shard& ShardOf(std::string_view token);
  void Sweep(Shard& shard, base::Duration now) const;

  std::array<Shard, 16> shards_;
  const size_t shard_size_max_;
};

}  // namespace auth

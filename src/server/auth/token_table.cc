#include "auth/token_table.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace auth {

TokenTable::TokenTable(size_t tokens_max)
    : shard_size_max_(std::max<size_t>(tokens_max / shards_.size(), 1)) {}

void TokenTable::Add(std::string_view token, Identity identity, base::Duration now,
                     base::Duration expiry) {
  Shard& shard = ShardOf(token);
  const std::lock_guard lock(shard.mutex);
  if (shard.entries.size() >= shard.sweep_at) Sweep(shard, now);
  shard.entries[std::string(token)] = {.identity = std::move(identity), .expiry = expiry};
}

std::optional<Identity> TokenTable::Find(std::string_view token, base::Duration now,
                                         base::Duration extension) {
  Shard& shard = ShardOf(token);
  const std::lock_guard lock(shard.mutex);
  const auto it = shard.entries.find(token);
  if (it == shard.entries.end() || now >= it->second.expiry) return std::nullopt;
  it->second.expiry = std::max(it->second.expiry, now + extension);
  return it->second.identity;
}

void TokenTable::RemoveIf(absl::FunctionRef<bool(const Identity&)> matches) {
  for (Shard& shard : shards_) {
    const std::lock_guard lock(shard.mutex);
    absl::erase_if(shard.entries,
                   [matches](const auto& pair) { return matches(pair.second.identity); });
  }
}

// The first bytes of a simple token are random, and so are the last of a JWT.
TokenTable::Shard& TokenTable::ShardOf(std::string_view token) {
  size_t sum = 0;
  if (token.size() >= 2) {
    sum = size_t{static_cast<unsigned char>(token[0])} +
          static_cast<unsigned char>(token[token.size() - 2]);
  }
  return shards_[sum % shards_.size()];
}

void TokenTable::Sweep(Shard& shard, base::Duration now) const {
  base::Duration cutoff = now;
  if (shard.entries.size() >= shard_size_max_) {
    std::vector<base::Duration> expiries;
    expiries.reserve(shard.entries.size());
    for (const auto& [token, entry] : shard.entries) expiries.push_back(entry.expiry);
    const auto quartile = expiries.begin() + std::ssize(expiries) / 4;
    std::nth_element(expiries.begin(), quartile, expiries.end());
    cutoff = std::max(now, *quartile);
  }
  absl::erase_if(shard.entries,
                 [cutoff](const auto& pair) { return pair.second.expiry <= cutoff; });
  shard.sweep_at = std::min(2 * shard.entries.size() + 16, shard_size_max_);
}

}  // namespace auth

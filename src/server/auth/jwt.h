// JSON Web Tokens with etcd's claims: username, revision and exp. Times are since 1970.
// Thread-safe.
#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "auth/identity.h"
#include "auth/signer.h"
#include "auth/token_table.h"
#include "base/clock.h"

namespace auth {

inline constexpr size_t kJwtBytesMax = 64 << 10;

class Jwt {
 public:
  Jwt(Signer signer, base::Duration ttl);

  absl::StatusOr<std::string> Issue(const Identity& who, base::Duration now) const;
  // Nullopt unless the token is signed with this key and algorithm, has a username and a revision,
  // and is valid now. Valid tokens are cached: a signature costs far more than a request.
  std::optional<Identity> Verify(std::string_view token, base::Duration now) const;
  // From the cache alone. Nullopt says nothing about the token.
  std::optional<Identity> FindVerified(std::string_view token, base::Duration now) const {
    return verified_.Find(token, now);
  }

 private:
  const Signer signer_;
  const base::Duration ttl_;
  mutable TokenTable verified_;
};

}  // namespace auth

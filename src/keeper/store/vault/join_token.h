// The keys that the keepers of one cluster share, in the two forms in which `init` hands them to a
// further node (docs/decisions/0030). Pure functions, thread-safe. No error quotes a secret.
//
//   join secret   the identity's line, then the text of the signing key's file
//   join token    "engram-join-1." and, in base64, 16 bytes of salt and the join secret, sealed
//                 with ChaCha20-Poly1305 under HKDF-SHA-256 of a secret that the nodes have already
#pragma once

#include <string>
#include <string_view>

#include "absl/status/statusor.h"
#include "base/random.h"
#include "vault/age_keys.h"
#include "vault/secret.h"
#include "vault/signing.h"

namespace vault {

inline constexpr std::string_view kJoinTokenPrefix = "engram-join-1.";

struct SharedKeys {
  Identity identity;
  SigningKey signing;
};

Secret JoinSecret(const SharedKeys& keys);
absl::StatusOr<SharedKeys> ParseJoinSecret(std::string_view text);

std::string SealJoinToken(const SharedKeys& keys, std::string_view node_secret,
                          base::Random& random);
// InvalidArgument if it is no token; PermissionDenied if it is cut short or of other nodes.
absl::StatusOr<SharedKeys> OpenJoinToken(std::string_view token, std::string_view node_secret);

}  // namespace vault

// How a member identifies its clients: the flags --auth-token, --bcrypt-cost and
// --client-cert-auth.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"

namespace base {
class Files;
}

namespace auth {

class Jwt;

enum class TokenType { kNone, kSimple, kJwt };

struct Options {
  TokenType token_type = TokenType::kSimple;
  std::shared_ptr<const Jwt> jwt;  // set for kJwt
  int bcrypt_cost = 10;
  // Without a token, the common name of a verified client certificate is the user.
  bool certificate_names_user = false;
};

// Reads the value of --auth-token, and the key files that it names: "simple", "" (no tokens), or
// "jwt,sign-method=M[,priv-key=FILE][,pub-key=FILE][,ttl=5m]". As in etcd, other options are no
// error; their names are appended to `ignored`.
absl::StatusOr<Options> ParseTokenFlag(std::string_view flag, base::Files& files,
                                       std::vector<std::string>* ignored);

}  // namespace auth

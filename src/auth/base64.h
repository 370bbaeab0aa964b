// The two forms of base64 in etcd's auth, decoded as leniently as Go does: line ends and stray bits
// in the last digit are ignored. Pure functions, thread-safe.
#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace auth {

enum class Base64 {
  kStandard,  // padded; password hashes in raft entries
  kUrl,       // not padded; the parts of a JWT
};

std::string EncodeBase64(Base64 form, std::string_view bytes);
std::optional<std::string> DecodeBase64(Base64 form, std::string_view encoded);

}  // namespace auth
